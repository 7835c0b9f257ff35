//! Records which image has written to a service's data, and keeps an automatic return from starting an older one on it.

use std::collections::BTreeSet;
use std::sync::Arc;

use cluster_state::View;
use cluster_types::evidence::{Question, Reply};
use cluster_types::verdict::Writer;
use cluster_types::{Change, MountKind, Named, NamedStep, NodeId, NodeState, Service, ServiceSpec, Task, Timestamp, bug};

use crate::base::draft::Draft;
use crate::base::evidence::{Inquiry, Topic};
use crate::queries::sharing::{allows_older_image, data_mounts};
use crate::services::admission;

/// How long the answer that no file has changed stays true.
const ANSWER_LIFE: std::time::Duration = std::time::Duration::from_secs(1);

/// How long a return waits for the node that has the data.
const REBOOT_TIME: std::time::Duration = std::time::Duration::from_secs(120);

/// Whether a service may get an earlier image again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Permission {
    Granted,
    /// A later image has written to its data, or may have.
    Refused,
    /// A node is being asked.
    Pending,
}

/// Returns the newest task of a service that has run with write access to some data.
fn last_writing_task<'v>(view: &'v View, service: &Service) -> Option<&'v Arc<Task>> {
    let writes = |task: &&Arc<Task>| task.has_started() && view.spec_of(task).is_some_and(|spec| data_mounts(spec).next().is_some());
    view.tasks_of_service(service.id).filter(writes).max_by_key(|task| (task.spec_version, task.meta.created, task.id))
}

/// Returns what the history of a service's tasks shows about the writer of one of them.
fn writer_of(view: &View, task: &Task) -> Option<Writer> {
    let image_of = |task: &Task| view.spec_of(task).map(|spec| &spec.task.container.image);
    let image = image_of(task)?;
    let others = view
        .tasks_of_service(task.service)
        .filter(|other| other.has_started() && other.node == task.node && image_of(other) != Some(image));
    let last = others.max_by_key(|other| (!other.status.state.is_terminal(), other.status.at));
    let ended = last.filter(|other| other.status.state.is_terminal());
    Some(Writer { image: image.clone(), replaced: ended.and_then(|other| Some((image_of(other)?.clone(), other.status.at))) })
}

/// Returns the volumes that a task can write to.
fn written_volumes<'v>(view: &'v View, task: &'v Task) -> impl Iterator<Item = &'v Arc<Named>> {
    let mounts = view.spec_of(task).into_iter().flat_map(|spec| &spec.task.container.mounts);
    let mounts = mounts.filter(|mount| matches!(mount.kind, MountKind::Volume(_))).zip(&task.volumes);
    mounts.filter(|(mount, _)| crate::queries::sharing::stores_data(mount)).filter_map(|(_, id)| view.named(*id))
}

fn recorded<'v>(volume: &'v Named, service: &Service) -> Option<&'v Writer> {
    volume.content.volume()?.written_by.get(&service.spec.name)
}

/// Tells the volumes of a service when another image has started on them.
pub(super) fn record_writer(draft: &mut Draft<'_>, service: &Service) {
    let view = draft.view;
    if service.judgment.is_none() || data_mounts(&service.spec).next().is_none() {
        return;
    }
    let Some((task, writer)) = last_writing_task(view, service).and_then(|task| Some((task, writer_of(view, task)?))) else { return };
    let unaware = written_volumes(view, task).filter(|volume| recorded(volume, service).is_none_or(|known| known.image != writer.image));
    for id in BTreeSet::from_iter(unaware.map(|volume| volume.id)) {
        draft.push(Change::Named(id, NamedStep::Written(service.spec.name.clone(), writer.clone())));
    }
}

