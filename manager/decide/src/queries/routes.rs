//! The routes of all services, and the settings that they share.

use std::collections::BTreeMap;

use cluster_state::View;
use cluster_types::route::{ServiceUrl, covers};
use cluster_types::{Event, NamedKind, Object, Protocol, Route, RoutingConfig, Scheme, Service, ServiceSpec};

/// Returns the cluster-wide routing settings.
#[must_use]
pub fn routing(view: &View) -> &RoutingConfig {
    static NOTHING: RoutingConfig = RoutingConfig {
        chains: BTreeMap::new(),
        entry_points: BTreeMap::new(),
        trusted: Vec::new(),
        proxy_protocol: false,
        maintenance: Vec::new(),
    };
    view.named_by_name(NamedKind::Routing, RoutingConfig::NAME).and_then(|named| named.content.routing()).unwrap_or(&NOTHING)
}

/// Returns every route with its service.
pub fn all(view: &View) -> impl Iterator<Item = (&Service, &Route)> {
    view.services().flat_map(|service| service.spec.routes.iter().map(|route| (&**service, route)))
}

/// Returns whether an event adds, changes or removes a route.
#[must_use]
pub fn are_changed_by(event: &Event) -> bool {
    let [before, after] =
        [event.before.as_ref(), event.after()].map(|it| it.and_then(Object::service).map_or(&[][..], |it| &it.spec.routes));
    before != after
}

/// Returns the index of the spec's first published port that conflicts with the routers, which
/// listen on ports 80 and 443.
pub(crate) fn conflicting_port(spec: &ServiceSpec) -> Option<usize> {
    spec.ports.iter().position(|port| port.protocol == Protocol::Tcp && Scheme::ALL.map(Scheme::port).contains(&port.published))
}

pub(crate) fn undefined_middleware_message(name: &str) -> String {
    format!("middleware `{name}` is not defined: define it, for example with `cluster route define {name} allow=10.0.0.0/8`")
}

pub(crate) fn is_routable(view: &View, target: &ServiceUrl) -> bool {
    receivers(view, target).next().is_some()
}

/// Returns the services that can receive the requests of a middleware.
pub(crate) fn receivers<'v>(view: &'v View, target: &ServiceUrl) -> impl Iterator<Item = &'v Service> {
    let matching = all(view).filter(|(service, route)| {
        let mut aliases = service.spec.task.networks.first().into_iter().flat_map(|network| &network.aliases);
        service.spec.name == target.host || covers(&route.host, &target.host) || aliases.any(|alias| *alias == target.host)
    });
    matching.map(|(service, _)| service)
}

pub(crate) fn unroutable_message(target: &ServiceUrl) -> String {
    format!(
        "its middleware sends requests to {0}, which is not a service with a route: add the route http://{0},internal to that service",
        target.host
    )
}
