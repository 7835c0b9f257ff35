//! `cluster route define`, `rm` and `settings`: edit the cluster-wide routing settings.

use clap::Args;
use cluster_api::pb;
use cluster_client::spec::value;
use cluster_client::{Client, Failure, call_with_timeout, request_id};
use cluster_types::route::Chain;
use cluster_types::route::parse_addresses;

use crate::print;
use crate::render::table::table;

/// Arguments of `cluster route define`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Define an option set, then use it in a route
  cluster route define office allow=10.0.0.0/8,compress
  cluster service update --route-add https://admin.example.com,use=office admin")]
pub(crate) struct Define {
    /// Name of the option set. An existing set with this name is replaced for all routes that use
    /// it
    name: String,
    /// Comma-separated route options, such as allow=10.0.0.0/8,compress
    #[arg(value_name = "OPTIONS")]
    chain: Chain,
}

/// Arguments of `cluster route rm`.
#[derive(Debug, Args)]
pub(crate) struct Rm {
    /// Name of the option set
    name: String,
}

/// Arguments of `cluster route settings`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Show the current settings
  cluster route settings

  # Run behind load balancers that use the PROXY protocol
  cluster route settings --trusted-proxies 192.0.2.0/24 --proxy-protocol")]
pub(crate) struct Settings {
    /// Addresses and subnets of the load balancers that are trusted to report the client's address,
    /// or none
    #[arg(long = "trusted-proxies", value_name = "ADDRESSES", value_delimiter = ',')]
    trust: Option<Vec<String>>,
    /// Read the client's address from the PROXY protocol instead of HTTP headers
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    proxy_protocol: Option<bool>,
    /// Map a Traefik entry point to a scheme: NAME=http or NAME=https. NAME= removes the mapping
    #[arg(long, value_name = "NAME=SCHEME", value_parser = value::pair)]
    entry_point: Vec<(String, String)>,
}

impl Define {
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let (mut routing, version) = get_routing(client).await?;
        routing.chains.insert(self.name.clone(), self.chain.to_string());
        set_routing(client, routing, version).await?;
        print::data(&format!("{}\n", self.name))
    }
}

impl Rm {
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let (mut routing, version) = get_routing(client).await?;
        let unknown =
            || Failure::usage(format!("option set `{}` not found", self.name)).fix("list the option sets: cluster route settings");
        routing.chains.remove(&self.name).ok_or_else(unknown)?;
        set_routing(client, routing, version).await?;
        print::data(&format!("{}\n", self.name))
    }
}

impl Settings {
    /// Applies any changes and prints the resulting settings.
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let (before, version) = get_routing(client).await?;
        let mut routing = before.clone();
        if let Some(mut trusted) = self.trust {
            trusted.retain(|word| word != "none");
            routing.trusted = parse_addresses(&trusted).map_err(Failure::usage)?.iter().map(ToString::to_string).collect();
        }
        routing.proxy_protocol = self.proxy_protocol.unwrap_or(routing.proxy_protocol && !routing.trusted.is_empty());
        routing.entry_points.extend(self.entry_point);
        routing.entry_points.retain(|_, scheme| !scheme.is_empty());
        if routing != before {
            set_routing(client, routing.clone(), version).await?;
        }
        let trusted = if routing.trusted.is_empty() { "none".to_owned() } else { routing.trusted.join(",") };
        let mut rows =
            vec![vec!["trusted-proxies".to_owned(), trusted], vec!["proxy-protocol".to_owned(), routing.proxy_protocol.to_string()]];
        rows.extend(routing.entry_points.into_iter().map(|(name, scheme)| vec![format!("entry-point {name}"), scheme]));
        rows.extend(routing.chains.into_iter().map(|(name, chain)| vec![format!("use={name}"), chain]));
        rows.sort();
        print::data(&table(&["SETTING", "VALUE"], &rows))
    }
}

pub(super) async fn get_routing(client: &Client) -> Result<(pb::Routing, u64), Failure> {
    let got = client.read(client.control().get_routing(pb::GetRoutingRequest {})).await?;
    Ok((got.routing.unwrap_or_default(), got.version))
}

pub(super) async fn set_routing(client: &Client, routing: pb::Routing, expect: u64) -> Result<(), Failure> {
    call_with_timeout(client.control().set_routing(pb::SetRoutingRequest { request_id: request_id(), routing: Some(routing), expect }))
        .await
        .map(drop)
}
