//! The target ports of a service during a safe update that changes them. All endpoints of a service share one
//! target for each route and published port, so the old containers keep theirs until a new container takes over.

use std::collections::BTreeSet;

use cluster_state::View;
use cluster_types::{PublishedPort, Route, Service, ServiceSpec, Task, Version};

use crate::base::stale::needs_restart;

/// Where the traffic of a service goes inside its containers.
#[derive(PartialEq)]
pub(super) struct Targets {
    pub(super) ports: Vec<PublishedPort>,
    pub(super) routes: Vec<Route>,
}

impl Targets {
    /// Returns the targets, and removes the tasks that have other ones from those that take traffic.
    pub(super) fn select(view: &View, service: &Service, tasks: &mut Vec<&Task>) -> Self {
        let current = Self { ports: service.endpoint.ports.clone(), routes: service.spec.routes.clone() };
        if !service.spec.compose().is_some_and(|options| options.has_probation) {
            return current;
        }
        let earlier = |version: Version| {
            let spec = view.spec(service.id, version).filter(|spec| needs_restart(spec, &service.spec))?;
            Some(current.as_in(spec)).filter(|targets| *targets != current)
        };
        let mut moved = BTreeSet::from_iter(tasks.iter().map(|task| task.spec_version).filter(|version| *version != service.spec_version));
        moved.retain(|version| earlier(*version).is_some());
        if tasks.iter().all(|task| moved.contains(&task.spec_version)) {
            return moved.last().and_then(|version| earlier(*version)).unwrap_or(current);
        }
        tasks.retain(|task| !moved.contains(&task.spec_version));
        current
    }

    /// Returns the same published ports and routes, with the targets that they had in an earlier spec.
    fn as_in(&self, earlier: &ServiceSpec) -> Self {
        let port = |port: &PublishedPort| {
            let key = |port: &PublishedPort| (port.published, port.protocol, port.mode);
            PublishedPort { target: earlier.ports.iter().find(|old| key(old) == key(port)).unwrap_or(port).target, ..*port }
        };
        let route = |route: &Route| Route {
            port: earlier.routes.iter().find(|old| old.name() == route.name()).unwrap_or(route).port,
            ..route.clone()
        };
        Self { ports: self.ports.iter().map(port).collect(), routes: self.routes.iter().map(route).collect() }
    }
}
