//! Control methods to create, remove and list volumes. On removal, the node deletes the data before
//! the volume is removed from the state. An interrupted removal can therefore be repeated, and data
//! is only ever deleted on explicit request.

pub(crate) mod inventory;
pub(crate) mod migration;
pub(crate) mod standby;

use std::sync::Arc;
use std::time::Duration;

use cluster_api::pb;
use cluster_api::pb::relay_request::What;
use cluster_api::status::{ApiError, ApiErrorKind, code};
use cluster_decide::planning::influence::Target;
use cluster_decide::queries::backup_policy::Policies;
use cluster_decide::queries::backups::targets;
use cluster_decide::queries::standbys::set_of;
use cluster_decide::queries::users::services_using;
use cluster_decide::queries::volumes::{node_of, require_unchanged};
use cluster_decide::storage::volume::inventory::awaiting_found_data;
use cluster_decide::storage::volume::marks::before_import;
use cluster_decide::storage::volume::renames::awaits_rename;
use cluster_decide::storage::volume::rollbacks::{former_services, release_needing};
use cluster_state::View;
use cluster_types::backup::{BackupPolicy, DEFAULT_MAX_PAUSE, SCRATCH_LABEL};
use cluster_types::privileges::volume_host_access;
use cluster_types::release::Release;
use cluster_types::{
    Change, Meta, Named, NamedContent, NamedId, NamedKind, NamedStep, Node, NodeId, NodeState, Object, RequestId, Task, Volume,
};

use super::caller::Requester;
use super::explain::hostname;
use super::{ControlService, backups, named, page, reference};
use crate::core::{Core, Freshness};
use crate::request::IdempotencyKey;

/// Creates a volume. If no node is given, the volume is placed on the node of the first task that
/// uses it. A volume that still has no node is placed on the given one, if that has found its data.
pub(super) async fn create(
    core: &Core,
    key: IdempotencyKey,
    by: &Requester,
    request: pb::CreateVolumeRequest,
) -> Result<pb::CreateVolumeResponse, ApiError> {
    let view = core.read_current().await?;
    let node = if request.node.is_empty() { None } else { Some(reference::node(&view, &request.node)?.id) };
    let volume = Volume { node, each_node: false, options: request.options.into_iter().collect(), ..Volume::default() };
    by.authorize_host_access(volume_host_access(&request.name, &volume.options))?;
    by.authorize(&view, [Target::Volume(&request.name)])?;
    let (id, labels, author) = (key.object_id(), request.labels.into_iter().collect(), by.author(String::new())?);
    let made = Named { meta: Meta::default(), id, name: request.name, labels, author, content: NamedContent::Volume(volume) };
    let is_plain = made.labels.is_empty() && made.content.volume().is_some_and(|volume| volume.options.is_empty());
    let awaiting = node.filter(|_| is_plain).and_then(|node| Some((awaiting_found_data(&view, &made.name, node)?, node)));
    let (id, changes) = if let Some((named, node)) = awaiting {
        (named.id, vec![require_unchanged(named), Change::Named(named.id, NamedStep::Place(node))])
    } else {
        named::validate_new(&view, &made)?;
        (id, vec![Change::Create(Object::Named(Arc::new(made)))])
    };
    let view = core.propose(key, changes).await?;
    let made = view.named(id).ok_or_else(|| ApiError::not_found("volume", &id.to_string()))?;
    Ok(pb::CreateVolumeResponse { volume: Some(volume_message(core, &view, &Policies::of(&view), made)) })
}

