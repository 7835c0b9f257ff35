//! Asks the nodes what is going on inside the containers of services, and keeps the answers for the diagnosis.

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_api::pb;
use cluster_decide::reports::alerts::inspected_tasks;
use cluster_state::View;
use cluster_types::{NodeId, Service};

use super::responses;
use crate::core::Core;

/// Adds the tasks of a service to the queries for their nodes.
pub(crate) fn add_to_queries(view: &View, service: &Service, queries: &mut BTreeMap<NodeId, pb::UsageWanted>) {
    for (node, task) in inspected_tasks(view, service).filter_map(|task| Some((task.node?, task.id))) {
        queries.entry(node).or_default().inspected.push(task.to_string());
    }
}

/// Keeps the activities in the responses of nodes.
pub(crate) fn record(core: &Core, hosts: &[pb::UsageResponse]) {
    let (now, view, mut readings) = (core.clock.now(), core.raft.view(), core.readings());
    for usage in hosts.iter().flat_map(|host| &host.tasks) {
        if let Some((task, activity)) = usage.task.parse().ok().zip(usage.activity.as_ref()) {
            readings.add_activity(now, &view, task, activity.into());
        }
    }
}

/// Reads the activities of one service now, ahead of the next sample.
pub(crate) async fn refresh(core: &Arc<Core>, view: &View, service: &Service) {
    let mut queries = BTreeMap::new();
    add_to_queries(view, service, &mut queries);
    queries.values_mut().for_each(|query| query.tasks.clone_from(&query.inspected));
    if !queries.is_empty() {
        record(core, &responses(core, queries).await);
    }
}