/// Returns whether an automatic return may give a service the image of an earlier spec.
pub(super) fn may_return(draft: &mut Draft<'_>, service: &Service, earlier: &ServiceSpec) -> Permission {
    let (view, image) = (draft.view, &earlier.task.container.image);
    let is_swarms = service.spec.release_policy().is_none();
    if is_swarms || *image == service.spec.task.container.image || allows_older_image(view, &service.spec) || bug!(WrittenDataIgnored) {
        return Permission::Granted;
    }
    // A node starts a container before it reports that.
    let is_starting =
        |task: &Arc<Task>| task.desired == cluster_types::DesiredState::Running && task.holds_resources() && !task.has_started();
    let is_reachable = |task: &Task| task.node.and_then(|node| draft.node(node)).is_some_and(|node| node.status.state == NodeState::Ready);
    let is_first_start = |task: &Arc<Task>| is_starting(task) && task.failures == 0 && task.status.state >= cluster_types::TaskState::Ready;
    if view.tasks_of_service(service.id).any(|task| is_first_start(task) && is_reachable(task)) {
        return Permission::Pending;
    }
    let Some(task) = last_writing_task(view, service) else { return Permission::Granted };
    let Some((spec, node)) = view.spec_of(task).zip(task.node) else { return Permission::Refused };
    let is_common = |kind: &MountKind| data_mounts(earlier).any(|mount| is_same_place(&mount.kind, kind));
    // A user may have chosen the earlier image for this very data, before it had a chance to start.
    let mut later = service.history.iter().filter(|revision| revision.number > service.revision_of(task.spec_version));
    let was_chosen_later = later.any(|it| view.spec(service.id, it.spec_version).is_some_and(|it| it.task.container.image == *image));
    if spec.task.container.image == *image || was_chosen_later || !data_mounts(spec).any(|mount| is_common(&mount.kind)) {
        return Permission::Granted;
    }
    // The record outlasts the tasks that it was made from. Host paths have none.
    let record =
        written_volumes(view, task).find_map(|volume| recorded(volume, service)).filter(|it| it.image == spec.task.container.image);
    let replaced = record.cloned().or_else(|| writer_of(view, task)).and_then(|writer| writer.replaced);
    // Each replica of a service that shares no data has its own, and only one node is asked.
    let has_one_writer = service.spec.mode.tasks().is_some_and(|tasks| tasks <= 1) || is_first_replica(view, service, task);
    match replaced.filter(|(replaced, _)| replaced == image && has_one_writer) {
        Some((_, since)) if is_reachable(task) => ask(draft, service, (task, spec, node), since),
        Some(_) if draft.node(node).is_some_and(|node| draft.now.since(node.status.since) < REBOOT_TIME) => Permission::Pending,
        Some(_) | None => Permission::Refused,
    }
}

fn is_same_place(one: &MountKind, other: &MountKind) -> bool {
    match (one, other) {
        (MountKind::Volume(one), MountKind::Volume(other)) => one.name == other.name,
        _ => one == other,
    }
}

/// Returns whether no other replica has run the image of a task.
fn is_first_replica(view: &View, service: &Service, task: &Task) -> bool {
    let image_of = |task: &Task| view.spec_of(task).map(|spec| &spec.task.container.image);
    view.tasks_of_service(service.id)
        .all(|other| other.replica() == task.replica() || !other.has_started() || image_of(other) != image_of(task))
}

/// Asks a task's node whether its data has changed since a time.
fn ask(draft: &mut Draft<'_>, service: &Service, (task, spec, node): (&Task, &ServiceSpec, NodeId), since: Timestamp) -> Permission {
    let Some(replies) = admission::replies(draft, service, Topic::Changes) else { return Permission::Refused };
    if let Some(last) = replies.last().filter(|last| draft.now.since(last.received) <= ANSWER_LIFE) {
        return if last.reply == Reply::Changes(false) { Permission::Granted } else { Permission::Refused };
    }
    let volumes = written_volumes(draft.view, task).map(|volume| volume.name.clone()).collect();
    let paths = cluster_types::host_use::written_paths(spec).map(str::to_owned).collect();
    draft.inquiries.push(Inquiry { topic: (service.id, Topic::Changes), node, question: Question::Changes { volumes, paths, since } });
    Permission::Pending
}
