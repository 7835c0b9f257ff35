//! `cluster token create`: creates an access token.

use std::time::Duration;

use clap::Args;
use cluster_api::pb;
use cluster_client::{Client, Failure, call_with_timeout, request_id};
use cluster_types::AccessLevel;

use crate::print;

/// Arguments of `cluster token create`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Create a token for a CI pipeline that expires after 90 days
  cluster token create --role deploy --ttl 90d ci > ci.token

  # Create a token that reaches only staging and the previews of pull requests
  cluster token create --role deploy --stack staging --stack 'pr-*' --domain '*.test.example.com' ci

  # Create a read-only token
  cluster token create --role read dashboard")]
pub(crate) struct Create {
    /// Name of the token, recorded with the changes that it makes; may contain a-z, 0-9, - and _
    name: String,
    /// Role of the token: read (read-only), deploy (manage services, networks and their containers)
    /// or operator (full access)
    #[arg(long)]
    role: AccessLevel,
    /// Lifetime of the token, such as 12h or 90d [default: until removed]
    #[arg(long, value_name = "DURATION", value_parser = humantime::parse_duration)]
    ttl: Option<Duration>,
    /// Limit the token to this stack, or to those that match a pattern such as 'pr-*' [default: the whole cluster]
    #[arg(long, value_name = "NAME")]
    stack: Vec<String>,
    /// Limit the host names that it may route to this one, or to those below '*.DOMAIN' [default: any that no
    /// other stack routes]
    #[arg(long, value_name = "HOST", requires = "stack")]
    domain: Vec<String>,
    /// Also let it run this imported or pushed image, and build on it, although another stack runs it
    #[arg(long, value_name = "NAME", requires = "stack")]
    image: Vec<String>,
    /// Let it deploy its stacks only as previews, which expire and have their own host names
    #[arg(long, requires = "stack")]
    previews_only: bool,
}

impl Create {
    /// Creates the token. Only the token is written to stdout, so that scripts can capture it.
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let life_ms = self.ttl.map(|ttl| u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX));
        let (name, access) = (self.name, pb::Access::from(self.role).into());
        let limits = pb::TokenLimits { stacks: self.stack, domains: self.domain, images: self.image, previews_only: self.previews_only };
        let limits = Some(limits).filter(|limits| !limits.stacks.is_empty());
        let request = pb::CreateTokenRequest { name, access, life_ms, request_id: request_id(), limits };
        let made = call_with_timeout(client.control().create_token(request)).await?;
        print::status(
            "This token is shown only once. To use it, run this on the client: \
             cluster context create NAME --host MANAGER --token-file -",
        );
        print::data(&format!("{}\n", made.text))
    }
}
