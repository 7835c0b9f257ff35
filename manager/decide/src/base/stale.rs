//! Determines whether a task must be replaced because its service's spec has changed.
//!
//! A change to the container (including health checks), resources, networks, host ports or the
//! force-update counter requires a new task. Changed constraints do so only if the task's node does
//! not satisfy them. Preferences, affinities and ranking affect only unscheduled tasks. The restart
//! policy, update and rollback config, node-loss policy, service labels, replica count, ingress
//! ports, aliases and endpoint mode need no new task.

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_types::{Service, ServiceSpec, Task, Version};

use crate::base::constraint;
use crate::base::draft::Draft;

/// Checks the tasks of one service for staleness. Each older spec is compared only once.
pub(crate) struct Staleness {
    spec: Arc<ServiceSpec>,
    version: Version,
    differs: BTreeMap<Version, bool>,
}

impl Staleness {
    pub(crate) fn new(service: &Service) -> Self {
        Self { spec: Arc::clone(&service.spec), version: service.spec_version, differs: BTreeMap::new() }
    }

    pub(crate) fn is_stale(&mut self, draft: &Draft<'_>, task: &Task) -> bool {
        if task.spec_version == self.version {
            return false;
        }
        let spec = &self.spec;
        let differs =
            *self.differs.entry(task.spec_version).or_insert_with(|| draft.spec_of(task).is_none_or(|old| needs_restart(old, spec)));
        differs || self.misplaced(draft, task)
    }

    /// Returns whether a task violates the current placement rules. A task without a node would be
    /// scheduled by the rules of its own spec, so it must be replaced if the rules have changed at
    /// all.
    fn misplaced(&self, draft: &Draft<'_>, task: &Task) -> bool {
        let placement = &self.spec.task.placement;
        match task.node.and_then(|node| draft.node(node)) {
            Some(node) => !constraint::is_eligible(node, placement),
            None => draft.spec_of(task).is_none_or(|old| old.task.placement != *placement),
        }
    }
}

/// Returns whether two specs produce the same tasks on the same nodes, so that updating to either
/// is equivalent.
pub(crate) fn is_same_template(one: &ServiceSpec, other: &ServiceSpec) -> bool {
    let (here, there) = (&one.task.placement, &other.task.placement);
    !needs_restart(one, other)
        && here.constraints == there.constraints
        && here.max_per_node == there.max_per_node
        && here.platforms == there.platforms
}

/// Returns whether tasks of the old spec must be replaced to run the new spec.
pub(crate) fn needs_restart(old: &ServiceSpec, new: &ServiceSpec) -> bool {
    old.task.force_update != new.task.force_update || old.template() != new.template()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testbed;
    use cluster_types::{
        DEFAULT_NETWORK, EndpointMode, GenericRequests, HealthSpec, NetworkAttachment, NetworkId, NodeLossPolicy, PublishMode,
        PublishedPort, Ranking, RestartCondition, ServiceMode,
    };
    use std::time::Duration;

    fn differs(change: impl FnOnce(&mut ServiceSpec)) -> bool {
        let old = testbed::spec("web", 3);
        let mut new = old.clone();
        change(&mut new);
        needs_restart(&old, &new)
    }

    #[test]
    fn only_changes_that_affect_the_container_need_a_restart() {
        assert!(differs(|spec| spec.task.container.image = "web:2".into()));
        assert!(differs(|spec| spec.task.reservation.memory += 1));
        assert!(differs(|spec| spec.task.limits.pids += 1));
        assert!(differs(|spec| spec.task.force_update += 1));
        assert!(differs(|spec| spec.task.container.health.retries = Some(7)));
        assert!(differs(|spec| spec.task.container.readiness = Some(HealthSpec::default())));
        assert!(differs(|spec| spec.task.generic = GenericRequests::from([("gpu".to_owned(), 1)])));
        assert!(differs(|spec| spec.ports.push(testbed::host_port(80))));
        let attach = |network, alias: &str| vec![NetworkAttachment { network, aliases: vec![alias.to_owned()], address: None }];
        assert!(differs(|spec| spec.task.networks = attach(NetworkId::from_bits(9), "db")));
        assert!(!differs(|spec| spec.task.networks = attach(DEFAULT_NETWORK, "db")));
        assert!(!differs(|spec| spec.ports.push(PublishedPort { mode: PublishMode::Ingress, ..testbed::host_port(80) })));
        assert!(!differs(|spec| spec.endpoint.mode = EndpointMode::Dnsrr));
        assert!(!differs(|spec| spec.mode = ServiceMode::Replicated { replicas: 9 }));
        assert!(!differs(|spec| spec.task.restart.condition = RestartCondition::None));
        assert!(!differs(|spec| spec.update.delay = Duration::from_secs(1)));
        assert!(!differs(|spec| spec.rollback.parallelism = 9));
        assert!(!differs(|spec| spec.task.on_node_lost = NodeLossPolicy::Keep));
        assert!(!differs(|spec| spec.task.placement.preferences.push("node.labels.zone".into())));
        assert!(!differs(|spec| spec.task.placement.affinities.push("service!=db".parse().unwrap())));
        assert!(!differs(|spec| spec.task.placement.ranking = Ranking::Binpack));
        assert!(!differs(|spec| drop(spec.labels.insert("a".into(), "b".into()))));
        assert!(!differs(|spec| spec.task.placement.constraints.push("node.role==worker".parse().unwrap())));
    }
}
