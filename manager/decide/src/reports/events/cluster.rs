//! Cluster events: creation, the rotation of keys and join tokens, and overlay encryption.

use cluster_types::{Cluster, Role};

use super::EventDetails;

pub(super) fn describe(cluster: &Cluster, before: Option<&Cluster>) -> Option<EventDetails> {
    let Some(before) = before else { return Some(EventDetails::new("create", "created")) };
    if cluster.ca != before.ca {
        return Some(EventDetails::new("update", "has a new certificate authority and new join tokens"));
    }
    if let Some(new) = cluster.join.limited.iter().find(|new| before.join.limited.iter().all(|old| old.request != new.request))
        && (&cluster.join.worker, &cluster.join.manager) == (&before.join.worker, &before.join.manager)
    {
        let nodes = if new.role == Role::Manager { "managers" } else { "workers" };
        return Some(EventDetails::new("update", format!("has an additional join token with limits for {nodes}")));
    }
    let replaced = match (cluster.join.worker != before.join.worker, cluster.join.manager != before.join.manager) {
        (true, false) => "workers",
        (false, true) => "managers",
        (true, true) => "workers and managers",
        (false, false) => return overlay_change(cluster, before).map(|text| EventDetails::new("update", text)),
    };
    Some(EventDetails::new("update", format!("has a new join token for {replaced}; the old token is no longer valid")))
}

fn overlay_change(cluster: &Cluster, before: &Cluster) -> Option<String> {
    let (overlay, before) = (cluster.overlay.as_ref()?, before.overlay.as_ref()?);
    (before.is_changing() && !overlay.is_changing()).then(|| match &overlay.failure {
        Some(failure) => format!("abandoned a change of its overlay encryption: {failure}"),
        None if cluster.is_overlay_encrypted() => "encrypts its overlay with new keys".to_owned(),
        None => "does not encrypt its overlay".to_owned(),
    })
}