/// Removes an unused volume and its data. With `only_forget`, removes only the record and leaves
/// the data in place.
pub(super) async fn remove(
    control: &ControlService,
    key: IdempotencyKey,
    by: &Requester,
    request: pb::RemoveVolumeRequest,
) -> Result<pb::RemoveNamedResponse, ApiError> {
    let _no_move_begins = control.moves.removals.read().await;
    let view = control.core.read_current().await?;
    let (mut reference, mut is_deleted) = (request.reference, false);
    if let Ok(named) = reference::volume(&view, &reference) {
        by.authorize(&view, [Target::Volume(&named.name)])?;
        if let Some(task) = view.volume_user(named.id) {
            return Err(in_use_error(&view, named, task));
        }
        if let Some(Release { stack, number, .. }) = release_needing(&view, &named.name) {
            let error = ApiError::precondition(format!("volume `{}` is needed if release {number} of {stack} is undone", named.name));
            return Err(error.hint(format!("wait until that release has succeeded: cluster history -p {stack}")));
        }
        check_not_moving(&control.core, &view, named).await?;
        if named.labels.get(SCRATCH_LABEL).is_some_and(|owner| owner.parse::<RequestId>().is_ok()) {
            return Err(ApiError::precondition(format!("volume `{}` belongs to a restore, and is removed automatically", named.name)));
        }
        if !request.only_forget {
            check_not_adopted(&view, named)?;
            inventory::check_no_containers(&control.core, &[named.id]).await?;
        }
        for node in nodes_with_data(&view, named).filter(|_| !request.only_forget) {
            delete_data(control, node, named).await?;
            is_deleted = true;
        }
        reference = named.id.to_string();
    }
    let request = pb::RemoveNamedRequest { reference: reference.clone(), request_id: String::new() };
    named::remove(&control.core, key, NamedKind::Volume, request).await.map_err(|error| match error.kind {
        ApiErrorKind::NotFound => reference::mention_standalone_volume(&view, &reference, error),
        // A task started using the volume after the state was read.
        ApiErrorKind::Precondition if is_deleted => {
            ApiError { message: format!("the volume's data was deleted, but the volume could not be removed: {}", error.message), ..error }
        }
        _ => error,
    })
}

/// Fails if an adoption may have to give a volume back to Docker, which has no other copy.
fn check_not_adopted(view: &View, named: &Named) -> Result<(), ApiError> {
    let Some(adoption) = cluster_decide::queries::adoptions::needing(view, &named.name) else { return Ok(()) };
    let error = ApiError::precondition(format!(
        "volume `{}` holds Docker's only copy of its data until the adoption of {adoption} is over",
        named.name
    ));
    Err(error.hint(format!("keep the stack here: cluster adopt {adoption} --finish     or return it: cluster adopt {adoption} --back")))
}

/// Returns the nodes that store the volume in a local directory: its own node, and any that still
/// have a stale copy from a move.
fn nodes_with_data<'v>(view: &'v View, named: &Named) -> impl Iterator<Item = &'v Arc<Node>> + use<'v> {
    let own = named.content.volume().filter(|volume| volume.options.is_empty());
    let nodes: Vec<NodeId> = own.into_iter().flat_map(|volume| volume.node.iter().chain(&volume.remains)).copied().collect();
    nodes.into_iter().filter_map(|node| view.node(node))
}

