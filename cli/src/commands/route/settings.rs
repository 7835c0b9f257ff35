//! `cluster route define`, `forget` and `settings`.

use clap::Args;
use cluster_api::pb;
use cluster_client::spec::value;
use cluster_client::{Client, Failure, answer, request_id};
use cluster_types::route::Chain;
use cluster_types::route::addresses;

use crate::print;
use crate::render::table::table;

/// Flags of `route define`.
#[derive(Debug, Args)]
pub(crate) struct Define {
    /// The name; what has it already is replaced, for all routes at once
    name: String,
    /// As routes have them, such as allow=10.0.0.0/8,compress
    #[arg(value_name = "OPTIONS")]
    chain: Chain,
}

/// Flags of `route forget`.
#[derive(Debug, Args)]
pub(crate) struct Forget {
    /// The name
    name: String,
}

/// Flags of `route settings`.
#[derive(Debug, Args)]
pub(crate) struct Settings {
    /// Balancers before the hosts, which are believed about who their client is: addresses and subnets, or none
    #[arg(long, value_name = "ADDRESSES", value_delimiter = ',')]
    trust: Option<Vec<String>>,
    /// Whether they say that by the PROXY protocol, and not in headers
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    proxy_protocol: Option<bool>,
    /// What an entry point in labels means: NAME=http or NAME=https; NAME= forgets it
    #[arg(long, value_name = "NAME=SCHEME", value_parser = value::pair)]
    entry_point: Vec<(String, String)>,
}

impl Define {
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let (mut routing, version) = get(client).await?;
        routing.chains.insert(self.name.clone(), self.chain.to_string());
        set(client, routing, version).await?;
        print::data(&format!("{}\n", self.name))
    }
}

impl Forget {
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let (mut routing, version) = get(client).await?;
        let unknown = || Failure::usage(format!("nothing has the name `{}`", self.name)).fix("see all: cluster route settings");
        routing.chains.remove(&self.name).ok_or_else(unknown)?;
        set(client, routing, version).await?;
        print::data(&format!("{}\n", self.name))
    }
}

impl Settings {
    /// Prints them as they are afterwards.
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let (before, version) = get(client).await?;
        let mut routing = before.clone();
        if let Some(mut trusted) = self.trust {
            trusted.retain(|word| word != "none");
            routing.trusted = addresses(&trusted).map_err(Failure::usage)?.iter().map(ToString::to_string).collect();
        }
        routing.proxy_protocol = self.proxy_protocol.unwrap_or(routing.proxy_protocol && !routing.trusted.is_empty());
        routing.entry_points.extend(self.entry_point);
        routing.entry_points.retain(|_, scheme| !scheme.is_empty());
        if routing != before {
            set(client, routing.clone(), version).await?;
        }
        let trusted = if routing.trusted.is_empty() { "none".to_owned() } else { routing.trusted.join(",") };
        let mut rows = vec![vec!["trust".to_owned(), trusted], vec!["proxy-protocol".to_owned(), routing.proxy_protocol.to_string()]];
        rows.extend(routing.entry_points.into_iter().map(|(name, scheme)| vec![format!("entry-point {name}"), scheme]));
        rows.extend(routing.chains.into_iter().map(|(name, chain)| vec![format!("use={name}"), chain]));
        rows.sort();
        print::data(&table(&["SETTING", "VALUE"], &rows))
    }
}

async fn get(client: &Client) -> Result<(pb::Routing, u64), Failure> {
    let got = client.read(client.control().get_routing(pb::GetRoutingRequest {})).await?;
    Ok((got.routing.unwrap_or_default(), got.version))
}

async fn set(client: &Client, routing: pb::Routing, expect: u64) -> Result<(), Failure> {
    answer(client.control().set_routing(pb::SetRoutingRequest { request_id: request_id(), routing: Some(routing), expect })).await.map(drop)
}
