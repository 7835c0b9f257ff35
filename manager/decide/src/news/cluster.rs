//! Cluster events: creation and join token rotation.

use cluster_types::Cluster;

use super::Told;

pub(super) fn tell(cluster: &Cluster, before: Option<&Cluster>) -> Option<Told> {
    let Some(before) = before else { return Some(Told::new("create", "created")) };
    let replaced = match (cluster.join.worker != before.join.worker, cluster.join.manager != before.join.manager) {
        (true, false) => "workers",
        (false, true) => "managers",
        (true, true) => "workers and managers",
        (false, false) => return None,
    };
    Some(Told::new("update", format!("has a new join token for {replaced}; the old token is no longer valid")))
}
