//! Finds the route or published port that serves a URL or host name.

use cluster_api::status::code;
use cluster_diagnosis::phrases::list;
use cluster_diagnosis::{Focus, published_ports};
use cluster_types::route::{ANY_HOST, Matcher, Rule, covers};
use cluster_types::{Protocol, Route, Scheme};

use crate::{Exit, Failure, ServiceView};

/// The number of characters of an address that an error repeats.
const MAX_QUOTED_CHARS: usize = 128;

/// The parts of `[SCHEME://]HOST[:PORT][/PATH]` that decide where a request goes.
struct Address {
    scheme: Option<Scheme>,
    host: String,
    port: Option<u16>,
    path: Option<String>,
}

impl Address {
    fn parse(text: &str) -> Option<Self> {
        let (scheme, rest) = match text.split_once("://") {
            Some((scheme, rest)) if scheme.eq_ignore_ascii_case("http") || scheme.eq_ignore_ascii_case("ws") => (Some(Scheme::Http), rest),
            Some((scheme, rest)) => (Some(Scheme::Https).filter(|_| ["https", "wss"].contains(&&*scheme.to_ascii_lowercase())), rest),
            None => (None, text),
        };
        let rest = rest.split(['?', '#']).next()?;
        let (authority, path) = rest.find('/').map_or((rest, None), |at| (&rest[..at], Some(rest[at..].to_owned())));
        let authority = authority.rsplit('@').next()?;
        let (host, port) = match authority.rsplit_once(':') {
            Some((host, port)) => (host, Some(port.parse().ok()?)),
            None => (authority, None),
        };
        let scheme = scheme.or_else(|| Scheme::ALL.into_iter().find(|scheme| Some(scheme.port()) == port));
        Some(Self { scheme, host: host.trim_end_matches('.').to_ascii_lowercase(), port, path })
    }

    fn path(&self) -> &str {
        self.path.as_deref().unwrap_or("/")
    }

    fn has_host_of(&self, route: &Route) -> bool {
        let rule = route.rule.as_ref().and_then(|rule| rule.parse::<Rule>().ok());
        let is_allowed = rule.as_ref().and_then(Rule::hosts).is_none_or(|hosts| hosts.iter().any(|host| covers(host, &self.host)));
        (route.host == ANY_HOST || covers(&route.host, &self.host)) && is_allowed
    }

    /// Returns whether a route matches, or `None` if that depends on more than the address.
    fn matches(&self, route: &Route) -> Option<bool> {
        let is_below =
            self.path().strip_prefix(route.path.trim_end_matches('/')).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'));
        // A request over HTTP is redirected to an HTTPS route, but not the other way round.
        let has_scheme = self.scheme != Some(Scheme::Https) || route.scheme == Scheme::Https;
        match &route.rule {
            _ if route.is_internal || !is_below || !has_scheme || !self.has_host_of(route) => Some(false),
            Some(rule) => self.satisfies(&rule.parse().ok()?),
            None => Some(true),
        }
    }

    fn satisfies(&self, rule: &Rule) -> Option<bool> {
        let combine = |rules: &[Rule], decisive: bool| {
            let results: Vec<Option<bool>> = rules.iter().map(|rule| self.satisfies(rule)).collect();
            if results.contains(&Some(decisive)) { Some(decisive) } else { (!results.contains(&None)).then_some(!decisive) }
        };
        match rule {
            Rule::All(rules) => combine(rules, false),
            Rule::Any(rules) => combine(rules, true),
            Rule::Not(rule) => self.satisfies(rule).map(|result| !result),
            Rule::Equals(Matcher::Host, host) => Some(covers(host, &self.host)),
            Rule::Equals(Matcher::Path, path) => Some(self.path() == path),
            Rule::PathPrefix(prefix) => Some(self.path().starts_with(prefix)),
            _ => None,
        }
    }

    /// Returns the key by which the best of several matching routes is the greatest. As in the
    /// router, a route without a priority has the length of its equivalent Traefik rule.
    fn rank(&self, route: &Route) -> impl Ord + use<> {
        let path = if route.path == "/" { 0 } else { " && PathPrefix(``)".len() + route.path.len() };
        let length = "Host(``)".len() + route.host.len() + path + route.rule.as_ref().map_or(0, |rule| " && ".len() + rule.len());
        let is_certain = self.matches(route) == Some(true);
        let has_scheme = route.scheme == self.scheme.unwrap_or(Scheme::Https);
        (
            is_certain,
            route.host == self.host,
            route.host != ANY_HOST,
            has_scheme,
            route.priority.map_or(length, |priority| priority as usize),
        )
    }
}

