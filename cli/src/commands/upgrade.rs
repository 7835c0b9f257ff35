//! `cluster upgrade`: installs a new version on one node at a time while all containers keep
//! running.

use std::path::PathBuf;

use clap::Args;
use cluster_client::{Client, Failure, NodeView};
use cluster_types::NodeState;

use crate::print;
use crate::render::color::Colors;
use crate::upgrade::{Binaries, Binary, HostUpgrade};

/// Arguments of `cluster upgrade`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Upgrade all nodes to a new binary
  cluster upgrade ./cluster

  # Try the new version on one node first
  cluster upgrade --node worker1 ./cluster

  # Upgrade a cluster with two architectures
  cluster upgrade cluster-amd64.deb cluster-arm64.deb")]
pub(crate) struct Upgrade {
    /// New `cluster` binary, or a .deb or .tar.gz built by deploy/package; one file per node
    /// architecture
    #[arg(value_name = "FILE", required = true)]
    files: Vec<PathBuf>,
    /// Upgrade only this node, by hostname or ID; can be repeated
    #[arg(long = "node", value_name = "NODE")]
    nodes: Vec<String>,
}

impl Upgrade {
    /// Upgrades the workers, then the managers, and the leader last. Stops at the first node that
    /// does not become healthy.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let builds = Binaries::read(&self.files)?;
        let nodes = self.nodes(client).await?;
        let chosen = choose_binaries(&nodes, &builds)?;
        let count = nodes.len();
        for (done, (node, build)) in nodes.into_iter().zip(chosen).enumerate() {
            let name = node.node.description.hostname.clone();
            if let Err(failure) = HostUpgrade::new(client, node).upgrade(build).await {
                let left = count - done - 1;
                let note = format!("{done} of {count} nodes were upgraded; {left} were not attempted.");
                return Err(Failure { what: format!("{name}: {}", failure.what), ..failure }.note(note));
            }
        }
        print::raw_status(&format!("{}  {count} nodes are running the binary {}", Colors::stderr().success("ok"), builds.digests()));
        Ok(())
    }

    /// Returns the selected nodes in upgrade order.
    async fn nodes(&self, client: &Client) -> Result<Vec<NodeView>, Failure> {
        let mut nodes = Vec::new();
        for reference in &self.nodes {
            nodes.push(client.one::<NodeView>(reference).await?);
        }
        if self.nodes.is_empty() {
            nodes = client.all().await?;
        }
        nodes.sort_by_key(upgrade_order);
        Ok(nodes)
    }
}

/// Returns the sort key for the upgrade. Workers go first, so that a bad version fails there. The
/// leader goes last, so that leadership changes only once.
fn upgrade_order(view: &NodeView) -> (bool, bool, String) {
    (view.leader, view.node.is_manager(), view.node.description.hostname.clone())
}

/// Selects the binary for each node. Fails before anything is changed if a node is not ready or no
/// binary matches its architecture.
fn choose_binaries<'b>(nodes: &[NodeView], builds: &'b Binaries) -> Result<Vec<&'b Binary>, Failure> {
    let name = |view: &NodeView| view.node.description.hostname.clone();
    let missing: Vec<String> = nodes.iter().filter(|view| view.node.status.state != NodeState::Ready).map(name).collect();
    if !missing.is_empty() {
        let failure = Failure::new("E0213", format!("cannot upgrade nodes that are not ready: {}", missing.join(", ")));
        return Err(failure.fix("bring them back online, or select the other nodes with --node NODE").note("Nothing was changed."));
    }
    let build = |view: &NodeView| {
        let architecture = &view.node.description.platform.arch;
        builds.find(architecture).ok_or_else(|| {
            let what = format!("the given files are for {}, but node {} is {architecture}", builds.architectures(), name(view));
            Failure::new("E0210", what).fix("specify one file per architecture: cluster upgrade FILE FILE").note("Nothing was changed.")
        })
    };
    nodes.iter().map(build).collect()
}
