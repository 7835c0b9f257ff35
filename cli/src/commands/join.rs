//! `cluster join`: joins this host to a cluster.

use clap::Args;
use cluster_api::pb;
use cluster_client::{Client, Exit, Failure};
use cluster_types::JoinToken;
use futures::StreamExt;

use crate::print;

/// Arguments of `cluster join`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Join with the token that `cluster join-token worker` printed on a manager
  cluster join --token TOKEN 10.0.0.1:4740

  # Choose the address on a host that has several
  cluster join --token TOKEN --advertise-addr 10.0.0.5 10.0.0.1:4740")]
pub(crate) struct Join {
    /// Join token, as printed by `cluster join-token`
    #[arg(long, env = "CLUSTER_JOIN_TOKEN", hide_env_values = true)]
    token: String,
    /// Address of a manager
    #[arg(value_name = "HOST:PORT")]
    address: String,
    /// Address at which other nodes reach this node [default: auto-detected]
    #[arg(long, value_name = "HOST[:PORT]", env = "CLUSTER_ADVERTISE_ADDR")]
    advertise_addr: Option<String>,
}

impl Join {
    /// Joins the cluster and prints one line per preflight check.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        // Validate the token before sending anything, because a truncated copy is the most common
        // mistake.
        self.token
            .parse::<JoinToken>()
            .map_err(|error| Failure::new("E0104", error.to_string()).exit(Exit::Denied).note("Nothing was changed."))?;
        let request =
            pb::JoinRequest { token: self.token, address: self.address, advertise_address: self.advertise_addr.unwrap_or_default() };
        let mut checks = client.local()?.join(request).await?.into_inner();
        while let Some(check) = checks.next().await {
            let check = check?;
            if !check.check.is_empty() {
                print::status(&format_check(&check));
            }
            if !check.node_id.is_empty() {
                print::status(&format!("ok  this host joined the cluster as a {}", role_name(check.role)));
                return print::data(&format!("{}\n", check.node_id));
            }
        }
        Err(Failure::new("E0503", "the daemon closed the join stream without a result")
            .exit(Exit::Unavailable)
            .fix("check the daemon's log: journalctl -u cluster"))
    }
}

/// Formats a check as a line such as `  ok    reach 10.0.0.1:4740        3 ms`.
fn format_check(check: &pb::JoinResponse) -> String {
    let word = if check.skipped { "skip" } else { "ok" };
    format!("  {word:<5} {:<28} {}", check.check, check.result).trim_end().to_owned()
}

/// Returns the name of a protobuf role value.
pub(crate) fn role_name(number: i32) -> &'static str {
    match pb::Role::try_from(number) {
        Ok(pb::Role::ManagerNode) => "manager",
        Ok(pb::Role::WorkerNode) => "worker",
        Err(_) => "node",
    }
}
