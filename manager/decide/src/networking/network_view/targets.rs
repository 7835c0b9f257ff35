//! The target ports of a service during an update that changes them. All endpoints of a service share one target
//! for each route and published port, so the old containers keep theirs until a new container takes over. A canary
//! does not take over before it is promoted.

use std::collections::BTreeSet;

use cluster_state::View;
use cluster_types::{Service, Task};

use crate::queries::targets::{Targets, have_moved};

/// Returns the targets, and removes the tasks that have other ones from those that take traffic.
pub(super) fn select(view: &View, service: &Service, tasks: &mut Vec<&Task>) -> Targets {
    // The allocated ports follow a change of the spec only in a later entry.
    let allocated = Targets { ports: service.endpoint.ports.clone(), routes: Vec::new() };
    let current = Targets { routes: service.spec.routes.clone(), ..allocated.as_in(&service.spec) };
    let mut moved = BTreeSet::from_iter(tasks.iter().map(|task| task.spec_version).filter(|version| *version != service.spec_version));
    moved.retain(|version| view.spec(service.id, *version).is_some_and(|earlier| have_moved(earlier, &service.spec)));
    let Some(earlier) = moved.last().and_then(|version| view.spec(service.id, *version)) else { return current };
    let is_old = |task: &&Task| moved.contains(&task.spec_version);
    let keeps_old = service.holds_canaries() || tasks.iter().all(is_old);
    tasks.retain(|task| is_old(task) == keeps_old);
    if keeps_old { current.as_in(earlier) } else { current }
}
