//! `cluster join-token`: prints, creates or rotates a join token.

use std::time::Duration;

use clap::{Args, ValueEnum};
use cluster_api::pb;
use cluster_client::{Client, Failure, call_with_timeout, request_id, rfc3339};
use cluster_types::Timestamp;

use crate::print;

/// Arguments of `cluster join-token`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Print the command that joins a worker
  cluster join-token worker

  # Create a token that admits two workers within an hour
  cluster join-token --ttl 1h --uses 2 worker

  # Replace a leaked manager token
  cluster join-token --rotate manager")]
pub(crate) struct JoinToken {
    /// Role of the nodes that join with the token
    #[arg(value_enum)]
    role: Role,
    /// Replace the role's permanent token, and revoke all its other tokens
    #[arg(long)]
    rotate: bool,
    /// Create an additional token that expires after this time, such as 1h
    #[arg(long, value_name = "DURATION", value_parser = humantime::parse_duration)]
    ttl: Option<Duration>,
    /// Create an additional token that admits this many nodes
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..))]
    uses: Option<u32>,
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
        let has_limits = self.ttl.is_some() || self.uses.is_some();
        let ttl_ms = self.ttl.map(|ttl| u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX));
        let request = pb::GetJoinTokenRequest { role: role.into(), rotate: self.rotate, request_id: request_id(), ttl_ms, uses: self.uses };
        let found = call_with_timeout(client.control().get_join_token(request)).await?;
        // This request is allowed during an upgrade, so the managers may not know the limits.
        if has_limits && found.expires_ms.is_none() && found.uses.is_none() {
            return Err(cluster_api::versions::upgrade_unfinished("the managers run").into());
        }
        if self.quiet {
            return print::data(&format!("{}\n", found.token));
        }
        if self.rotate {
            print::status(&format!("The {noun} join token was rotated. The old token is no longer valid."));
        }
        if has_limits {
            let uses = found.uses.map_or(format!("{noun}s"), |uses| format!("{uses} {noun}{}", if uses == 1 { "" } else { "s" }));
            let until = found.expires_ms.map(|at| format!(" until {}", rfc3339(Timestamp(at)))).unwrap_or_default();
            print::status(&format!("This token admits {uses}{until}."));
        }
        let address = found.addresses.first().map_or("HOST:4740", String::as_str);
        print::status(&format!("To add a {noun}, start the daemon on the new host and run:"));
        print::data(&format!("cluster join --token {} {address}\n", found.token))
    }
}
