//! Makes routes of `traefik.*` labels of versions 2 and 3, when a service is made or its labels change. Called by the control API.
//!
//! Each label becomes part of a route or gets a sentence. What would leave a site more open than its labels say is a problem, and refuses the change;
//! what is merely without effect here is a note. A cluster that runs a proxy of its own on port 80 or 443 keeps its labels for that one.

mod first;
mod middleware;
mod sheet;

use std::cmp::Reverse;
use std::collections::BTreeSet;

use cluster_state::View;
use cluster_types::route::{ANY_HOST, AppProtocol, EXPOSED_LABEL, Middleware, Rule, STICKY_COOKIE, USUAL_PORT};
use cluster_types::{Route, Routing, Scheme, ServiceSpec, stack_of};

use self::sheet::Sheet;
use crate::validate::Problem;

/// The names that entry points have in most files.
const ENTRY_POINTS: [(&str, Scheme); 4] =
    [("web", Scheme::Http), ("http", Scheme::Http), ("websecure", Scheme::Https), ("https", Scheme::Https)];
/// Traefik's service that answers nothing, for routers that only redirect or block.
const NOBODY: &str = "noop@internal";
/// What a router may say that has no effect here. Any other word is mistyped, and may have been meant as a guard.
const HARMLESS: [&str; 2] = [".observability.", ".rulesyntax"];

/// What the labels of one service come to.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Read {
    /// Its routes.
    pub routes: Vec<Route>,
    /// What its user should know.
    pub notes: Vec<String>,
    /// Why they cannot be honoured.
    pub problems: Vec<Problem>,
}

/// Gives a spec the routes of its labels in the place of those that labels gave it before, and says notes and problems. `stack` has the specs that are
/// deployed with it, if it is deployed.
pub fn honour(view: &View, spec: &mut ServiceSpec, stack: Option<&[ServiceSpec]>) -> (Vec<String>, Vec<Problem>) {
    let sheet = Sheet::of(spec);
    let old = view.service_by_name(&spec.name).filter(|_| stack.is_none());
    if old.map_or(sheet.is_empty(), |old| Sheet::of(&old.spec) == sheet) {
        return Default::default();
    }
    spec.routes.retain(|route| route.label.is_none());
    let is_sibling = |other: &ServiceSpec| stack_of(&other.labels).is_some_and(|name| Some(name) == stack_of(&spec.labels));
    let others = view.services().map(|service| &*service.spec).filter(|other| other.name != spec.name);
    let (siblings, strangers): (Vec<_>, Vec<_>) = others.partition(|other| is_sibling(other));
    let siblings = stack.map_or(siblings, |stack| stack.iter().collect());
    if let Some(proxy) = siblings.iter().chain(&strangers).chain([&&*spec]).find(|other| super::takes_port(other).is_some()) {
        let note = format!("the traefik labels of {} are left to service {}, which publishes port 80 or 443", spec.name, proxy.name);
        return (vec![note], Vec::new());
    }
    let Read { routes, notes, problems } = read(spec, &siblings, super::routing(view));
    spec.routes.extend(routes);
    (notes.iter().map(|note| format!("{}: {note}", spec.name)).collect(), problems)
}

/// What a spec's labels say. Middlewares may be defined by the labels of `siblings`.
#[must_use]
pub fn read(spec: &ServiceSpec, siblings: &[&ServiceSpec], routing: &Routing) -> Read {
    let sheet = Sheet::of(spec);
    if let Some(word) = sheet.get("enable").filter(|word| !["true", "t", "1"].contains(&word.to_lowercase().as_str())) {
        return Read { notes: vec![format!("traefik.enable={word}: its labels give no route")], ..Read::default() };
    }
    if let Some(problem) = first::refusal(&sheet, &spec.name) {
        return Read { problems: vec![problem], ..Read::default() };
    }
    let siblings: Vec<Sheet> = siblings.iter().map(|sibling| Sheet::of(sibling)).collect();
    let mut reader = Reader { spec, sheet: &sheet, siblings: &siblings, routing, made: Vec::new(), read: Read::default() };
    for name in sheet.names("http.routers") {
        if let Err(reason) = reader.router(&name) {
            reader.read.problems.push(Problem { field: format!("labels[traefik.http.routers.{name}]"), reason });
        }
    }
    let (mut read, unread) = (reader.finish(), sheet.unread("").join(", "));
    if read.problems.is_empty() && !unread.is_empty() {
        read.notes.push(format!("without effect on its routes: {unread}"));
    }
    if read == Read::default() && !sheet.is_empty() {
        read.notes.push(format!("its labels have no rule: add traefik.http.routers.{}.rule=Host(`example.com`)", spec.name));
    }
    read.notes.dedup();
    read
}

