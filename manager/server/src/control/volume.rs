//! Volumes: make one before a task does, remove it with its data, list. The node deletes the data first, and only then the state forgets where it
//! was: so a removal that breaks off is done again, and nothing is deleted that nobody named.

pub(crate) mod moving;

use std::sync::Arc;

use cluster_api::pb;
use cluster_api::pb::errand::What;
use cluster_api::status::{ApiError, Kind, code};
use cluster_decide::validate::names_volume;
use cluster_state::View;
use cluster_types::reach::volume_reach;
use cluster_types::{Change, Content, Meta, Named, NamedId, NamedKind, NamedStep, Node, NodeId, NodeState, Object, Task, Volume};

use super::by::By;
use super::{ControlService, named, page, reference, summon};
use crate::core::{Core, Freshness};
use crate::request::Key;

/// A new one. Without a node it gets that of the first task that uses it.
pub(super) async fn create(core: &Core, key: Key, by: &By, request: pb::CreateVolumeRequest) -> Result<pb::CreateVolumeResponse, ApiError> {
    let view = core.read_current().await?;
    let node = if request.node.is_empty() { None } else { Some(reference::node(&view, &request.node)?.id) };
    let volume = Volume { node, each_node: false, options: request.options.into_iter().collect(), ..Volume::default() };
    by.may_reach(volume_reach(&request.name, &volume.options))?;
    let (id, labels, author) = (key.made(), request.labels.into_iter().collect(), by.author(String::new())?);
    let made = Named { meta: Meta::default(), id, name: request.name, labels, author, content: Content::Volume(volume) };
    named::free(&view, &made)?;
    let view = core.propose(key, vec![Change::Create(Object::Named(Arc::new(made)))]).await?;
    let made = view.named(id).ok_or_else(|| ApiError::not_found("volume", &id.to_string()))?;
    Ok(pb::CreateVolumeResponse { volume: Some(message(&view, made)) })
}

/// Removes one that no task uses, with its data, or forgets where that is.
pub(super) async fn remove(
    control: &ControlService,
    key: Key,
    request: pb::RemoveVolumeRequest,
) -> Result<pb::RemoveNamedResponse, ApiError> {
    let _no_move_begins = control.moves.removals.read().await;
    let view = control.core.read_current().await?;
    let (mut reference, mut is_deleted) = (request.reference, false);
    if let Ok(named) = reference::volume(&view, &reference) {
        if let Some(task) = view.volume_user(named.id) {
            return Err(in_use(&view, named, task));
        }
        rests(named)?;
        for node in holders(&view, named).filter(|_| !request.only_forget) {
            delete(control, node, named).await?;
            is_deleted = true;
        }
        reference = named.id.to_string();
    }
    let request = pb::RemoveNamedRequest { reference, request_id: String::new() };
    named::remove(&control.core, key, NamedKind::Volume, request).await.map_err(|error| match error.kind {
        // A task got it since the look at the state.
        Kind::Precondition if is_deleted => {
            ApiError { message: format!("its data is gone, but the volume stays: {}", error.message), ..error }
        }
        _ => error,
    })
}

/// The nodes that keep the data in a folder of their own: one, and those that still have a copy from a move.
fn holders<'v>(view: &'v View, named: &Named) -> impl Iterator<Item = &'v Arc<Node>> + use<'v> {
    let own = named.content.volume().filter(|volume| volume.options.is_empty());
    let nodes: Vec<NodeId> = own.into_iter().flat_map(|volume| volume.node.iter().chain(&volume.remains)).copied().collect();
    nodes.into_iter().filter_map(|node| view.node(node))
}

/// Finds the volume that an errand is about, for the node that has it: that gets the errand, with the volume's own name. What comes into one that has no
/// node yet gives it one. For people, the volume.
pub(super) async fn find(core: &Core, errand: &mut pb::Errand) -> Result<String, ApiError> {
    let (name, comes) = match &mut errand.what {
        Some(What::ExportVolume(wanted)) => (&mut wanted.name, false),
        Some(What::ImportVolume(wanted)) => (&mut wanted.name, true),
        _ => return Ok(String::new()),
    };
    let view = core.read_current().await?;
    let named = reference::volume(&view, &errand.reference)?;
    let Content::Volume(volume) = &named.content else { return Err(ApiError::not_found("volume", &errand.reference)) };
    name.clone_from(&named.name);
    if !volume.options.is_empty() {
        let why = format!("volume `{}` has options, so its data is not in the cluster's keeping", named.name);
        return Err(ApiError::precondition(why).hint("copy it where it is, or through a container: cluster cp"));
    }
    if let Some(task) = view.volume_user(named.id).filter(|_| comes) {
        return Err(in_use(&view, named, task));
    }
    if comes {
        rests(named)?;
    }
    let node = match volume.node {
        Some(node) => node,
        None if comes => settle(core, &view, named.id).await?,
        None => return Err(ApiError::precondition(format!("volume `{}` has no data yet", named.name))),
    };
    errand.reference = node.to_string();
    Ok(format!("volume {}", named.name))
}

