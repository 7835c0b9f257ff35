//! Maintenance pages. They are part of the cluster's route settings, so a deploy does not change them.

use std::fmt;
use std::str::FromStr;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use super::{Route, RoutingConfig};

/// The maximum size of one page.
pub const MAX_PAGE_BYTES: usize = 64 << 10;

/// The page that stands in for the service of some routes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Maintenance {
    /// The routes.
    pub scope: MaintenanceScope,
    /// The page as HTML, or empty for the built-in page.
    pub page: String,
    /// Whether the page is shown even though a replica would answer.
    pub is_on: bool,
    /// The clients that still reach the service while the page is on.
    pub allowed: Vec<IpNet>,
}

/// The routes of one host name whose paths are at or below a path, with either scheme.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MaintenanceScope {
    /// The host name as the routes have it.
    pub host: String,
    /// The path without a trailing slash, which is empty for the whole host.
    pub path: String,
}

impl MaintenanceScope {
    /// Returns whether the scope includes a route.
    #[must_use]
    pub fn includes(&self, route: &Route) -> bool {
        let is_below = route.path.strip_prefix(&self.path).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'));
        route.host == self.host && is_below && !route.is_internal
    }
}

impl FromStr for MaintenanceScope {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text.contains(',') {
            return Err("name the route without its options, as in shop.example.com/api".to_owned());
        }
        let Route { host, path, .. } = if text.contains("://") { text.parse()? } else { format!("http://{text}").parse()? };
        Ok(Self { host, path: path.trim_end_matches('/').to_owned() })
    }
}

impl fmt::Display for MaintenanceScope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.host, self.path)
    }
}

impl RoutingConfig {
    /// Returns the page of a route: one that is on, if there is any, and among several the one with
    /// the longest path.
    #[must_use]
    pub fn maintenance_of(&self, route: &Route) -> Option<&Maintenance> {
        self.maintenance.iter().filter(|page| page.scope.includes(route)).max_by_key(|page| (page.is_on, page.scope.path.len()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_that_is_on_takes_precedence_over_a_longer_path() {
        let page = |scope: &str, is_on| Maintenance { scope: scope.parse().unwrap(), page: String::new(), is_on, allowed: Vec::new() };
        let maintenance = vec![page("https://A.x/", false), page("a.x/api", true), page("a.x/api/v2", false), page("a.x/shop", false)];
        let routing = RoutingConfig { maintenance, ..RoutingConfig::default() };
        for (route, scope) in [
            ("http://a.x", Some("a.x")),
            ("https://a.x/apis", Some("a.x")),
            ("http://a.x/api/v2", Some("a.x/api")),
            ("http://a.x/shop/cart", Some("a.x/shop")),
            ("http://a.x,internal", None),
            ("http://b.a.x", None),
        ] {
            assert_eq!(routing.maintenance_of(&route.parse().unwrap()).map(|page| page.scope.to_string()).as_deref(), scope, "{route}");
        }
    }
}