struct Reader<'a> {
    spec: &'a ServiceSpec,
    sheet: &'a Sheet,
    siblings: &'a [Sheet],
    routing: &'a Routing,
    made: Vec<(Route, Meant)>,
    read: Read,
}

/// How surely a router is for the port of a route. Only a file of Traefik's says whether one without `tls` gets it from its entry point.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Meant {
    /// For port 443, unless another router is for that alone: many files have one for all entry points that sends clients there.
    Perhaps,
    Too,
    Alone,
}

impl Reader<'_> {
    fn router(&mut self, name: &str) -> Result<(), String> {
        let (sheet, key) = (self.sheet, |rest: &str| format!("http.routers.{name}.{rest}"));
        let service = sheet.get(&key("service"));
        if let Some(own) = service.filter(|service| service.ends_with("@internal") && *service != NOBODY) {
            self.read.notes.push(format!("router {name} leads to {own}, a page of Traefik itself: there is none, see cluster route ls"));
            return Ok(());
        }
        let text = sheet.get(&key("rule")).ok_or("has no rule: add one like rule=Host(`example.com`)")?;
        let rule: Rule = text.parse().map_err(|why| format!("its rule cannot be read: {why}"))?;
        let priority = sheet.number(&key("priority"))?.filter(|priority| *priority > 0).or(u32::try_from(text.len()).ok());
        let mut route = Route { priority, label: Some(name.to_owned()), ..Route::new(Scheme::Http, ANY_HOST) };
        route.rule = (!rule.is_only_hosts()).then(|| text.to_owned());
        route.certificates =
            sheet.below(&key("tls.domains[")).into_iter().flat_map(|(_, names)| sheet::list(&names.to_lowercase())).collect();
        if rule.hosts().is_none() {
            route.certificates.extend(rule.named_hosts().into_iter().map(ToOwned::to_owned));
        }
        for middleware in sheet.list(&key("middlewares")) {
            self.middleware(&middleware, &mut route.chain.0, &mut Vec::new())?;
        }
        let mut schemes = self.schemes(name)?;
        let sends_on = self.routing.expand(&route.chain).any(|step| matches!(step, Middleware::ToHttps { .. }));
        if service == Some(NOBODY) {
            schemes.truncate(if sends_on { 1 } else { Scheme::ALL.len() });
            route.chain.0.push(Middleware::Deny(["0.0.0.0/0", "::/0"].into_iter().flat_map(str::parse).collect()));
        } else {
            self.service(service, &mut route)?;
        }
        if let Some(unknown) = sheet.unread(&key("")).iter().find(|key| !HARMLESS.iter().any(|word| key.contains(word))) {
            return Err(format!(
                "{unknown} is no label of Traefik's: a router has rule, entrypoints, middlewares, service, priority and tls"
            ));
        }
        let yields = (sends_on || sheet.list(&key("entrypoints")).is_empty()) && !self.routing.expand(&route.chain).any(guards);
        let hosts = rule.hosts().unwrap_or_else(|| [ANY_HOST].into());
        for scheme in schemes.iter().copied() {
            let meant = match scheme {
                _ if schemes.len() == 1 => Meant::Alone,
                Scheme::Https if yields => Meant::Perhaps,
                _ => Meant::Too,
            };
            self.made.extend(hosts.iter().map(|host| (Route { scheme, host: (*host).to_owned(), ..route.clone() }, meant)));
        }
        Ok(())
    }

    /// Of two routers that want the same, the priority decides.
    fn finish(mut self) -> Read {
        if self.made.iter().any(|(route, meant)| (route.scheme, *meant) == (Scheme::Https, Meant::Alone)) {
            self.made.retain(|(_, meant)| *meant != Meant::Perhaps);
        }
        self.made.sort_by_key(|(route, meant)| Reverse((route.priority, *meant)));
        let mut taken = BTreeSet::new();
        for (route, _) in &self.made {
            if taken.insert(route.claim()) {
                self.read.routes.push(route.clone());
            } else {
                self.read.notes.push(format!(
                    "router {} gets nothing of {}: another one has the same",
                    route.label.as_deref().unwrap_or_default(),
                    route.name()
                ));
            }
        }
        self.read
    }

    fn schemes(&self, router: &str) -> Result<Vec<Scheme>, String> {
        let key = |rest: &str| format!("http.routers.{router}.{rest}");
        if let Some(options) = self.sheet.get(&key("tls.options")).filter(|options| bare(options) != "default") {
            return Err(format!(
                "tls.options={options} may ask clients for certificates, which hosts do not; they speak TLS 1.2 and 1.3: take it out"
            ));
        }
        let has_tls = self.sheet.flag(&key("tls")).unwrap_or_default() | !self.sheet.below(&key("tls.")).is_empty();
        let scheme = |name: &String| {
            let usual = ENTRY_POINTS.iter().find(|(usual, _)| name.eq_ignore_ascii_case(usual)).map(|(_, scheme)| scheme);
            let fix = format!("cluster route settings --entry-point {name}={}", if has_tls { "https" } else { "http" });
            self.routing
                .entry_points
                .get(name)
                .or(usual)
                .copied()
                .ok_or(format!("the entry point `{name}` is not known; if all may come in there: {fix}"))
        };
        let named: Vec<Scheme> = self.sheet.list(&key("entrypoints")).iter().map(scheme).collect::<Result<_, _>>()?;
        let is_meant = |scheme: &Scheme| if has_tls { *scheme == Scheme::Https } else { named.is_empty() || named.contains(scheme) };
        Ok(Scheme::ALL.into_iter().filter(is_meant).collect())
    }

    /// Where the containers answer, and how.
    fn service(&mut self, named: Option<&str>, route: &mut Route) -> Result<(), String> {
        let (sheet, all) = (self.sheet, self.sheet.names("http.services"));
        let name = match (named.map(|name| bare(name).to_lowercase()), all.as_slice()) {
            (Some(name), _) if all.contains(&name) || (all.is_empty() && self.spec.name.ends_with(&name)) => name,
            (Some(name), _) => {
                return Err(format!("leads to `{name}`, which these labels do not have: a router stands on the service that answers"));
            }
            (None, [] | [_]) => all.concat(),
            (None, _) => return Err(format!("could lead to {}: say which with service=", all.join(" or "))),
        };
        let key = |rest: &str| format!("http.services.{name}.loadbalancer.{rest}");
        route.port = sheet.number(&key("server.port"))?.unwrap_or_else(|| self.likely_port());
        route.protocol = sheet.get(&key("server.scheme")).map_or(Ok(AppProtocol::Http), str::parse)?;
        let is_on = sheet.flag(&key("sticky")).or(sheet.flag(&key("sticky.cookie"))).unwrap_or(!sheet.unread(&key("sticky.")).is_empty());
        route.sticky = is_on.then(|| sheet.get(&key("sticky.cookie.name")).unwrap_or(STICKY_COOKIE).to_owned());
        if sheet.flag(&key("passhostheader")) == Some(false) {
            route.chain.0.push(Middleware::RequestHeader("host".to_owned(), format!("{}:{}", self.spec.name, route.port)));
        }
        Ok(())
    }

    fn likely_port(&mut self) -> u16 {
        let exposed = self.spec.labels.get(EXPOSED_LABEL).and_then(|port| port.parse().ok());
        let port = self.spec.ports.iter().map(|port| port.target).chain(exposed).min().unwrap_or(USUAL_PORT);
        self.read.notes.push(format!("no label says loadbalancer.server.port: requests go to port {port}"));
        port
    }
}

fn guards(middleware: &Middleware) -> bool {
    matches!(middleware, Middleware::BasicAuth(_) | Middleware::ForwardAuth(..) | Middleware::Allow(_) | Middleware::Deny(_))
}

/// A name without the provider behind its `@`.
fn bare(name: &str) -> &str {
    name.split_once('@').map_or(name, |(name, _)| name)
}

#[cfg(test)]
mod tests;
