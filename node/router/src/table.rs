//! The routing table, which matches requests to routes. It is rebuilt for each view and reuses the
//! unchanged parts of the previous table.
//!
//! An exact host takes precedence over a wildcard, a wildcard over `*`, and then the longer path
//! wins. An explicit priority can override this order. When priorities are compared, a route
//! without an explicit priority uses the length of its equivalent Traefik rule.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use cluster_types::route::{ANY_HOST, Matcher, Rule, ServiceUrl, covers};
use cluster_types::{NodeId, Route, RoutingConfig, RoutingView, Scheme, ServiceId, ViewItem, ViewItems, ViewKey};
use regex::Regex;

use crate::head::RequestHead;
use crate::maintenance::MaintenancePage;
use crate::middleware::CompiledMiddleware;
use crate::replica::Replica;
use crate::service::UpstreamService;

/// The routes and services of one view.
#[derive(Default)]
pub(crate) struct RoutingTable {
    pub(crate) node: Option<NodeId>,
    pub(crate) all: RoutingView,
    pub(crate) services: BTreeMap<ServiceId, Arc<UpstreamService>>,
    /// The routes by host, highest rank first. Wildcard hosts are stored without the leading `*`,
    /// so the key of the catch-all host `*` is the empty string.
    hosts: HashMap<String, Vec<RouteEntry>>,
    /// The pages of `all`, in the same order.
    pages: Vec<Arc<MaintenancePage>>,
    /// The services by name and alias.
    named: HashMap<String, Vec<Arc<UpstreamService>>>,
}

/// A route with its service.
#[derive(Clone)]
pub(crate) struct RouteEntry {
    pub(crate) service: Arc<UpstreamService>,
    pub(crate) way: Arc<CompiledRoute>,
    pub(crate) page: Option<Arc<MaintenancePage>>,
}

/// A route with its rule and middleware compiled.
pub(crate) struct CompiledRoute {
    pub(crate) route: Route,
    pub(crate) name: Arc<str>,
    pub(crate) steps: Vec<CompiledMiddleware>,
    /// Whether the route matches only some paths.
    pub(crate) tests_path: bool,
    rule: Option<Rule<Regex>>,
    rank: u32,
}

impl RoutingTable {
    /// Builds the table of a view. A draining replica in `leaving` that returns to the view keeps
    /// its state.
    pub(crate) fn of(view: &ViewItems, old: &Self, leaving: &[Arc<Replica>]) -> Self {
        let mut table = Self::default();
        if let Some(ViewItem::Routing(all)) = view.get(&ViewKey::Routing).map(|item| &**item) {
            table.all = all.clone();
        }
        table.pages = table.all.routing.maintenance.iter().map(|page| Arc::new(MaintenancePage::of(page))).collect();
        let are_chains_same = table.all.routing.chains == old.all.routing.chains;
        for item in view.values() {
            match &**item {
                ViewItem::Own(own) => table.node = Some(own.node),
                ViewItem::Service(seen) => table.add(match old.services.get(&seen.id) {
                    Some(old) if are_chains_same && old.view == *seen => Arc::clone(old),
                    old => {
                        let routes = seen.routes.as_ref().map_or(&[][..], |routes| &routes.list);
                        let same = old.filter(|old| are_chains_same && old.routes.list == routes).map(|old| old.ways.clone());
                        let ways = same
                            .unwrap_or_else(|| routes.iter().map(|route| Arc::new(CompiledRoute::of(route, &table.all.routing))).collect());
                        Arc::new(UpstreamService::new(seen, ways, old.map(|old| &**old), leaving))
                    }
                }),
                ViewItem::Peer(_) | ViewItem::Network(_) | ViewItem::Routing(_) => {}
            }
        }
        // If two services have the same route, sorting by name makes every host choose the same
        // one.
        table.hosts.values_mut().for_each(|entries| entries.sort_by_cached_key(|it| (Reverse(it.way.rank), it.service.view.name.clone())));
        table.services.values().for_each(|service| service.book.resize_log(table.services.len()));
        table
    }

    fn add(&mut self, service: Arc<UpstreamService>) {
        for way in &service.ways {
            let (routing, mut pages) = (&self.all.routing, self.all.routing.maintenance.iter().zip(&self.pages));
            let page = routing.maintenance_of(&way.route).and_then(|own| pages.find(|(page, _)| page.scope == own.scope));
            let entry = RouteEntry { service: Arc::clone(&service), way: Arc::clone(way), page: page.map(|(_, page)| Arc::clone(page)) };
            self.hosts.entry(way.route.host.trim_start_matches(ANY_HOST).to_owned()).or_default().push(entry);
        }
        for name in service.view.networks.iter().take(1).flat_map(|network| &network.aliases).chain([&service.view.name]) {
            self.named.entry(name.clone()).or_default().push(Arc::clone(&service));
        }
        self.services.insert(service.view.id, service);
    }

    /// Finds the route for an external request.
    pub(crate) fn find(&self, scheme: Scheme, head: &RequestHead) -> Option<&RouteEntry> {
        let takes = |way: &CompiledRoute| !way.route.is_internal && way.rule.as_ref().is_none_or(|rule| matches_rule(rule, head));
        self.best(scheme, &head.host, head.parts.uri.path(), takes)
    }

