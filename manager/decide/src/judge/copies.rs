//! The temporary services with which the judge runs one container of a version apart from the replicas. Such a
//! container has the service's settings, secrets, networks and volumes, but none of its names, ports or routes.

use std::sync::Arc;
use std::time::Duration;

use cluster_state::View;
use cluster_types::verdict::COMPARISON_LABEL;
use cluster_types::{
    Author, Change, Entry, EntryMode, IdStream, NodeId, Object, ObjectKey, RequestId, RestartCondition, RestartPolicy, Service, ServiceId,
    ServiceSpec, Task,
};

use crate::base::draft::Draft;
use crate::validate;

/// The delay before the new version's container is restarted.
const RESTART_DELAY: Duration = Duration::from_millis(500);

/// The version that a copy runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    /// The one that is judged.
    Current,
    /// The one that served before. It is not restarted, because its first exit ends the comparison.
    Earlier,
}

fn name(owner: ServiceId, role: Role) -> String {
    let word = match role {
        Role::Current => "current",
        Role::Earlier => "earlier",
    };
    format!("{word}-{owner}")
}

fn owner_of(copy: &Service) -> Option<ServiceId> {
    copy.spec.labels.get(COMPARISON_LABEL)?.parse().ok()
}

/// Returns the copy of a service that has a role.
pub(super) fn find(view: &View, owner: ServiceId, role: Role) -> Option<&Arc<Service>> {
    view.service_by_name(&name(owner, role)).filter(|copy| owner_of(copy) == Some(owner))
}

/// Returns the newest task of a copy.
pub(super) fn task<'v>(view: &'v View, copy: &Service) -> Option<&'v Arc<Task>> {
    view.tasks_of_service(copy.id).filter(|task| task.should_run()).max_by_key(|task| (task.meta.created, task.id))
}

/// Creates copies of a service with these specs, on a node if one is given. Returns false if something that they need
/// no longer exists.
pub(super) fn start(draft: &mut Draft<'_>, owner: &Service, specs: &[(Role, &Arc<ServiceSpec>)], node: Option<NodeId>) -> bool {
    let (view, index) = (draft.view, draft.view.index().0 + 1);
    let mut ids = IdStream::new(index, !owner.id.bits());
    let specs = Vec::from_iter(specs.iter().map(|(role, spec)| spec_of_copy(owner.id, *role, spec, node)));
    let author = Author { by: Author::RELEASE.to_owned(), message: format!("tries a version of {}", owner.spec.name) };
    let create = |spec: &ServiceSpec| Change::Create(Object::Service(Arc::new(Service::new(ids.next_id(), spec.clone(), author.clone()))));
    let changes = Vec::from_iter(specs.iter().map(create));
    let entry = Entry { request: RequestId::from_bits(u128::from(index)), at: draft.now, mode: EntryMode::Atomic, changes };
    let is_valid = specs.iter().all(|spec| validate::service_in_cluster(view, spec, None).is_empty());
    let is_possible = is_valid && view.fork().apply(index, &entry).outcomes.iter().all(Result::is_ok);
    if is_possible {
        draft.transact(entry.changes);
    }
    is_possible
}

fn spec_of_copy(owner: ServiceId, role: Role, spec: &ServiceSpec, node: Option<NodeId>) -> ServiceSpec {
    let (name, mut task) = (name(owner, role), spec.task.clone());
    let condition = if role == Role::Current { RestartCondition::Any } else { RestartCondition::None };
    task.restart = RestartPolicy { condition, delay: RESTART_DELAY, max_delay: 2 * RESTART_DELAY, ..RestartPolicy::default() };
    if let Some(node) = node {
        // The replicas' reservations may fill the node, and the comparison is short.
        (task.reservation, task.placement) = Default::default();
        task.placement.constraints.extend(format!("node.id=={node}").parse());
    }
    for attachment in &mut task.networks {
        (attachment.aliases, attachment.address) = (Vec::new(), None);
    }
    task.container.stay_awake();
    if let Some(compose) = &mut task.container.compose {
        (compose.container_prefix, compose.fixed_name) = (name.clone(), String::new());
    }
    // A comparison begins when the dependencies are up, but the first container of a version must wait for its migration.
    let depends_on = if node.is_some() { Vec::new() } else { spec.depends_on.clone() };
    ServiceSpec { name, labels: [(COMPARISON_LABEL.to_owned(), owner.to_string())].into(), task, depends_on, ..ServiceSpec::default() }
}

/// Removes the copies of a service.
pub(super) fn remove(draft: &mut Draft<'_>, owner: ServiceId) {
    let view = draft.view;
    for copy in [Role::Current, Role::Earlier].into_iter().filter_map(|role| find(view, owner, role)) {
        remove_one(draft, copy);
    }
}

/// Removes a copy whose service is gone.
pub(super) fn remove_if_orphaned(draft: &mut Draft<'_>, copy: &Service) {
    if owner_of(copy).is_some_and(|owner| draft.view.service(owner).is_none()) {
        remove_one(draft, copy);
    }
}

fn remove_one(draft: &mut Draft<'_>, copy: &Service) {
    if !draft.transacts(ObjectKey::Service(copy.id)) {
        draft.transact(vec![Change::Remove { key: ObjectKey::Service(copy.id), expect: None }]);
    }
}
