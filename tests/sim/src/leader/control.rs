//! Models the manager's control API, which turns each client request into changes and proposes them
//! as one atomic entry.

mod image;
mod overlay;
mod routing;
mod stack;
mod versioned_file;
mod volume;

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_decide::networking::{leases, network};
use cluster_decide::planning::revision;
use cluster_decide::queries::volumes::require_unchanged;
use cluster_decide::services::rebalance;
use cluster_decide::storage::volume::inventory::awaiting_found_data;
use cluster_decide::validate;
use cluster_state::View;
use cluster_types::alert::Silence;
use cluster_types::verdict::{Fault, FaultKind};
use cluster_types::{
    Author, Change, Entry, EntryMode, IdStream, Meta, Named, NamedContent, Network, NetworkId, NetworkSpec, Node, NodeDescription, NodeId,
    NodeNetwork, NodeStatus, Object, ObjectKey, RequestId, RolloutAction, Service, ServiceStep, Timestamp, Volume,
};

pub(crate) use self::image::true_blobs;
pub(crate) use self::versioned_file::{changes as value_changes, resolved};
pub(super) use self::volume::Removal;
use super::{WaiterKind, send_reply};
use crate::client::{Operation, Origin, Reply, Request, SpecEdit};
use crate::context::Context;
use crate::manager::Manager;

impl Manager {
    /// Handles a client's request.
    pub(crate) fn serve(&mut self, origin: Origin, request: &Arc<Request>, context: &mut Context) {
        if self.leader.is_none() {
            return send_reply(origin, Reply::NotLeading(self.leads), context);
        }
        if !self.has_quorum_contact(context.now) {
            return send_reply(origin, Reply::NotLeading(None), context);
        }
        match &request.desired {
            desired if desired.changes_stack() => return self.queue_deploy(origin, request, context),
            Operation::MoveVolumes(names, to) => return self.begin_move(origin, (names, *to), context),
            Operation::Backups(name, action) => return self.serve_backups(origin, request, (name, action), context),
            Operation::RemoveVolume(name, only_forget) => return self.remove_volume(origin, request, (name, *only_forget), context),
            _ => {}
        }
        let at = self.now(context);
        let view = self.state.view();
        match changes(&view, request, at) {
            Err(reason) => send_reply(origin, Reply::Refused(reason), context),
            Ok(changes) => drop(self.submit(origin, request.key, changes, context)),
        }
    }

    /// Proposes a client's changes. Returns the index that the entry will have if it is committed.
    pub(super) fn submit(&mut self, origin: Origin, request: RequestId, changes: Vec<Change>, context: &mut Context) -> Option<u64> {
        let entry = Entry { request, at: self.now(context), mode: EntryMode::Atomic, changes };
        let index = self.propose(entry, context);
        match index {
            Some(index) => self.wait_for(index, WaiterKind::Client(origin), context),
            None => self.reply(origin, Reply::NotLeading(None), context),
        }
        index
    }
}

fn author() -> Author {
    Author { by: "client".to_owned(), message: String::new() }
}

/// Returns the changes that implement a request in the given state, or the reason to reject it.
fn changes(view: &View, request: &Request, now: Timestamp) -> Result<Vec<Change>, String> {
    let made = IdStream::new(0, request.key.bits());
    match &request.desired {
        Operation::Create(spec) => {
            let id = made.clone().next_id();
            let spec = versioned_file::resolved(view, spec)?;
            if view.service(id).is_none() {
                let mut problems = validate::service(&spec);
                problems.extend(validate::service_in_cluster(view, &spec, None));
                problems.first().map_or(Ok(()), |problem| Err(problem.to_string()))?;
            }
            Ok(vec![Change::Create(Object::Service(Arc::new(Service::new(id, spec, author()))))])
        }
        Operation::Update(name, edit) => update_service(view, name, edit),
        Operation::Remove(name) => {
            let id = view.service_by_name(name).map(|service| service.id);
            let id = id.or(view.request(request.key).map(|_| IdStream::new(0, 0).next_id())).ok_or("there is no such service")?;
            Ok(vec![Change::Remove { key: ObjectKey::Service(id), expect: None }])
        }
        Operation::RollBack(name) => {
            let service = view.service_by_name(name).ok_or("there is no such service")?;
            let to = revision::find(view, service, 0).ok_or("there is nothing to go back to")?;
            cluster_decide::planning::release::rollback::plan_service(view, service, to, &author(), request.key.bits())
                .map_err(|it| it.what)
        }
        Operation::ControlUpdate(name, rollout_action) => {
            Ok(rollout_action_changes(view.service_by_name(name).ok_or("there is no such service")?, *rollout_action))
        }
        Operation::File(kind, name, action) => versioned_file::changes(view, (*kind, name), action, request.key),
        Operation::Image(action) => image::changes(view, action, now, request.key),
        Operation::CreateNetwork(spec) => create_network(view, made.clone().next_id(), spec),
        Operation::LeaseBlock(node, name, lease_id) => leases::grant(view, *node, name, *lease_id).map_err(|refusal| refusal.to_string()),
        Operation::PublishName(node, network, block) => publish_name(view, *node, *network, *block),
        Operation::ReleaseBlock(node, lease_id) => Ok(leases::release(view, *node, &[*lease_id])),
        Operation::RemoveNetwork(name) => {
            let network = view.network_by_name(name).ok_or("there is no such network")?;
            Ok(vec![Change::Remove { key: ObjectKey::Network(network.id), expect: None }])
        }
        Operation::Node(id, edit) => {
            let node = view.node(*id).ok_or("there is no such node")?;
            let mut next = Node::clone(node);
            edit.apply(&mut next.spec, now);
            Ok(vec![Change::Update { object: Object::Node(Arc::new(next)), expect: node.meta.version }])
        }
        Operation::EncryptOverlay(is_on) => overlay::changes(view, *is_on, now),
        Operation::Maintenance(host, is_on) => routing::switch_page(view, request.key, host, *is_on),
        Operation::CreateVolume(name, node) => {
            if let Some((named, node)) = node.and_then(|node| Some((awaiting_found_data(view, name, node)?, node))) {
                return Ok(vec![require_unchanged(named), Change::Named(named.id, cluster_types::NamedStep::Place(node))]);
            }
            Ok(create_named(request.key, name, NamedContent::Volume(Volume { node: *node, ..Volume::default() })))
        }
        Operation::AddBackupTarget => Ok(vec![super::backups::create_target("15s")]),
        Operation::Stop(name) => Ok(Vec::from_iter(stop(view, name))),
        Operation::Wake(name) => Ok(Vec::from_iter(cluster_decide::services::autoscale::wake(view, name))),
        Operation::AddChannel => Ok(create_named(request.key, &request.key.short(), NamedContent::Channel(Box::default()))),
        Operation::Silence(duration) => Ok(create_named(
            request.key,
            &request.key.short(),
            NamedContent::Silence(Silence { target: None, rule: None, until: now.plus(*duration) }),
        )),
        Operation::Rebalance => Ok(rebalance::plan(view, now, None).iter().map(rebalance::Move::change).collect()),
        Operation::RemoveNode(id) => Ok(vec![Change::Remove { key: ObjectKey::Node(*id), expect: None }]),
        Operation::Join(id, description) => Ok(vec![Change::Create(Object::Node(Arc::new(new_node(*id, description))))]),
        _ => Err("it takes more than one look at the state".to_owned()),
    }
}