/// Gives a volume without a node the one that has least to do.
async fn settle(core: &Core, view: &View, volume: NamedId) -> Result<NodeId, ApiError> {
    let tasks = |node: &Node| view.loads().find(|(id, _)| *id == node.id).map_or(0, |(_, load)| load.tasks);
    let least = view.nodes().filter(|node| node.takes_tasks()).min_by_key(|node| (tasks(node), node.id));
    let node = least.ok_or_else(|| ApiError::precondition("no node takes a volume now").hint("see all: cluster node ls"))?.id;
    core.propose(Key::random(), vec![Change::Named(volume, NamedStep::Place(node))]).await?;
    Ok(node)
}

/// Nothing is done to data that is on its way to another node.
fn rests(named: &Named) -> Result<(), ApiError> {
    let moves = matches!(&named.content, Content::Volume(volume) if volume.moving.is_some());
    let moving = || ApiError::precondition(format!("volume `{}` moves to another node", named.name)).hint("wait for the end of that");
    if moves { Err(moving()) } else { Ok(()) }
}

fn in_use(view: &View, named: &Named, task: &Task) -> ApiError {
    let service = view.service(task.service).map(|service| service.spec.name.clone()).unwrap_or_default();
    let message = format!("volume `{}` is used by {}", named.name, task.name(&service));
    let lost = task.node.and_then(|node| view.node(node)).filter(|node| node.status.state == NodeState::Down);
    let error = ApiError::new(Kind::Precondition, code::PRECONDITION, message);
    match lost {
        Some(node) => {
            let hostname = &node.description.hostname;
            error.hint(format!(
                "if {hostname} never comes back: cluster node rm --force {hostname}, then cluster volume rm --force {}",
                named.name
            ))
        }
        None => error
            .hint(format!("remove what uses it first: cluster service rm {service}     or fewer of it: cluster service scale {service}=0")),
    }
}

async fn delete(control: &ControlService, node: &Node, named: &Named) -> Result<(), ApiError> {
    let (name, hostname) = (&named.name, &node.description.hostname);
    let forget = format!("when {hostname} is back, repeat the command; what gives the data up: cluster volume rm --force {name}");
    let done = summon::run(control, node, What::RemoveVolume(name.clone())).await;
    done.map_err(|error| {
        ApiError { message: format!("{hostname} did not delete volume `{name}`: {}", error.message), ..error }.hint(forget)
    })
}

/// All by name, or one, with who uses them.
pub(super) async fn list(core: &Core, request: pb::ListNamedRequest) -> Result<(pb::ListNamedResponse, Freshness), ApiError> {
    let (view, freshness) = core.read().await;
    let item = |named: &Arc<Named>| (named.key(), message(&view, named));
    let page = if request.reference.is_empty() {
        page::cut(view.named_of(NamedKind::Volume, &request.page_token).map(item))
    } else {
        page::cut(std::iter::once(item(reference::volume(&view, &request.reference)?)))
    };
    Ok((pb::ListNamedResponse { items: page.items, next_page_token: page.next }, freshness))
}

fn message(view: &View, named: &Named) -> pb::Named {
    let mut message = pb::Named::from(named);
    if let (Some(pb::named::Content::Volume(told)), Content::Volume(volume)) = (&mut message.content, &named.content) {
        let node = volume.node.and_then(|node| view.node(node));
        told.node_hostname = node.map(|node| node.description.hostname.clone()).unwrap_or_default();
        let to = volume.moving.as_ref().and_then(|moving| view.node(moving.to));
        told.moves_to = to.map(|node| node.description.hostname.clone()).unwrap_or_default();
        let uses = |task: &&Arc<Task>| task.volumes.contains(&named.id) && task.is_wanted() && task.holds_resources();
        let name = |task: &Arc<Task>| view.service(task.service).map(|service| task.name(&service.spec.name));
        told.users = view.tasks().filter(uses).filter_map(name).collect();
        told.users.sort();
        let names = view.services().filter(|service| names_volume(&service.spec, &named.name));
        told.services = names.map(|service| service.spec.name.clone()).collect();
    }
    message
}
