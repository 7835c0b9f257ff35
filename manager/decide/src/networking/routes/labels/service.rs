//! Applies Traefik services to routes: the container port, the protocol and the sticky cookie.

use cluster_types::route::{AppProtocol, DEFAULT_TARGET_PORT, Middleware, STICKY_COOKIE};
use cluster_types::{Route, ServiceSpec, stack_of};

use super::label_set::LabelSet;
use super::{LabelReader, without_provider};

/// Traefik's no-op service, used by routers that only redirect or block.
pub(super) const NOOP_SERVICE: &str = "noop@internal";
/// The options of a load balancer that are safe to ignore.
const IGNORED_OPTIONS: [&str; 8] = [
    "healthcheck",
    "passivehealthcheck",
    "responseforwarding",
    "server.preservepath",
    "server.weight",
    "serverstransport",
    "sticky",
    "strategy",
];

impl LabelReader<'_> {
    /// Applies the Traefik service that a router names, or else the only one.
    pub(super) fn service(&self, named: Option<&str>, route: &mut Route) -> Result<(), String> {
        let (label_set, name) = (self.label_set, service_name(self.spec, self.label_set, named)?);
        let key = |rest: &str| format!("http.services.{name}.loadbalancer.{rest}");
        route.port = label_set.number(&key("server.port"))?.unwrap_or(DEFAULT_TARGET_PORT);
        route.protocol = label_set.get(&key("server.scheme")).map_or(Ok(AppProtocol::Http), |scheme| scheme.to_lowercase().parse())?;
        let is_on =
            label_set.flag(&key("sticky")).or(label_set.flag(&key("sticky.cookie"))).unwrap_or(!label_set.names(&key("sticky")).is_empty());
        route.sticky = is_on.then(|| label_set.get(&key("sticky.cookie.name")).unwrap_or(STICKY_COOKIE).to_owned());
        if label_set.flag(&key("passhostheader")) == Some(false) {
            route.chain.0.push(Middleware::RequestHeader("host".to_owned(), format!("{}:{}", self.spec.name, route.port)));
        }
        let is_ignored = |label: &String| IGNORED_OPTIONS.iter().any(|option| label.starts_with(&format!("traefik.{}", key(option))));
        match label_set.unread(&format!("http.services.{name}.")).iter().find(|label| !is_ignored(label)) {
            Some(label) => Err(format!("{label} is not supported: to set the container port, use traefik.{}", key("server.port"))),
            None => Ok(()),
        }
    }
}

fn service_name(spec: &ServiceSpec, label_set: &LabelSet, named: Option<&str>) -> Result<String, String> {
    let all = label_set.names("http.services");
    let is_implicit = |name: &str| all.is_empty() && (spec.name.ends_with(name) || name == default_name(spec));
    match (named.map(|name| without_provider(name).to_lowercase()), all.as_slice()) {
        (Some(name), _) if all.contains(&name) || is_implicit(&name) => Ok(name),
        (Some(name), _) => Err(format!(
            "the router points to `{name}`, which these labels do not define: put its labels on the service that handles the requests"
        )),
        (None, [] | [_]) => Ok(all.concat()),
        (None, _) => Err(format!("the router could point to {}: choose one with its `service` label", all.join(" or "))),
    }
}

/// Returns whether a spec's labels set the container port of a router, or the router needs none.
pub(in crate::networking::routes) fn sets_port(spec: &ServiceSpec, router: &str) -> bool {
    let label_set = LabelSet::of(spec);
    let named = label_set.get(&format!("http.routers.{router}.service"));
    let has_port = |name: String| label_set.get(&format!("http.services.{name}.loadbalancer.server.port")).is_some();
    named == Some(NOOP_SERVICE) || service_name(spec, &label_set, named).is_ok_and(has_port)
}

/// Returns the name by which Traefik knows a service: `SERVICE-PROJECT` for a Compose service, and
/// otherwise its own name, with hyphens for all other signs.
pub(super) fn default_name(spec: &ServiceSpec) -> String {
    let in_project =
        stack_of(&spec.labels).and_then(|stack| Some(format!("{}-{stack}", spec.name.strip_prefix(stack)?.strip_prefix('-')?)));
    let name = in_project.as_deref().unwrap_or(&spec.name).to_lowercase();
    name.split(|sign: char| !sign.is_ascii_alphanumeric()).filter(|word| !word.is_empty()).collect::<Vec<_>>().join("-")
}
