//! `cluster upgrade`: installs a new version on one node at a time while all containers keep
//! running.

use std::path::PathBuf;

use clap::Args;
use cluster_client::upgrade::{Binaries, UpgradeEvent, upgrade};
use cluster_client::{Client, Failure, format_elapsed};

use crate::print;
use crate::render::color::Colors;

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
    /// Upgrades the selected nodes and prints a line for each.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let builds = Binaries::read(&self.files)?;
        let count = upgrade(client, &self.nodes, &builds, &show).await?;
        print::raw_status(&format!("{}  {count} nodes are running the binary {}", Colors::stderr().success("ok"), builds.digests()));
        Ok(())
    }
}

fn show(event: UpgradeEvent<'_>) {
    print::status(&match event {
        UpgradeEvent::UpToDate { node } => format!("  ok    {node:<12} already up to date"),
        UpgradeEvent::RetryingUpload { node, failure } => format!("  warn  {node:<12} {}; retrying", failure.what),
        UpgradeEvent::Upgraded { node, running_tasks, took } => {
            format!("  ok    {node:<12} upgraded; tasks still running: {running_tasks} (took {})", format_elapsed(took))
        }
    });
}