    /// Returns the routes that external requests with the scheme and host of `head` may match.
    pub(crate) fn routes_of_host<'a>(&'a self, head: &'a RequestHead) -> impl Iterator<Item = &'a RouteEntry> {
        let entries = host_keys(&head.host).filter_map(|key| self.hosts.get(key)).flatten();
        entries.filter(|entry| entry.way.route.scheme == head.scheme && !entry.way.route.is_internal)
    }

    /// Resolves the target of a middleware in one of the routes of the service `requester`. Two stacks
    /// may use the same alias, so an alias resolves only if it is in the same network as `requester` or
    /// is unique.
    pub(crate) fn target(&self, requester: &UpstreamService, target: &ServiceUrl) -> Option<RouteEntry> {
        let named = self.named.get(&target.host).map_or(&[][..], Vec::as_slice);
        let network = |service: &UpstreamService| service.view.networks.first().map(|first| first.network);
        let near = named.iter().find(|service| network(service) == network(requester));
        match near.or_else(|| named.iter().find(|service| named.len() == 1 || service.view.name == target.host)) {
            Some(service) => {
                let way = service.ways.iter().min_by_key(|way| Some(way.route.port) != target.port)?;
                Some(RouteEntry { service: Arc::clone(service), way: Arc::clone(way), page: None })
            }
            // Only an exact host matches, so that a wildcard route's service never receives
            // authentication requests while the intended service is missing.
            None => self.best(target.scheme, &target.host, target.path.split('?').next()?, |way| way.route.host == target.host).cloned(),
        }
    }

    fn best(&self, scheme: Scheme, host: &str, path: &str, takes: impl Fn(&CompiledRoute) -> bool) -> Option<&RouteEntry> {
        let fits = |it: &&RouteEntry| it.way.route.scheme == scheme && has_path_prefix(&it.way.route.path, path) && takes(&it.way);
        let found = host_keys(host).filter_map(|key| self.hosts.get(key)?.iter().find(fits));
        found.reduce(|best, next| if next.way.route.priority.is_some() && next.way.rank > best.way.rank { next } else { best })
    }
}

impl CompiledRoute {
    /// Compiles a route. The managers have validated the route, so compilation should not fail. If
    /// it does, the route still matches requests but rejects them all.
    fn of(route: &Route, routing: &RoutingConfig) -> Self {
        let rule = route.rule.as_ref().map(|rule| rule.parse::<Rule>().ok());
        let tests_path = route.path != "/" || rule.iter().flatten().any(Rule::tests_path);
        let rule = rule.map(|rule| rule?.compile(&Regex::new).ok());
        let steps: Option<Vec<CompiledMiddleware>> = routing.expand(&route.chain).map(CompiledMiddleware::compile).collect();
        let steps = steps.filter(|_| !matches!(rule, Some(None))).unwrap_or_else(|| vec![CompiledMiddleware::Unresolved]);
        Self { route: route.clone(), name: route.name().into(), steps, tests_path, rule: rule.flatten(), rank: route.rank() }
    }
}

/// Returns the keys under which the routes for `host` are stored, the most specific first.
fn host_keys(host: &str) -> impl Iterator<Item = &str> {
    [Some(host), host.find('.').map(|dot| &host[dot..]), Some("")].into_iter().flatten()
}

/// Returns whether `above` is a prefix of `path` in whole segments.
fn has_path_prefix(above: &str, path: &str) -> bool {
    path.strip_prefix(above.trim_end_matches('/')).is_some_and(|rest| rest.is_empty() || rest.starts_with(['/', ';']))
}

fn matches_rule(rule: &Rule<Regex>, head: &RequestHead) -> bool {
    match rule {
        Rule::All(rules) => rules.iter().all(|rule| matches_rule(rule, head)),
        Rule::Any(rules) => rules.iter().any(|rule| matches_rule(rule, head)),
        Rule::Not(rule) => !matches_rule(rule, head),
        Rule::Equals(Matcher::Host, name) => covers(name, &head.host),
        Rule::Equals(part, text) => matches_part(head, part, |value| value == text),
        Rule::Regex(part, pattern) => matches_part(head, part, |value| pattern.is_match(value)),
        Rule::PathPrefix(front) => head.parts.uri.path().starts_with(front),
        Rule::ClientIp(addresses) => addresses.iter().any(|range| range.contains(&head.client)),
    }
}

fn matches_part(RequestHead { parts, host, .. }: &RequestHead, part: &Matcher, fits: impl Fn(&str) -> bool) -> bool {
    match part {
        Matcher::Host => fits(host),
        Matcher::Path => fits(parts.uri.path()),
        Matcher::Method => fits(parts.method.as_str()),
        Matcher::Header(name) => parts.headers.get_all(name).iter().any(|value| value.to_str().is_ok_and(&fits)),
        Matcher::Query(name) => {
            form_urlencoded::parse(parts.uri.query().unwrap_or_default().as_bytes()).any(|(key, it)| key == *name && fits(&it))
        }
    }
}
