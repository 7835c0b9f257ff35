//! `cluster node`: manages the nodes of the cluster.

mod add;
mod drain;
mod inspect;
pub(crate) mod ls;
mod ps;
mod remaining_volumes;
mod rm;
mod update;

use clap::Subcommand;
use cluster_client::{Client, Failure, NodeView};

/// Subcommands of `cluster node`.
#[derive(Debug, Subcommand)]
pub(crate) enum Node {
    /// Install cluster on remote hosts over ssh and join them as nodes
    Add(add::Add),
    /// List nodes
    #[command(visible_alias = "list")]
    Ls(ls::Ls),
    /// Show detailed information about nodes
    Inspect(inspect::Inspect),
    /// List the tasks on nodes
    Ps(ps::Ps),
    /// Update the availability, labels or role of a node
    Update(update::Update),
    /// Move all tasks off a node and wait until it is empty
    Drain(drain::DrainNode),
    /// Promote workers to managers
    Promote(update::Promote),
    /// Demote managers to workers
    Demote(update::Demote),
    /// Remove nodes from the cluster
    #[command(visible_alias = "remove")]
    Rm(rm::Rm),
}

impl Node {
    /// Runs the subcommand.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        match self {
            Self::Add(add) => add.run(client).await,
            Self::Ls(ls) => ls.run(client).await,
            Self::Inspect(inspect) => inspect.run(client).await,
            Self::Ps(ps) => ps.run(client).await,
            Self::Update(update) => update.run(client).await,
            Self::Drain(drain) => drain.run(client).await,
            Self::Promote(promote) => promote.run(client).await,
            Self::Demote(demote) => demote.run(client).await,
            Self::Rm(rm) => rm.run(client).await,
        }
    }
}

/// Looks up a node by hostname or ID. `self` refers to this host.
async fn resolve(client: &Client, reference: &str) -> Result<cluster_client::NodeView, Failure> {
    if reference != "self" {
        return client.one::<NodeView>(reference).await;
    }
    let own = client.local_node_id().await;
    if own.is_empty() {
        Err(Failure::usage("cannot determine this host's node; specify a node by hostname or ID"))
    } else {
        client.one::<NodeView>(&own).await
    }
}
