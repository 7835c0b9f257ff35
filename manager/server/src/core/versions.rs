//! What a manager refuses because of the versions of nodes and clients.

use cluster_api::status::{ApiError, ApiErrorKind, code};
use cluster_api::versions;
use cluster_decide::queries::backups::has_survived;
use cluster_state::View;
use cluster_types::{FormatVersion, NodeState};

use super::Core;

/// The maximum number of hosts named in an error.
const MAX_HOSTS_IN_ERROR: usize = 10;

impl Core {
    /// Fails if the client is too old for the method at `path`, or if a change must wait for an upgrade.
    pub(crate) fn check_versions(&self, path: &str, headers: &http::HeaderMap) -> Result<(), ApiError> {
        let view = self.raft.view();
        if versions::is_misunderstood(path, headers, view.format()) {
            return Err(versions::outdated_client());
        }
        if self.term().is_some() && versions::waits_for_upgrade(path) { check_all_upgraded(&view) } else { Ok(()) }
    }
}

/// Fails while a node that is not down has an earlier format. After a recovery, a node counts only once it has
/// connected, because the state may be that of an earlier version, whose hosts are all lost.
fn check_all_upgraded(view: &View) -> Result<(), ApiError> {
    let outdated = view.nodes().filter(|node| node.is_outdated() && node.status.state != NodeState::Down && has_survived(node));
    let hosts = Vec::from_iter(outdated.map(|node| node.description.hostname.as_str()).take(MAX_HOSTS_IN_ERROR));
    match hosts.as_slice() {
        [] => Ok(()),
        [host] => Err(versions::upgrade_unfinished(&format!("node {host} runs"))),
        hosts => Err(versions::upgrade_unfinished(&format!("the nodes {} run", hosts.join(", ")))),
    }
}

/// Fails if an agent is too old to take part in this cluster.
pub(crate) fn check_peer(format: FormatVersion) -> Result<(), ApiError> {
    if format >= FormatVersion::OLDEST_PEER {
        return Ok(());
    }
    // An agent shows only the message.
    let message = format!("this node is too old for the managers, which give it no tasks; {}", FormatVersion::UPGRADE_OVER_SSH);
    Err(ApiError::new(ApiErrorKind::Precondition, code::OUTDATED, message))
}
