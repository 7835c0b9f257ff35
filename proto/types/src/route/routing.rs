//! Cluster-wide routing settings: named middleware chains, entry points, trusted load balancers and
//! maintenance pages.

use std::collections::BTreeMap;
use std::net::IpAddr;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use super::{Chain, Maintenance, Middleware, Scheme};

/// A node with this label set to `off` serves no routes and receives no private keys.
pub const ROUTER_LABEL: &str = "cluster.router";

/// The settings that apply to all routes. A cluster has at most one such named object.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RoutingConfig {
    /// The chains that `use=NAME` refers to. A named chain cannot reference another.
    pub chains: BTreeMap<String, Chain>,
    /// Additional entry point names that Traefik labels may use for ports 80 and 443.
    pub entry_points: BTreeMap<String, Scheme>,
    /// The load balancers that are trusted to report the client's address.
    pub trusted: Vec<IpNet>,
    /// Whether the trusted load balancers report the client's address with the PROXY protocol
    /// instead of HTTP headers.
    pub proxy_protocol: bool,
    /// The maintenance pages, each with another scope.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub maintenance: Vec<Maintenance>,
}

impl RoutingConfig {
    /// The name of the object.
    pub const NAME: &str = "routing";

    /// Returns whether `address` belongs to a trusted load balancer.
    #[must_use]
    pub fn trusts(&self, address: IpAddr) -> bool {
        self.trusted.iter().any(|trusted| trusted.contains(&address))
    }

    /// Returns the middleware of `chain` with named chains expanded. References to unknown chains
    /// are left in place.
    pub fn expand<'a>(&'a self, chain: &'a Chain) -> impl Iterator<Item = &'a Middleware> {
        chain.0.iter().flat_map(|middleware| {
            let named = if let Middleware::Use(name) = middleware { self.chains.get(name) } else { None };
            named.map_or(std::slice::from_ref(middleware), |named| &named.0)
        })
    }
}
