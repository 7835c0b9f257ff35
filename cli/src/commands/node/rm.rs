//! `cluster node rm`: removes nodes from the cluster.

use clap::Args;
use cluster_api::pb;
use cluster_client::{Client, Failure, NodeView, call_with_timeout, request_id};

use crate::commands::batch::remove_each;

/// Arguments of `cluster node rm`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Remove a node that is down
  cluster node rm worker1

  # Remove a manager that will not come back
  cluster node rm --force manager3")]
pub(crate) struct Rm {
    /// Node hostnames or IDs
    #[arg(required = true, value_name = "NODE")]
    nodes: Vec<String>,
    /// Remove a node at once, even if it is still up, is a manager or has the only copy of backups
    #[arg(short, long)]
    force: bool,
}

impl Rm {
    /// Removes each object in turn, continuing after failures.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let remove = async |reference: String| {
            let node = client.one::<NodeView>(&reference).await.ok();
            let request = pb::RemoveNodeRequest { reference, force: self.force, request_id: request_id() };
            call_with_timeout(client.control().remove_node(request)).await?;
            if let Some(view) = node {
                let advice = "they come back if that host joins again, and otherwise `cluster status` says what to do. \
                    If the host is still running, its containers may keep writing to them";
                super::remaining_volumes::warn(client, view.node.id, view.name(), advice).await;
            }
            Ok(())
        };
        remove_each::<NodeView>(client, self.nodes, remove).await
    }
}
