//! Cluster events: creation and join token rotation.

use cluster_types::Cluster;

use super::EventDetails;

pub(super) fn describe(cluster: &Cluster, before: Option<&Cluster>) -> Option<EventDetails> {
    let Some(before) = before else { return Some(EventDetails::new("create", "created")) };
    let replaced = match (cluster.join.worker != before.join.worker, cluster.join.manager != before.join.manager) {
        (true, false) => "workers",
        (false, true) => "managers",
        (true, true) => "workers and managers",
        (false, false) => return None,
    };
    Some(EventDetails::new("update", format!("has a new join token for {replaced}; the old token is no longer valid")))
}
