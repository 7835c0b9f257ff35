//! Converts Traefik routers to routes: their rules, entry points and priorities.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Duration;

use cluster_types::route::{ANY_HOST, Middleware, Rule};
use cluster_types::{Route, Scheme};

use super::closing::{close, close_overlapping, may_match_host, restricts_access};
use super::service::{NOOP_SERVICE, default_name};
use super::{LabelReader, LabelRoutes, label_set, without_provider};
use crate::validate::{self, Problem};

/// The conventional entry point names.
const ENTRY_POINTS: [(&str, Scheme); 5] =
    [("web", Scheme::Http), ("http", Scheme::Http), ("websecure", Scheme::Https), ("web-secure", Scheme::Https), ("https", Scheme::Https)];
/// Router options that are safe to ignore. Any other unknown option may be a mistyped access
/// control.
const IGNORED_ROUTER_OPTIONS: [&str; 2] = [".observability.", ".rulesyntax"];
/// The kinds of objects under `traefik.http`. Traefik ignores a container that has any other.
const HTTP_SECTIONS: [&str; 4] = ["routers", "services", "middlewares", "serverstransports"];
/// The labels that a service may have and still get Traefik's default router. Any other may be a
/// mistyped router.
const DEFAULT_ROUTER_LABELS: [&str; 4] = ["traefik.http.services.", "traefik.http.middlewares.", "traefik.docker.", "traefik.swarm."];

/// A route that a router claims.
pub(super) struct Candidate {
    route: Route,
    scheme_match: SchemeMatch,
}

/// How specifically a router targets a route's scheme, which decides between routers that claim the
/// same route. This is a heuristic: a router without `tls` may get TLS from its entry point, which
/// is set in Traefik's own configuration and not in the labels.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum SchemeMatch {
    /// The router has an unknown entry point, which may stand for this scheme. The route is closed,
    /// and yields to any other router with the same route.
    Unknown,
    /// The router's HTTPS route is dropped if another router is exclusively for HTTPS. This handles
    /// the many compose files that have one router on all entry points to redirect to HTTPS.
    Tentative,
    Shared,
    Exclusive,
}

