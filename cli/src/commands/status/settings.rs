//! The parts of `cluster status` about the overlay, the replacement of managers and the CA.

use std::time::Duration;

use cluster_api::pb;
use cluster_client::rfc3339;
use cluster_types::Timestamp;
use serde_json::{Value, json};

pub(super) fn rows(cluster: &pb::GetClusterResponse) -> impl Iterator<Item = (&'static str, String)> {
    let failure = cluster.overlay.as_ref().map(|overlay| &overlay.failure).filter(|failure| !failure.is_empty());
    let rows = [
        ("overlay", cluster.overlay.as_ref().map(overlay)),
        ("warning", failure.map(|failure| format!("the last change of the overlay's encryption or keys was abandoned: {failure}"))),
        ("managers", manager_policy(cluster)),
        ("ca rotation", Some(cluster.ca_rotation.clone()).filter(|progress| !progress.is_empty())),
    ];
    rows.into_iter().filter_map(|(label, text)| Some((label, text?)))
}

fn overlay(overlay: &pb::OverlayStatus) -> String {
    match (overlay.encrypted, overlay.progress.as_str()) {
        (true, "") => {
            format!("encrypted with WireGuard on UDP port {}, keys from {}", overlay.port, rfc3339(Timestamp(overlay.keys_since_ms)))
        }
        (false, "") => {
            "not encrypted: traffic between nodes can be read and forged. To encrypt it: cluster update --overlay-encryption".to_owned()
        }
        (true, progress) => format!("encrypted; {progress}"),
        (false, progress) => format!("not encrypted; {progress}"),
    }
}

/// Describes the replacement of managers, if it is on.
pub(crate) fn manager_policy(cluster: &pb::GetClusterResponse) -> Option<String> {
    let eligible = match cluster.eligible_managers {
        0 => "no worker is eligible. To mark one: cluster node update --label-add cluster.manager=eligible NODE".to_owned(),
        1 => "1 worker is eligible".to_owned(),
        count => format!("{count} workers are eligible"),
    };
    let (count, timeout) = (cluster.wanted_managers, humantime::format_duration(Duration::from_millis(cluster.manager_timeout_ms)));
    (count > 0).then(|| format!("the cluster keeps {count} managers and replaces one that is down for {timeout}; {eligible}"))
}

pub(super) fn add_to(object: &mut Value, cluster: &pb::GetClusterResponse) {
    let Some(overlay) = &cluster.overlay else { return };
    object["Overlay"] = json!({
        "Encrypted": overlay.encrypted,
        "Port": overlay.port,
        "KeysCreatedAt": overlay.encrypted.then(|| rfc3339(Timestamp(overlay.keys_since_ms))),
        "Progress": overlay.progress,
        "Error": overlay.failure,
        "IPv6": overlay.ipv6,
    });
    object["CARotation"] = json!(cluster.ca_rotation);
    object["ManagerReplacement"] =
        json!({ "Managers": cluster.wanted_managers, "TimeoutMs": cluster.manager_timeout_ms, "Eligible": cluster.eligible_managers });
}
