//! What a client and a cluster of different formats may ask of each other.
//!
//! Protobuf ignores unknown fields, so a request could be carried out without a part of it. Three rules prevent that:
//!
//! 1. A client sends no change to a cluster of an earlier format.
//! 2. The leader accepts no change while a node that is not down has an earlier format.
//! 3. A server refuses a client that is older than the current meaning of the method.

use cluster_types::FormatVersion;
use http::HeaderMap;

use crate::callers::{CallerKind, is_allowed, is_known_method};
use crate::rpc_routing::{RpcTarget, rpc_target};
use crate::status::{ApiError, ApiErrorKind, code};

/// The header in which a unary request names its sender's format. Clients before format 28 do not send it.
pub const FORMAT_HEADER: &str = "cluster-format";

/// The methods that need a client of at least some format, because an older one would leave out or lose settings.
const REVISED: [(&str, FormatVersion); 3] =
    [("Control/DeployStack", FormatVersion(28)), ("Control/UpdateService", FormatVersion(28)), ("Control/SetRouting", FormatVersion(28))];

/// The changes that an upgrade or an outage during one needs, and the reads that need more than a reader's role. None
/// of them can introduce a new setting.
const ALLOWED_DURING_UPGRADES: [&str; 16] = [
    "Control/Backup",
    "Control/GetJoinToken",
    "Control/GetUnlockKey",
    "Control/ListTokens",
    "Control/ReadBackupFile",
    "Control/Relay",
    "Control/RemoveNode",
    "Control/RemoveService",
    "Control/RemoveToken",
    "Control/RollBackService",
    "Control/ScaleService",
    "Control/Summon",
    "Control/TakeOverVolume",
    "Control/UpdateNode",
    "Stacks/ListAdoptions",
    "Stacks/RollBackStack",
];

fn method(path: &str) -> &str {
    path.trim_start_matches("/cluster.v1.")
}

/// Returns whether the method at `path` is a change by a user that requires all nodes to have the same format.
#[must_use]
pub fn waits_for_upgrade(path: &str) -> bool {
    let is_for_others = [CallerKind::Reader, CallerKind::Worker].into_iter().any(|kind| is_allowed(path, kind));
    let is_change = rpc_target(path) != RpcTarget::Here && is_allowed(path, CallerKind::Operator) && !is_for_others;
    is_change && !ALLOWED_DURING_UPGRADES.contains(&method(path))
}

/// Returns the error for such a change. `outdated` says who has an earlier format, as in `the managers run`.
#[must_use]
pub fn upgrade_unfinished(outdated: &str) -> ApiError {
    ApiError::new(ApiErrorKind::Unavailable, code::UPGRADING, format!("{outdated} an older version of cluster, so nothing was changed"))
        .hint("upgrade all nodes, then run the command again: cluster upgrade RELEASE_URL, or for a node that is not ready: cluster node add USER@HOST")
}

fn format_of_sender(headers: &HeaderMap) -> FormatVersion {
    FormatVersion(headers.get(FORMAT_HEADER).and_then(|value| value.to_str().ok()?.parse().ok()).unwrap_or(0))
}

/// Returns whether the sender of a request is too old for what its method means in a cluster of the given format.
#[must_use]
pub fn is_misunderstood(path: &str, headers: &HeaderMap, cluster: FormatVersion) -> bool {
    REVISED.iter().any(|(revised, since)| *revised == method(path) && format_of_sender(headers) < *since && *since <= cluster)
}

/// Returns whether an older sender calls a method that this version no longer has.
pub(crate) fn is_removed(path: &str, headers: &HeaderMap) -> bool {
    format_of_sender(headers) < FormatVersion::CURRENT && !is_known_method(path)
}

/// Returns the error for both kinds of request.
#[must_use]
pub fn outdated_client() -> ApiError {
    let message = "this client is older than the cluster, and this request has changed since, so nothing was changed";
    ApiError::new(ApiErrorKind::Precondition, code::OUTDATED, message)
        .hint("install the cluster's version of the client with its install.sh; for the dashboard, run: cluster dashboard publish")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn path(method: &str) -> String {
        format!("/cluster.v1.{method}")
    }

    #[test]
    fn only_changes_by_users_wait_for_an_upgrade() {
        for method in ["Control/DeployStack", "Control/CreateToken", "Stacks/SetVariables", "Alerting/AddChannel"] {
            assert!(waits_for_upgrade(&path(method)), "{method}");
        }
        for method in ["Control/ListNodes", "Control/Summon", "Images/PublishImage", "Dispatcher/Leave", "Ca/Issue", "Local/Status"] {
            assert!(is_known_method(&path(method)) && !waits_for_upgrade(&path(method)), "{method}");
        }
        for method in ALLOWED_DURING_UPGRADES.into_iter().chain(REVISED.map(|(method, _)| method)) {
            assert!(is_known_method(&path(method)), "{method}");
        }
    }

    #[test]
    fn an_older_client_is_refused_only_where_the_api_has_changed() {
        let current = HeaderMap::from_iter([(FORMAT_HEADER.parse().unwrap(), FormatVersion::CURRENT.0.into())]);
        let (old, deploy) = (HeaderMap::new(), path("Control/DeployStack"));
        assert!(is_misunderstood(&deploy, &old, FormatVersion::CURRENT));
        assert!(!is_misunderstood(&deploy, &current, FormatVersion::CURRENT));
        assert!(!is_misunderstood(&deploy, &old, FormatVersion(27)), "the earlier version still leads");
        assert!(!is_misunderstood(&path("Control/ListNodes"), &old, FormatVersion::CURRENT));
        assert!(
            is_removed(&path("Control/SteerUpdate"), &old) && !is_removed(&deploy, &old) && !is_removed(&path("Control/New"), &current)
        );
    }
}
