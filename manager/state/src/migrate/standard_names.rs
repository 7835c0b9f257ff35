//! Format 28 gives stored fields and variants the names that the code uses, and makes each node's format explicit.

use rmpv::Value;

use super::parts;
use super::tree::{each, rename, set};

pub(super) fn apply(data: &mut Value) {
    parts::clusters(data, "", &mut |cluster| rename(cluster, "sealing", "encryption"));
    parts::tasks(data, "", &mut |task| rename(task, "beside", "network_parent"));
    parts::steps(data, "Task", "", &mut |step| rename(step, "Beside", "NetworkParent"));
    parts::steps(data, "Service", "", &mut |step| rename(step, "Steer", "Control"));
    parts::update_statuses(data, &mut |status| rename(status, "steered", "last_action"));
    parts::network_reports(data, &mut |report| rename(report, "trouble", "last_error"));
    parts::named(data, "content.Certificate", &mut |certificate| rename(certificate, "setback", "backoff"));
    parts::networks(data, "blocks.*", &mut rename_lease);
    parts::steps(data, "Network", "Claim.1", &mut rename_lease);
    parts::node_descriptions(data, &mut add_format);
}

fn rename_lease(owner: &mut Value) {
    each(owner, "Lent", &mut |lease| rename(lease, "loan", "lease_id"));
    rename(owner, "Lent", "Leased");
}

/// Format 0 was left out.
fn add_format(description: &mut Value) {
    if description["format"].is_nil() {
        set(description, "format", 0);
    }
}
