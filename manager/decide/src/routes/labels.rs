//! Converts Traefik v2 and v3 labels (`traefik.*`) to routes when a service is created or its
//! labels change. Called by the control API.
//!
//! Each label either becomes part of a route or is reported. A label that cannot be applied is an
//! error if ignoring it would leave the site less protected, and a note otherwise. If a service in
//! the cluster publishes port 80 or 443, the labels are left for that proxy.

mod label_set;
mod middleware;
mod traefik_v1;

use std::cmp::Reverse;
use std::collections::BTreeSet;

use cluster_state::View;
use cluster_types::route::{ANY_HOST, AppProtocol, DEFAULT_TARGET_PORT, EXPOSED_LABEL, Middleware, Rule, STICKY_COOKIE};
use cluster_types::{Route, RoutingConfig, Scheme, ServiceSpec, stack_of};

use self::label_set::LabelSet;
use crate::validate::Problem;

/// The conventional entry point names.
const ENTRY_POINTS: [(&str, Scheme); 4] =
    [("web", Scheme::Http), ("http", Scheme::Http), ("websecure", Scheme::Https), ("https", Scheme::Https)];
/// Traefik's no-op service, used by routers that only redirect or block.
const NOOP_SERVICE: &str = "noop@internal";
/// Router options that are safe to ignore. Any other unknown option may be a mistyped access
/// control.
const IGNORED_ROUTER_OPTIONS: [&str; 2] = [".observability.", ".rulesyntax"];

/// The result of converting one service's labels.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LabelRoutes {
    /// The routes.
    pub routes: Vec<Route>,
    /// Notes for the user.
    pub notes: Vec<String>,
    /// Errors for labels that cannot be applied.
    pub problems: Vec<Problem>,
}

/// Replaces a spec's label-derived routes with the routes that its current labels define, and
/// returns notes and errors. During a stack deploy, `stack` holds the specs that are deployed with
/// it.
pub fn apply(view: &View, spec: &mut ServiceSpec, stack: Option<&[ServiceSpec]>) -> (Vec<String>, Vec<Problem>) {
    let label_set = LabelSet::of(spec);
    let old = view.service_by_name(&spec.name).filter(|_| stack.is_none());
    if old.map_or(label_set.is_empty(), |old| LabelSet::of(&old.spec) == label_set) {
        return Default::default();
    }
    spec.routes.retain(|route| route.label.is_none());
    let is_sibling = |other: &ServiceSpec| stack_of(&other.labels).is_some_and(|name| Some(name) == stack_of(&spec.labels));
    let others = view.services().map(|service| &*service.spec).filter(|other| other.name != spec.name);
    let (siblings, strangers): (Vec<_>, Vec<_>) = others.partition(|other| is_sibling(other));
    let siblings = stack.map_or(siblings, |stack| stack.iter().collect());
    if let Some(proxy) = siblings.iter().chain(&strangers).chain([&&*spec]).find(|other| super::conflicting_port(other).is_some()) {
        let note = format!(
            "the traefik labels of {} were not converted to routes, because service {} publishes port 80 or 443",
            spec.name, proxy.name
        );
        return (vec![note], Vec::new());
    }
    let LabelRoutes { routes, notes, problems } = read(spec, &siblings, super::routing(view));
    spec.routes.extend(routes);
    (notes.iter().map(|note| format!("{}: {note}", spec.name)).collect(), problems)
}

/// Converts a spec's labels. Middlewares may be defined by the labels of `siblings`.
#[must_use]
pub fn read(spec: &ServiceSpec, siblings: &[&ServiceSpec], routing: &RoutingConfig) -> LabelRoutes {
    let label_set = LabelSet::of(spec);
    if let Some(word) = label_set.get("enable").filter(|word| !["true", "t", "1"].contains(&word.to_lowercase().as_str())) {
        return LabelRoutes {
            notes: vec![format!("traefik.enable={word}: no routes are created from its labels")],
            ..LabelRoutes::default()
        };
    }
    if let Some(problem) = traefik_v1::check(&label_set, &spec.name) {
        return LabelRoutes { problems: vec![problem], ..LabelRoutes::default() };
    }
    let siblings: Vec<LabelSet> = siblings.iter().map(|sibling| LabelSet::of(sibling)).collect();
    let mut reader =
        LabelReader { spec, label_set: &label_set, siblings: &siblings, routing, made: Vec::new(), read: LabelRoutes::default() };
    for name in label_set.names("http.routers") {
        if let Err(reason) = reader.router(&name) {
            reader.read.problems.push(Problem { field: format!("labels[traefik.http.routers.{name}]"), reason });
        }
    }
    let (mut read, unread) = (reader.finish(), label_set.unread("").join(", "));
    if read.problems.is_empty() && !unread.is_empty() {
        read.notes.push(format!("these labels have no effect on routes: {unread}"));
    }
    if read == LabelRoutes::default() && !label_set.is_empty() {
        read.notes.push(format!("its labels define no rule: add traefik.http.routers.{}.rule=Host(`example.com`)", spec.name));
    }
    read.notes.dedup();
    read
}

