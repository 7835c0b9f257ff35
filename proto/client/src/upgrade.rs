//! Upgrades a cluster: sends a new binary to one host at a time through the cluster, and waits
//! until the host is healthy again.

mod binaries;
mod binary;
mod host;

use std::time::Duration;

use cluster_api::status::code;
use cluster_types::{FormatVersion, NodeState};

use crate::{Client, Failure, NodeView};
pub use binaries::Binaries;
pub use binary::Binary;
use host::HostUpgrade;

/// The progress of an upgrade.
#[derive(Debug, Clone, Copy)]
pub enum UpgradeEvent<'a> {
    /// A node already runs the binary.
    UpToDate {
        /// The node's hostname.
        node: &'a str,
    },
    /// An upload failed and will be retried.
    RetryingUpload {
        /// The node's hostname.
        node: &'a str,
        /// Why the upload failed.
        failure: &'a Failure,
    },
    /// A node runs the binary and is healthy.
    Upgraded {
        /// The node's hostname.
        node: &'a str,
        /// The number of tasks that kept running.
        running_tasks: usize,
        /// The duration of this node's upgrade.
        took: Duration,
    },
}

/// Receives the events of an upgrade.
pub type UpgradeObserver<'a> = &'a (dyn Fn(UpgradeEvent<'_>) + Sync);

/// Returns the given nodes, or all nodes if none is given, in the order in which they are upgraded.
pub async fn select_nodes(client: &Client, references: &[String]) -> Result<Vec<NodeView>, Failure> {
    let mut nodes = if references.is_empty() { client.all().await? } else { Vec::new() };
    for reference in references {
        nodes.push(client.one::<NodeView>(reference).await?);
    }
    nodes.sort_by_key(upgrade_order);
    Ok(nodes)
}

/// Upgrades the nodes in order, and returns their number. Stops at the first node that does not become
/// healthy.
pub async fn upgrade(client: &Client, nodes: Vec<NodeView>, binaries: &Binaries, observer: UpgradeObserver<'_>) -> Result<usize, Failure> {
    let chosen = choose_binaries(&nodes, binaries)?;
    let count = nodes.len();
    for (done, (node, binary)) in nodes.into_iter().zip(chosen).enumerate() {
        let name = node.name().to_owned();
        if let Err(failure) = HostUpgrade::new(client, node, observer).upgrade(binary).await {
            let left = count - done - 1;
            let note = format!("{done} of {count} nodes were upgraded; {left} were not attempted.");
            return Err(Failure { what: format!("{name}: {}", failure.what), ..failure }.note(note));
        }
    }
    Ok(count)
}

/// Returns the sort key for the upgrade. Workers go first, so that a bad version fails before it
/// reaches a manager. The leader goes last, so that leadership changes only once.
fn upgrade_order(view: &NodeView) -> (bool, bool, String) {
    (view.leader, view.node.is_manager(), view.node.description.hostname.clone())
}

/// Selects the binary for each node. Fails before anything is changed if a node is not ready or no
/// binary matches its architecture.
fn choose_binaries<'b>(nodes: &[NodeView], builds: &'b Binaries) -> Result<Vec<&'b Binary>, Failure> {
    let name = |view: &NodeView| view.node.description.hostname.clone();
    let too_old = Vec::from_iter(nodes.iter().filter(|view| view.node.description.format < FormatVersion::OLDEST_PEER).map(name));
    if !too_old.is_empty() {
        let what = format!("these nodes are too old to share a cluster with this version: {}", too_old.join(", "));
        return Err(Failure::new(code::OUTDATED, what).fix(FormatVersion::UPGRADE_OVER_SSH).note("Nothing was changed."));
    }
    let missing: Vec<String> = nodes.iter().filter(|view| view.node.status.state != NodeState::Ready).map(name).collect();
    if !missing.is_empty() {
        let failure = Failure::new("E0213", format!("cannot upgrade nodes that are not ready: {}", missing.join(", ")));
        return Err(failure.fix("bring them back online, or select the other nodes with --node NODE").note("Nothing was changed."));
    }
    let build = |view: &NodeView| {
        let architecture = &view.node.description.platform.arch;
        builds.find(architecture).ok_or_else(|| {
            let what = format!("the binaries are for {}, but node {} needs {architecture}", builds.architectures(), name(view));
            Failure::new("E0210", what).fix("specify one file per architecture: cluster upgrade FILE FILE").note("Nothing was changed.")
        })
    };
    nodes.iter().map(build).collect()
}
