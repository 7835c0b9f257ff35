//! Invariant: a node prefetches only the target image of an update of a service that has a task on
//! it. Once the cluster has settled, nodes prefetch exactly what the state requires, and nothing
//! for finished updates.

use cluster_decide::services::prefetch::PrefetchPlan;
use cluster_state::View;
use cluster_types::{ImagePrefetch, NodeId, SyncUpdate};

use super::CheckResult;
use crate::host::Host;

/// Checks the prefetches that a leader sends to a node.
pub(super) fn check_sent(node: NodeId, delivery: &SyncUpdate<ImagePrefetch>, view: &View) -> CheckResult {
    match delivery.put.iter().find(|ahead| !is_needed(node, ahead, view)) {
        Some(ahead) => {
            Err(format!("node {} was told to prefetch {} for {}, which will not run it there", node.short(), ahead.image, ahead.service))
        }
        None => Ok(()),
    }
}

/// Checks that every host has the final set of prefetches.
pub(super) fn check_settled(hosts: &[Host], view: &View) -> CheckResult {
    let wanted = PrefetchPlan::of(view);
    for host in hosts {
        let held = host.agent.iter().flat_map(|agent| agent.prefetches().values());
        if let Some(ahead) = held.into_iter().find(|ahead| !is_needed(host.node, ahead, view)) {
            return Err(format!("host {} is still prefetching {}", host.index, ahead.image));
        }
        if host.agent.as_ref().is_some_and(|agent| *agent.prefetches() != wanted.images_for(host.node)) {
            return Err(format!("host {} is prefetching the wrong images", host.index));
        }
    }
    Ok(())
}

fn is_needed(node: NodeId, ahead: &ImagePrefetch, view: &View) -> bool {
    let Some(service) = view.service(ahead.service) else { return false };
    let is_updated = service.update.as_ref().is_some_and(|update| !update.state.is_completed());
    let has_task = || view.tasks_on_node(node).any(|task| task.service == service.id && task.should_run());
    is_updated && service.spec.task.container.image == ahead.image && has_task()
}