struct LabelReader<'a> {
    spec: &'a ServiceSpec,
    label_set: &'a LabelSet,
    siblings: &'a [LabelSet],
    routing: &'a RoutingConfig,
    made: Vec<(Route, SchemeMatch)>,
    read: LabelRoutes,
}

/// How specifically a router targets a route's scheme, which decides between routers that claim the
/// same route. This is a heuristic: a router without `tls` may get TLS from its entry point, which
/// is set in Traefik's own configuration and not in the labels.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum SchemeMatch {
    /// The router's HTTPS route is dropped if another router is exclusively for HTTPS. This handles
    /// the many compose files that have one router on all entry points to redirect to HTTPS.
    Tentative,
    Shared,
    Exclusive,
}

impl LabelReader<'_> {
    fn router(&mut self, name: &str) -> Result<(), String> {
        let (label_set, key) = (self.label_set, |rest: &str| format!("http.routers.{name}.{rest}"));
        let service = label_set.get(&key("service"));
        if let Some(own) = service.filter(|service| service.ends_with("@internal") && *service != NOOP_SERVICE) {
            self.read.notes.push(format!(
                "router {name} is ignored: it points to Traefik's built-in service \
             {own}, which does not exist here; see `cluster route ls`"
            ));
            return Ok(());
        }
        let text = label_set.get(&key("rule")).ok_or("has no rule: add one, such as rule=Host(`example.com`)")?;
        let rule: Rule = text.parse().map_err(|why| format!("invalid rule: {why}"))?;
        let priority = label_set.number(&key("priority"))?.filter(|priority| *priority > 0).or(u32::try_from(text.len()).ok());
        let mut route = Route { priority, label: Some(name.to_owned()), ..Route::new(Scheme::Http, ANY_HOST) };
        route.rule = (!rule.is_only_hosts()).then(|| text.to_owned());
        route.certificates =
            label_set.with_prefix(&key("tls.domains[")).into_iter().flat_map(|(_, names)| label_set::list(&names.to_lowercase())).collect();
        if rule.hosts().is_none() {
            route.certificates.extend(rule.named_hosts().into_iter().map(ToOwned::to_owned));
        }
        for middleware in label_set.list(&key("middlewares")) {
            self.middleware(&middleware, &mut route.chain.0, &mut Vec::new())?;
        }
        let mut schemes = self.schemes(name)?;
        let sends_on = self.routing.expand(&route.chain).any(|step| matches!(step, Middleware::ToHttps { .. }));
        if service == Some(NOOP_SERVICE) {
            schemes.truncate(if sends_on { 1 } else { Scheme::ALL.len() });
            route.chain.0.push(Middleware::Deny(["0.0.0.0/0", "::/0"].into_iter().flat_map(str::parse).collect()));
        } else {
            self.service(service, &mut route)?;
        }
        if let Some(unknown) = label_set.unread(&key("")).iter().find(|key| !IGNORED_ROUTER_OPTIONS.iter().any(|word| key.contains(word))) {
            return Err(format!(
                "{unknown} is not a known Traefik label: a router supports rule, \
                 entrypoints, middlewares, service, priority and tls"
            ));
        }
        let yields =
            (sends_on || label_set.list(&key("entrypoints")).is_empty()) && !self.routing.expand(&route.chain).any(is_access_control);
        let hosts = rule.hosts().unwrap_or_else(|| [ANY_HOST].into());
        for scheme in schemes.iter().copied() {
            let meant = match scheme {
                _ if schemes.len() == 1 => SchemeMatch::Exclusive,
                Scheme::Https if yields => SchemeMatch::Tentative,
                _ => SchemeMatch::Shared,
            };
            self.made.extend(hosts.iter().map(|host| (Route { scheme, host: (*host).to_owned(), ..route.clone() }, meant)));
        }
        Ok(())
    }

    /// Collects the routes. If two routers claim the same route, the higher priority wins.
    fn finish(mut self) -> LabelRoutes {
        if self.made.iter().any(|(route, meant)| (route.scheme, *meant) == (Scheme::Https, SchemeMatch::Exclusive)) {
            self.made.retain(|(_, meant)| *meant != SchemeMatch::Tentative);
        }
        self.made.sort_by_key(|(route, meant)| Reverse((route.priority, *meant)));
        let mut taken = BTreeSet::new();
        for (route, _) in &self.made {
            if taken.insert(route.match_key()) {
                self.read.routes.push(route.clone());
            } else {
                self.read.notes.push(format!(
                    "router {} receives no requests for {}: another router has the same route",
                    route.label.as_deref().unwrap_or_default(),
                    route.name()
                ));
            }
        }
        self.read
    }

    fn schemes(&self, router: &str) -> Result<Vec<Scheme>, String> {
        let key = |rest: &str| format!("http.routers.{router}.{rest}");
        if let Some(options) = self.label_set.get(&key("tls.options")).filter(|options| without_provider(options) != "default") {
            return Err(format!(
                "tls.options={options} is not supported, because it may require client \
                 certificates: remove it (routes use TLS 1.2 and 1.3)"
            ));
        }
        let has_tls = self.label_set.flag(&key("tls")).unwrap_or_default() | !self.label_set.with_prefix(&key("tls.")).is_empty();
        let scheme = |name: &String| {
            let usual = ENTRY_POINTS.iter().find(|(usual, _)| name.eq_ignore_ascii_case(usual)).map(|(_, scheme)| scheme);
            let fix = format!("cluster route settings --entry-point {name}={}", if has_tls { "https" } else { "http" });
            self.routing
                .entry_points
                .get(name)
                .or(usual)
                .copied()
                .ok_or(format!("unknown entry point `{name}`: to expose its routes to all clients, run `{fix}`"))
        };
        let named: Vec<Scheme> = self.label_set.list(&key("entrypoints")).iter().map(scheme).collect::<Result<_, _>>()?;
        let is_meant = |scheme: &Scheme| if has_tls { *scheme == Scheme::Https } else { named.is_empty() || named.contains(scheme) };
        Ok(Scheme::ALL.into_iter().filter(is_meant).collect())
    }

    /// Sets the route's container port, protocol and sticky cookie from a Traefik service.
    fn service(&mut self, named: Option<&str>, route: &mut Route) -> Result<(), String> {
        let (label_set, all) = (self.label_set, self.label_set.names("http.services"));
        let name = match (named.map(|name| without_provider(name).to_lowercase()), all.as_slice()) {
            (Some(name), _) if all.contains(&name) || (all.is_empty() && self.spec.name.ends_with(&name)) => name,
            (Some(name), _) => {
                return Err(format!(
                    "points to `{name}`, which these labels do not define: put the \
                 router's labels on the service that handles the requests"
                ));
            }
            (None, [] | [_]) => all.concat(),
            (None, _) => return Err(format!("could point to {}: choose one with the router's `service` label", all.join(" or "))),
        };
        let key = |rest: &str| format!("http.services.{name}.loadbalancer.{rest}");
        route.port = label_set.number(&key("server.port"))?.unwrap_or_else(|| self.likely_port());
        route.protocol = label_set.get(&key("server.scheme")).map_or(Ok(AppProtocol::Http), str::parse)?;
        let is_on = label_set
            .flag(&key("sticky"))
            .or(label_set.flag(&key("sticky.cookie")))
            .unwrap_or(!label_set.unread(&key("sticky.")).is_empty());
        route.sticky = is_on.then(|| label_set.get(&key("sticky.cookie.name")).unwrap_or(STICKY_COOKIE).to_owned());
        if label_set.flag(&key("passhostheader")) == Some(false) {
            route.chain.0.push(Middleware::RequestHeader("host".to_owned(), format!("{}:{}", self.spec.name, route.port)));
        }
        Ok(())
    }

    fn likely_port(&mut self) -> u16 {
        let exposed = self.spec.labels.get(EXPOSED_LABEL).and_then(|port| port.parse().ok());
        let port = self.spec.ports.iter().map(|port| port.target).chain(exposed).min().unwrap_or(DEFAULT_TARGET_PORT);
        self.read.notes.push(format!("loadbalancer.server.port is not set: forwarding requests to port {port}"));
        port
    }
}

fn is_access_control(middleware: &Middleware) -> bool {
    matches!(middleware, Middleware::BasicAuth(_) | Middleware::ForwardAuth(..) | Middleware::Allow(_) | Middleware::Deny(_))
}

/// Strips the `@provider` suffix from a name.
fn without_provider(name: &str) -> &str {
    name.split_once('@').map_or(name, |(name, _)| name)
}

#[cfg(test)]
mod tests;