/// Returns the service that receives the requests for an address, and its route or published port.
pub(super) fn find<'a>(services: &'a [ServiceView], text: &str) -> Result<(&'a ServiceView, Focus), Failure> {
    let quoted: String = text.rsplit('@').next().unwrap_or_default().chars().take(MAX_QUOTED_CHARS).collect();
    let not_found = |what: String| Failure::new(code::NOT_FOUND, what).exit(Exit::NotFound);
    let no_route = || not_found(format!("no route matches `{quoted}`"));
    let address = Address::parse(text).ok_or_else(|| no_route().fix("write the address as [https://]HOST[:PORT][/PATH]"))?;
    let port = address.port.or(address.scheme.map(Scheme::port));
    let mut published = services.iter().flat_map(|service| published_ports(&service.service).map(move |port| (service, *port)));
    if let Some((service, port)) = published.find(|(_, other)| Some(other.published) == port && other.protocol == Protocol::Tcp) {
        return Ok((service, Focus::Port(port)));
    }
    if let Some(port) = port.filter(|port| !Scheme::ALL.map(Scheme::port).contains(port)) {
        return Err(not_found(format!("no service publishes port {port}")).fix("list the services and their ports: cluster service ls"));
    }
    let mut routes: Vec<(&ServiceView, &Route)> =
        services.iter().flat_map(|service| service.spec().routes.iter().map(move |route| (service, route))).collect();
    routes.retain(|(_, route)| address.has_host_of(route));
    // Of two equal routes, the router uses the one whose service has the first name.
    routes.sort_by(|(one, _), (other, _)| other.name().cmp(one.name()));
    let best = routes.iter().filter(|(_, route)| address.matches(route) != Some(false)).max_by_key(|(_, route)| address.rank(route));
    let is_bare_host = address.scheme.is_none() && address.path.is_none();
    match best.or(routes.last().filter(|_| is_bare_host)) {
        Some((service, route)) => Ok((service, Focus::Route(Box::new((*route).clone())))),
        None if routes.is_empty() => Err(no_route().fix("list the routes: cluster route ls")),
        None => {
            let others = list(routes.iter().rev().map(|(_, route)| route.name()));
            Err(no_route().cause(format!("the routes for that host are {others}")).fix("list the routes: cluster route ls"))
        }
    }
}

#[cfg(test)]
mod tests {
    use cluster_types::{Author, PublishMode, PublishedPort, Service, ServiceId, ServiceSpec};

    use super::*;

    fn service(name: &str, routes: Vec<Route>) -> ServiceView {
        let spec = ServiceSpec { name: name.to_owned(), routes, ..ServiceSpec::default() };
        cluster_api::pb::Service::from(&Service::new(ServiceId::from_bits(1), spec, Author::default())).try_into().unwrap()
    }

    #[test]
    fn an_address_is_matched_like_a_request() {
        let health = Route { rule: Some("Path(`/health`)".to_owned()), ..Route::new(Scheme::Https, "shop.test") };
        let mut services = vec![service("legacy", Vec::new()), service("health", vec![health])];
        let others = [
            ("web", "https://shop.test"),
            ("admin", "https://shop.test/admin"),
            ("tenants", "https://*.shop.test"),
            ("docs", "http://docs.test/v1"),
        ];
        services.extend(others.map(|(name, route)| service(name, vec![route.parse().unwrap()])));
        let port = PublishedPort { target: 80, published: 8080, protocol: Protocol::Tcp, mode: PublishMode::Ingress, address: None };
        services[0].service.endpoint.ports.push(port);
        for (text, expected) in [
            ("Shop.Test.", "web"),
            ("http://shop.test/administrator", "web"),
            ("https://ann:secret@shop.test:443/admin/users?page=2", "admin"),
            ("shop.test/health", "health"),
            ("a.shop.test", "tenants"),
            ("docs.test", "docs"),
            ("http://192.0.2.1:8080/", "legacy"),
            ("docs.test/v2", "no route matches `docs.test/v2`"),
            ("https://docs.test/v1", "no route matches `https://docs.test/v1`"),
            ("a.b.shop.test", "no route matches `a.b.shop.test`"),
            ("shop.test:81", "no service publishes port 81"),
            ("shop.test:x", "no route matches `shop.test:x`"),
        ] {
            let found = find(&services, text).map_or_else(|failure| failure.what, |(service, _)| service.name().to_owned());
            assert_eq!(found, expected, "{text}");
        }
    }
}