impl LabelReader<'_> {
    /// Returns the names of the routers. As in Traefik, an enabled service that defines none gets one.
    pub(super) fn router_names(&self) -> Vec<String> {
        let names = self.label_set.names("http.routers");
        let needs_default = names.is_empty()
            && self.label_set.get("enable").is_some()
            && self.spec.routes.iter().all(|route| route.label.is_some())
            && self.label_set.unread("").iter().all(|key| DEFAULT_ROUTER_LABELS.iter().any(|prefix| key.starts_with(prefix)));
        if needs_default { vec![default_name(self.spec)] } else { names }
    }

    pub(super) fn router(&mut self, name: &str) {
        let (label_set, key) = (self.label_set, |rest: &str| format!("http.routers.{name}.{rest}"));
        if let Some(own) = label_set.get(&key("service")).filter(|service| service.ends_with("@internal") && *service != NOOP_SERVICE) {
            let why = format!("it points to Traefik's built-in service {own}, which does not exist here");
            return self.read.notes.push(format!("router {name} is ignored: {why}; see `cluster route ls`"));
        }
        let text = label_set.get(&key("rule")).filter(|text| !text.is_empty()).map_or_else(|| self.default_rule(name), ToOwned::to_owned);
        let mut route = Route { rule: Some(text.clone()), label: Some(name.to_owned()), ..Route::new(Scheme::Http, ANY_HOST) };
        let rule = match validate::route(&route).and_then(|()| text.parse::<Rule>()) {
            Ok(rule) => rule,
            Err(why) => return self.reject_rule(name, text, &why),
        };
        route.rule = route.rule.filter(|_| !rule.is_only_hosts());
        let (schemes, unknown_schemes) = self.schemes(name);
        if let Err(why) = self.configure(name, (&rule, text.as_str()), &mut route).and_then(|()| validate::route(&route)) {
            self.problem(name, format!("the route is closed: {why}"));
            close(&mut route);
            if label_set.get(&key("rule")).is_none() {
                // The rule may be in a mistyped label, so the default rule says nothing about it.
                self.unplaced.push((name.to_owned(), String::new()));
            }
        }
        let mut closed = route.clone();
        close(&mut closed);
        let mut schemes = self.scheme_matches(name, &route, schemes);
        schemes.extend(unknown_schemes.into_iter().map(|scheme| (scheme, SchemeMatch::Unknown)));
        for (host, rule) in self.hosts(name, &rule, route.rule.as_deref()) {
            for (scheme, scheme_match) in schemes.iter().copied() {
                let route = if scheme_match == SchemeMatch::Unknown { closed.clone() } else { route.clone() };
                self.candidates.push(Candidate { route: Route { scheme, host: host.clone(), rule: rule.clone(), ..route }, scheme_match });
            }
        }
    }

    fn problem(&mut self, router: &str, reason: String) {
        self.read.problems.push(Problem { field: format!("traefik.http.routers.{router}"), reason });
    }

    fn default_rule(&mut self, router: &str) -> String {
        let rule = format!("Host(`{}`)", default_name(self.spec));
        let fix = format!("to change it, add traefik.http.routers.{router}.rule=Host(`example.com`)");
        self.read.notes.push(format!("router {router} has Traefik's default rule {rule}: {fix}"));
        rule
    }

    fn reject_rule(&mut self, name: &str, text: String, why: &str) {
        let is_harmless = |key: &String| {
            let option = key.strip_prefix(&format!("traefik.http.routers.{name}.")).unwrap_or(key);
            ["entrypoints", "priority", "tls", "tls.certresolver"].contains(&option) || option.starts_with("tls.domains")
        };
        let is_noop = self.label_set.get(&format!("http.routers.{name}.service")) == Some(NOOP_SERVICE);
        if is_noop || !self.label_set.unread(&format!("http.routers.{name}.")).iter().all(is_harmless) {
            self.unplaced.push((name.to_owned(), text));
        }
        self.problem(name, format!("no route is created: invalid rule: {why}"));
    }

    /// Applies the router's options. An error means that the route must be closed.
    fn configure(&mut self, name: &str, (rule, text): (&Rule, &str), route: &mut Route) -> Result<(), String> {
        let (label_set, key) = (self.label_set, |rest: &str| format!("http.routers.{name}.{rest}"));
        // A route whose priority is unreadable is closed, and must then outrank the broader routes.
        route.priority = Some(u32::MAX);
        let priority = label_set.number::<i64>(&key("priority"))?.filter(|priority| *priority != 0);
        route.priority = Some(priority.map_or(u32::try_from(text.len()), |priority| u32::try_from(priority.max(1))).unwrap_or(u32::MAX));
        // Traefik does not limit the time until a response starts.
        route.timeout = Some(Duration::ZERO);
        let domains = label_set.with_prefix(&key("tls.domains[")).into_iter().flat_map(|(_, names)| label_set::list(&names.to_lowercase()));
        for domain in domains.chain(rule.named_hosts().into_iter().filter(|_| rule.hosts().is_none()).map(ToOwned::to_owned)) {
            match validate::route_host(&domain) {
                Ok(()) => route.certificates.push(domain),
                Err(why) => self.read.notes.push(format!("router {name} gets no certificate for one name: {why}")),
            }
        }
        if let Some(options) = label_set.get(&key("tls.options")).filter(|options| without_provider(options) != "default") {
            return Err(format!(
                "tls.options={options} is not supported, because it may require client certificates: remove it (routes use TLS 1.2 and 1.3)"
            ));
        }
        for middleware in label_set.list(&key("middlewares")) {
            self.middleware(&middleware, &mut route.chain.0, &mut Vec::new())?;
        }
        for missing in route.chain.uses().filter(|missing| !self.routing.chains.contains_key(*missing)) {
            self.read.notes.push(format!(
                "the route of router {name} is closed until middleware {missing} is defined: run a command such as `cluster route \
                 define {missing} allow=10.0.0.0/8`, or deploy the service whose labels define it and then deploy this one again"
            ));
        }
        match label_set.get(&key("service")) {
            Some(NOOP_SERVICE) => route.chain.0.push(Middleware::Deny(["0.0.0.0/0", "::/0"].into_iter().flat_map(str::parse).collect())),
            service => self.service(service, route)?,
        }
        if let Some(unknown) = label_set.unread(&key("")).iter().find(|key| !IGNORED_ROUTER_OPTIONS.iter().any(|word| key.contains(word))) {
            return Err(format!(
                "{unknown} is not a known Traefik label: a router supports rule, entrypoints, middlewares, service, priority and tls"
            ));
        }
        match label_set.names("http").iter().find(|section| !HTTP_SECTIONS.contains(&section.as_str())) {
            Some(section) => Err(format!("traefik.http.{section} is not a known Traefik label: use routers, services or middlewares")),
            None => Ok(()),
        }
    }

    /// Returns the schemes that a router serves, and the other schemes that its unknown entry points
    /// may stand for.
    fn schemes(&mut self, router: &str) -> (Vec<Scheme>, Vec<Scheme>) {
        let (label_set, key) = (self.label_set, |rest: &str| format!("http.routers.{router}.{rest}"));
        let has_tls = label_set.flag(&key("tls")).unwrap_or_default() | !label_set.with_prefix(&key("tls.")).is_empty();
        let (names, mut known) = (label_set.list(&key("entrypoints")), Vec::new());
        for name in &names {
            let usual = ENTRY_POINTS.iter().find(|(usual, _)| name.eq_ignore_ascii_case(usual)).map(|(_, scheme)| scheme);
            if let Some(scheme) = self.routing.entry_points.get(name).or(usual) {
                known.push(*scheme);
                continue;
            }
            let fix =
                format!("run `cluster route settings --entry-point {name}={}` and deploy again", if has_tls { "https" } else { "http" });
            self.problem(router, format!("the route is closed on the unknown entry point `{name}`: to expose it to all clients, {fix}"));
        }
        let is_served = |scheme: &Scheme| match (has_tls, names.is_empty()) {
            (true, _) => names.is_empty() || !known.is_empty(),
            // No certificate can be issued for the host name of the default rule.
            (false, true) => *scheme == Scheme::Http || label_set.get(&key("rule")).is_some(),
            (false, false) => known.contains(scheme),
        };
        let possible = Scheme::ALL.into_iter().filter(|scheme| !has_tls || *scheme == Scheme::Https);
        let (served, rest): (Vec<Scheme>, Vec<Scheme>) = possible.partition(is_served);
        (served, if known.len() < names.len() { rest } else { Vec::new() })
    }

    fn scheme_matches(&self, router: &str, route: &Route, mut schemes: Vec<Scheme>) -> Vec<(Scheme, SchemeMatch)> {
        let key = |rest: &str| format!("http.routers.{router}.{rest}");
        let redirects = self.routing.expand(&route.chain).any(|step| matches!(step, Middleware::ToHttps { .. }));
        if redirects && self.label_set.get(&key("service")) == Some(NOOP_SERVICE) {
            schemes.truncate(1);
        }
        let yields = (redirects || self.label_set.list(&key("entrypoints")).is_empty()) && !restricts_access(self.routing, route);
        let scheme_match = |scheme: Scheme| match scheme {
            _ if schemes.len() == 1 => SchemeMatch::Exclusive,
            Scheme::Https if yields => SchemeMatch::Tentative,
            _ => SchemeMatch::Shared,
        };
        schemes.iter().map(|scheme| (*scheme, scheme_match(*scheme))).collect()
    }

    /// Returns the host and the additional rule of each route that a router needs.
    fn hosts(&mut self, router: &str, rule: &Rule, text: Option<&str>) -> Vec<(String, Option<String>)> {
        let mut hosts = Vec::new();
        for host in rule.hosts().unwrap_or_else(|| [ANY_HOST].into()) {
            let is_requestable = !host.is_empty() && host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte));
            match validate::route_host(host).err().filter(|_| host != ANY_HOST) {
                None => hosts.push((host.to_owned(), text.map(ToOwned::to_owned))),
                // Clients can request a name such as `my_app.test`, although it is not a DNS name.
                Some(why) if is_requestable => {
                    let rest = text.map(|text| format!(" && ({text})")).unwrap_or_default();
                    hosts.push((ANY_HOST.to_owned(), Some(format!("Host(`{host}`){rest}"))));
                    self.read.notes.push(format!("router {router} gets no certificate for one name: {why}"));
                }
                Some(why) => self.problem(router, format!("no route is created for one host: {why}")),
            }
        }
        hosts
    }

    /// Collects the routes. If two routers claim the same route, the higher priority wins, and in a tie
    /// the one that restricts access.
    pub(super) fn finish(mut self) -> LabelRoutes {
        let mut candidates = std::mem::take(&mut self.candidates);
        if candidates.iter().any(|it| (it.route.scheme, it.scheme_match) == (Scheme::Https, SchemeMatch::Exclusive)) {
            candidates.retain(|it| it.scheme_match != SchemeMatch::Tentative);
        }
        candidates.sort_by_key(|Candidate { route, scheme_match }| {
            Reverse((*scheme_match != SchemeMatch::Unknown, route.priority, *scheme_match, restricts_access(self.routing, route)))
        });
        let mut claimed = BTreeSet::new();
        for Candidate { route, scheme_match } in &candidates {
            if claimed.insert(route.match_key()) {
                self.read.routes.push(route.clone());
            } else if *scheme_match != SchemeMatch::Unknown {
                let (router, name) = (route.label.as_deref().unwrap_or_default(), route.name());
                self.read.notes.push(format!("router {router} receives no requests for {name}: another router has the same route"));
            }
        }
        for (router, rule) in &self.unplaced {
            close_overlapping(self.spec, self.routing, &mut self.read, router, |route| may_match_host(rule, &route.host));
        }
        self.read
    }
}
