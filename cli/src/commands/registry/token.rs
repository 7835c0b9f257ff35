//! `cluster registry token`: creates an access token to use as the password for `docker login`.

use std::time::Duration;

use clap::Args;
use cluster_api::pb;
use cluster_client::{Client, Failure, call_with_timeout, request_id};

use crate::print;

/// Arguments of `cluster registry token`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Log Docker in to the built-in registry
  cluster registry token | docker login -u me --password-stdin 10.0.0.1:4750")]
pub(crate) struct Token {
    /// Name of the token, recorded with the changes that it makes [default: registry-TIMESTAMP]
    name: Option<String>,
    /// Create a read-only token that cannot push. By default, the token can push images and change
    /// services
    #[arg(long)]
    read_only: bool,
    /// Lifetime of the token, such as 12h or 90d [default: until removed with `cluster token rm`]
    #[arg(long, value_name = "DURATION", value_parser = humantime::parse_duration)]
    ttl: Option<Duration>,
}

impl Token {
    /// Creates the token. Only the token is written to stdout, so it can be piped to
    /// `docker login --password-stdin`.
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let life_ms = self.ttl.map(|ttl| u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX));
        let access = if self.read_only { pb::Access::Read } else { pb::Access::Deploy }.into();
        let name = self.name.unwrap_or_else(|| format!("registry-{}", jiff::Timestamp::now().as_second()));
        let request = pb::CreateTokenRequest { name, access, life_ms, request_id: request_id(), limits: None };
        let made = call_with_timeout(client.control().create_token(request)).await?;
        print::status("This password is shown only once. Use it with any username: docker login -u me --password-stdin HOST:4750");
        print::data(&format!("{}\n", made.text))
    }
}