fn update_service(view: &View, name: &str, edit: &SpecEdit) -> Result<Vec<Change>, String> {
    let service = view.service_by_name(name).ok_or("there is no such service")?;
    let mut next = Service::clone(service);
    edit.apply(Arc::make_mut(&mut next.spec));
    cluster_decide::services::autoscale::keep_count(Some(&service.spec), Arc::make_mut(&mut next.spec));
    next.spec = Arc::new(versioned_file::resolved(view, &next.spec)?);
    next.author = author();
    let mut problems = validate::update(&service.spec, &next.spec);
    problems.extend(validate::service_in_cluster(view, &next.spec, Some(service.id)));
    problems.first().map_or(Ok(()), |problem| Err(problem.to_string()))?;
    Ok(vec![Change::Update { object: Object::Service(Arc::new(next)), expect: service.meta.version }])
}

fn create_named(key: RequestId, name: &str, content: NamedContent) -> Vec<Change> {
    let id = IdStream::new(0, key.bits()).next_id();
    vec![Change::Create(Object::Named(Arc::new(Named {
        meta: Meta::default(),
        id,
        name: name.to_owned(),
        labels: BTreeMap::new(),
        author: author(),
        content,
    })))]
}

fn new_node(id: NodeId, description: &NodeDescription) -> Node {
    Node {
        meta: Meta::default(),
        id,
        spec: cluster_types::NodeSpec::default(),
        description: description.clone(),
        status: NodeStatus::default(),
        manager: None,
        number: None,
        found_volumes: [].into(),
        network: NodeNetwork::default(),
    }
}

fn publish_name(view: &View, node: NodeId, network: NetworkId, block: u32) -> Result<Vec<Change>, String> {
    let first = view.network(network).and_then(|network| network.block(block)).map(|block| (block.base(), vec!["db".to_owned()]));
    leases::update_names(view, node, network, &first.into_iter().collect()).map(Vec::from_iter).map_err(|refusal| refusal.to_string())
}

fn create_network(view: &View, id: NetworkId, spec: &NetworkSpec) -> Result<Vec<Change>, String> {
    let subnet = match view.network(id) {
        Some(done) => done.subnet,
        None => network::subnet(view, spec).map_err(|problem| problem.to_string())?,
    };
    let network = Network { meta: Meta::default(), id, spec: spec.clone(), subnet, blocks: Default::default(), names: BTreeMap::new() };
    Ok(vec![Change::Create(Object::Network(Arc::new(network)))])
}

/// Returns the changes for a rollout action. HTTP requests are not simulated, so canaries under
/// analysis get the result that matches the action: good, bad or undecided.
fn rollout_action_changes(service: &Service, rollout_action: RolloutAction) -> Vec<Change> {
    let (target, verdict) = (service.spec_version, "analyzed".to_owned());
    let step = match service.update.clone().filter(|_| service.awaits_canary_analysis()) {
        None => ServiceStep::Control(target, rollout_action),
        Some(update) if rollout_action == RolloutAction::Pause => {
            let fault = Fault { kind: FaultKind::Analysis, reason: verdict, output: String::new() };
            ServiceStep::Update(cluster_types::UpdateStatus { fault: Some(Box::new(fault)), ..update })
        }
        Some(_) => ServiceStep::Judge { target, verdict, promotes: rollout_action == RolloutAction::Promote },
    };
    vec![Change::Service(service.id, step)]
}

fn stop(view: &View, name: &str) -> Option<Change> {
    let service = view.service_by_name(name)?;
    let spec = cluster_types::ServiceSpec { mode: service.spec.mode.scaled(0)?, ..(*service.spec).clone() };
    Some(Change::Update {
        object: Object::Service(Arc::new(Service::new(service.id, spec, Author::default()))),
        expect: service.meta.version,
    })
}
