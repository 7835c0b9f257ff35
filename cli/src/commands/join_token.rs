//! `cluster join-token`: prints or rotates a join token.

use clap::{Args, ValueEnum};
use cluster_api::pb;
use cluster_client::{Client, Failure, call_with_timeout, request_id};

use crate::print;

/// Arguments of `cluster join-token`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Print the command that joins a worker
  cluster join-token worker

  # Replace a leaked manager token
  cluster join-token --rotate manager")]
pub(crate) struct JoinToken {
    /// Role of the nodes that join with the token
    #[arg(value_enum)]
    role: Role,
    /// Generate a new token and invalidate the old one
    #[arg(long)]
    rotate: bool,
    /// Print only the token
    #[arg(short, long)]
    quiet: bool,
}

/// The role that a join token grants.
#[derive(Debug, Clone, Copy, ValueEnum)]
enum Role {
    /// Runs containers
    Worker,
    /// Runs containers and manages the cluster state
    Manager,
}

impl JoinToken {
    /// Prints the complete join command, or only the token with `--quiet`.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let (role, noun) = match self.role {
            Role::Worker => (pb::Role::WorkerNode, "worker"),
            Role::Manager => (pb::Role::ManagerNode, "manager"),
        };
        let request = pb::GetJoinTokenRequest { role: role.into(), rotate: self.rotate, request_id: request_id() };
        let found = call_with_timeout(client.control().get_join_token(request)).await?;
        if self.quiet {
            return print::data(&format!("{}\n", found.token));
        }
        if self.rotate {
            print::status(&format!("The {noun} join token was rotated. The old token is no longer valid."));
        }
        let address = found.addresses.first().map_or("HOST:4740", String::as_str);
        print::status(&format!("To add a {noun}, start the daemon on the new host and run:"));
        print::data(&format!("cluster join --token {} {address}\n", found.token))
    }
}