/// Resolves the volume of an export or import request, and rewrites the request with the volume's
/// name and node. For an import, assigns the volume to a node if it has none yet. Returns a
/// description of the volume for messages.
pub(super) async fn resolve_relay_target(
    core: &Arc<Core>,
    by: &Requester,
    relay_request: &mut pb::RelayRequest,
) -> Result<String, ApiError> {
    let (name, comes) = match &mut relay_request.what {
        Some(What::ExportVolume(wanted)) => (&mut wanted.name, false),
        Some(What::ImportVolume(wanted)) => (&mut wanted.name, true),
        _ => return Ok(String::new()),
    };
    let view = core.read_current().await?;
    let named = reference::volume(&view, &relay_request.reference)?;
    let NamedContent::Volume(volume) = &named.content else { return Err(ApiError::not_found("volume", &relay_request.reference)) };
    by.authorize(&view, comes.then_some(Target::Volume(&named.name)))?;
    name.clone_from(&named.name);
    if !volume.options.is_empty() {
        let why = format!("volume `{}` has driver options, so the cluster does not manage its data", named.name);
        return Err(ApiError::precondition(why).hint("copy the data at its source, or through a container with `cluster cp`"));
    }
    if comes && set_of(&view, named.id).is_some() {
        let advice = format!("import into a new volume, and then use that: cluster volume restore --from NEW-NAME {}", named.name);
        return Err(
            ApiError::precondition(format!("volume `{}` has a standby, so its data cannot be replaced in place", named.name)).hint(advice)
        );
    }
    if let Some(task) = view.volume_user(named.id).filter(|_| comes) {
        return Err(in_use_error(&view, named, task));
    }
    if comes || awaits_rename(&view, named) {
        check_not_moving(core, &view, named).await?;
    }
    if let Some(What::ExportVolume(wanted @ pb::ExportVolume { max_pause_ms: 0, .. })) = &mut relay_request.what {
        wanted.max_pause_ms = pause_limit(&view, named).as_millis().try_into().unwrap_or(u64::MAX);
    }
    if comes && volume.is_missing {
        let (name, why) = (&named.name, "and the directory may still come back");
        let advice = format!("import into a new volume, and then use that: cluster volume restore --from NEW-NAME {name}");
        return Err(ApiError::precondition(format!("the data of volume {name} is missing, {why}")).hint(advice));
    }
    if comes && let Some(change) = before_import(&view, core.clock.now(), named).map_err(|followed| unused_copy_error(&view, followed))? {
        core.propose(IdempotencyKey::random(), vec![change]).await?;
    }
    let node = match volume.node {
        Some(node) => node,
        None if comes => assign_node(core, &view, named.id).await?,
        None => return Err(ApiError::precondition(format!("volume `{}` has no data yet", named.name))),
    };
    relay_request.reference = node.to_string();
    Ok(format!("volume {}", named.name))
}

fn unused_copy_error(view: &View, followed: &Named) -> ApiError {
    let (name, host) = (&followed.name, node_of(followed).map(|node| hostname(view, node)).unwrap_or_default());
    ApiError::precondition(format!("tasks use the copy of volume {name} on {host}, so they would ignore this import"))
        .hint(format!("import into {name}@{host}; if that host is gone for good, first run: cluster volume rm --force {}", followed.id))
}

/// Returns how long an export may pause a volume's writers.
fn pause_limit(view: &View, named: &Named) -> Duration {
    let defaults = targets(view).map(|(_, target)| target.defaults.clone());
    defaults.fold(Policies::of(view).volume(named).settings, BackupPolicy::or).pause_limit().unwrap_or(DEFAULT_MAX_PAUSE)
}

/// Assigns a volume that has no node to the available node with the fewest tasks.
async fn assign_node(core: &Core, view: &View, volume: NamedId) -> Result<NodeId, ApiError> {
    let tasks = |node: &Node| view.node_usage().find(|(id, _)| *id == node.id).map_or(0, |(_, load)| load.tasks);
    let least = view.nodes().filter(|node| node.is_schedulable()).min_by_key(|node| (tasks(node), node.id));
    let node =
        least.ok_or_else(|| ApiError::precondition("no node is available for the volume").hint("check the nodes: cluster node ls"))?.id;
    core.propose(IdempotencyKey::random(), vec![Change::Named(volume, NamedStep::Place(node))]).await?;
    Ok(node)
}

/// Fails if the volume is being restored, or moved to another node.
async fn check_not_moving(core: &Arc<Core>, view: &View, named: &Named) -> Result<(), ApiError> {
    inventory::check_rename_is_possible(core, named).await?;
    if named.content.volume().is_some_and(Volume::is_being_restored) || awaits_rename(view, named) {
        let error = ApiError::precondition(format!("a restore of volume `{}` has not finished", named.name));
        return Err(error.hint("wait for it to finish; if the volume's node is gone for good, run `cluster node rm --force HOST` first"));
    }
    let moves = view.is_held(named.id) || matches!(&named.content, NamedContent::Volume(volume) if volume.moving.is_some());
    let moving =
        || ApiError::precondition(format!("volume `{}` is being moved to another node", named.name)).hint("wait for the move to finish");
    if moves { Err(moving()) } else { Ok(()) }
}

