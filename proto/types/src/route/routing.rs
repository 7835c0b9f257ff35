//! What holds for all routes of a cluster: chains that have a name, and who stands before the hosts.

use std::collections::BTreeMap;
use std::net::IpAddr;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use super::{Chain, Middleware, Scheme};

/// A node with this label set to `off` answers for no route, and gets no key.
pub const ROUTER_LABEL: &str = "cluster.router";

/// See the module. A cluster has one at most, as a named object.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Routing {
    /// What `use=NAME` stands for. None of them uses another.
    pub chains: BTreeMap<String, Chain>,
    /// Names that labels have for ports 80 and 443, beside the usual ones.
    pub entry_points: BTreeMap<String, Scheme>,
    /// Balancers that are believed about who their client is.
    pub trusted: Vec<IpNet>,
    /// Whether these say it by the PROXY protocol, and not in headers.
    pub proxy_protocol: bool,
}

impl Routing {
    /// The name of its object.
    pub const NAME: &str = "routing";

    /// Whether an address is that of a balancer.
    #[must_use]
    pub fn trusts(&self, address: IpAddr) -> bool {
        self.trusted.iter().any(|trusted| trusted.contains(&address))
    }

    /// A chain with the named ones written out. A name that nothing has stays.
    pub fn expand<'a>(&'a self, chain: &'a Chain) -> impl Iterator<Item = &'a Middleware> {
        chain.0.iter().flat_map(|middleware| {
            let named = if let Middleware::Use(name) = middleware { self.chains.get(name) } else { None };
            named.map_or(std::slice::from_ref(middleware), |named| &named.0)
        })
    }
}
