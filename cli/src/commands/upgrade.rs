//! `cluster upgrade`: installs a new version on one node at a time while all containers keep
//! running.

use std::path::PathBuf;

use clap::Args;
use cluster_client::upgrade::{UpgradeEvent, select_nodes, upgrade};
use cluster_client::{Client, Failure, format_elapsed};

use crate::print;
use crate::render::color::Colors;
use crate::upgrade::{BinarySources, OWN_VERSION, install_command};

/// Arguments of `cluster upgrade`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Upgrade all nodes to a release
  cluster upgrade https://example.com/cluster/1.2.3

  # Upgrade all nodes to a new binary
  cluster upgrade ./cluster

  # Try the new version on one node first
  cluster upgrade --node worker1 ./cluster

  # Upgrade a cluster with two architectures
  cluster upgrade cluster-amd64.deb cluster-arm64.deb")]
pub(crate) struct Upgrade {
    /// URL of a release, or one new binary, .deb or .tar.gz per node architecture
    #[arg(value_name = "URL|FILE", required = true)]
    files: Vec<PathBuf>,
    /// Upgrade only this node, by hostname or ID; can be repeated
    #[arg(long = "node", value_name = "NODE")]
    nodes: Vec<String>,
}

impl Upgrade {
    /// Upgrades the selected nodes and prints a line for each.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let sources = BinarySources::open(&self.files).await?;
        let nodes = select_nodes(client, &self.nodes).await?;
        for view in &nodes {
            sources.find(&view.node.description.platform.arch).await?;
        }
        let builds = sources.loaded().await;
        let count = upgrade(client, nodes, &builds, &show).await?;
        print::raw_status(&format!("{}  {count} nodes are running the binary {}", Colors::stderr().success("ok"), builds.digests()));
        if let Some(release) = sources.release.filter(|release| release.version != OWN_VERSION && !cfg!(feature = "daemon")) {
            print::status(&format!("This client still has version {OWN_VERSION}. Replace it with: {}", install_command(&release)));
        }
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