fn in_use_error(view: &View, named: &Named, task: &Task) -> ApiError {
    let (service, stop) =
        view.service(task.service).map(|service| (service.spec.name.clone(), service.spec.stop_command())).unwrap_or_default();
    let message = format!("volume `{}` is used by {}", named.name, task.name(&service));
    let lost = task.node.and_then(|node| view.node(node)).filter(|node| node.status.state == NodeState::Down);
    let error = ApiError::new(ApiErrorKind::Precondition, code::PRECONDITION, message);
    match lost {
        Some(node) => {
            let hostname = &node.description.hostname;
            error.hint(format!(
                "if {hostname} is permanently lost, bring the data back with `cluster volume restore {}`. To give the data up, \
                 stop the service first with `{stop}`; otherwise it starts with an empty volume",
                named.name
            ))
        }
        None if !task.should_run() => error.hint("its container is stopping; run the command again in a few seconds"),
        None => error.hint(format!("stop the service first with `{stop}`, or remove it with `cluster service rm {service}`")),
    }
}

async fn delete_data(control: &ControlService, node: &Node, named: &Named) -> Result<(), ApiError> {
    let (name, hostname) = (&named.name, &node.description.hostname);
    let forget = format!(
        "run the command again when {hostname} is back online, or remove the volume \
         and leave its data on that node: cluster volume rm --force {name}"
    );
    let done = inventory::delete(control, node, named).await;
    done.map_err(|error| {
        ApiError { message: format!("failed to delete volume `{name}` on {hostname}: {}", error.message), ..error }.hint(forget)
    })
}

/// Lists all volumes by name, or the one that the request refers to, with the tasks and services
/// that use them.
pub(super) async fn list(core: &Core, request: pb::ListNamedRequest) -> Result<(pb::ListNamedResponse, Freshness), ApiError> {
    let (view, freshness) = core.read().await;
    let policies = Policies::of(&view);
    let item = |named: &Arc<Named>| (named.key(), volume_message(core, &view, &policies, named));
    let page = if request.reference.is_empty() {
        page::first_page(reference::all_named(&view, NamedKind::Volume, &request.page_token).map(item))
    } else {
        page::first_page(std::iter::once(item(reference::volume(&view, &request.reference)?)))
    };
    Ok((pb::ListNamedResponse { items: page.items, next_page_token: page.next }, freshness))
}

fn volume_message(core: &Core, view: &View, policies: &Policies<'_>, named: &Named) -> pb::Named {
    let mut message = pb::Named::from(named);
    if let (Some(pb::named::Content::Volume(told)), NamedContent::Volume(volume)) = (&mut message.content, &named.content) {
        let node = volume.node.and_then(|node| view.node(node));
        told.node_hostname = node.map(|node| node.description.hostname.clone()).unwrap_or_default();
        let to = volume.moving.as_ref().and_then(|moving| view.node(moving.to));
        told.moves_to = to.map(|node| node.description.hostname.clone()).unwrap_or_default();
        let uses = |task: &&Arc<Task>| task.volumes.contains(&named.id) && task.should_run() && task.holds_resources();
        let name = |task: &Arc<Task>| view.service(task.service).map(|service| task.name(&service.spec.name));
        told.users = view.tasks().filter(uses).filter_map(name).collect();
        told.users.sort();
        told.services = services_using(view, &named.name).map(|service| service.spec.name.clone()).collect();
        told.former_services = former_services(view, &named.name).into_iter().map(str::to_owned).collect();
        told.standby = standby::requests::describe(core, view, named.id);
        backups::list::describe_volume(view, policies, named, told);
    }
    message
}
