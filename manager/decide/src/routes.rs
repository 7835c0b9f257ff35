//! Routes as a cluster has them: who else has their ports, and what is in the way of one. Called by validation and for `cluster why`.
//! [`labels`] makes routes of Traefik's labels.

pub mod labels;

use std::collections::BTreeMap;

use cluster_state::View;
use cluster_types::route::{Middleware, Target, covers};
use cluster_types::{Event, NamedKind, Object, Protocol, Route, Routing, Scheme, Service, ServiceSpec, Timestamp};

use crate::certificates;

/// What operators have set for all routes.
#[must_use]
pub fn routing(view: &View) -> &Routing {
    static NOTHING: Routing =
        Routing { chains: BTreeMap::new(), entry_points: BTreeMap::new(), trusted: Vec::new(), proxy_protocol: false };
    view.named_by_name(NamedKind::Routing, Routing::NAME).and_then(|named| named.content.routing()).unwrap_or(&NOTHING)
}

/// Every route with its service.
pub fn all(view: &View) -> impl Iterator<Item = (&Service, &Route)> {
    view.services().flat_map(|service| service.spec.routes.iter().map(|route| (&**service, route)))
}

/// Whether an event brings, changes or takes a route.
#[must_use]
pub fn are_changed_by(event: &Event) -> bool {
    let [before, after] =
        [event.before.as_ref(), event.after()].map(|it| it.and_then(Object::service).map_or(&[][..], |it| &it.spec.routes));
    before != after
}

/// The place among a spec's ports of one that routers need.
pub(crate) fn takes_port(spec: &ServiceSpec) -> Option<usize> {
    spec.ports.iter().position(|port| port.protocol == Protocol::Tcp && Scheme::ALL.map(Scheme::port).contains(&port.published))
}

/// The service that a host or an address leads to.
#[must_use]
pub fn leads_to<'v>(view: &'v View, text: &str) -> Option<&'v Service> {
    let asked: Route = text.parse().or_else(|_| format!("https://{text}").parse()).ok()?;
    let found = all(view).filter(|(_, route)| covers(&route.host, &asked.host));
    let fit = |route: &Route| (route.host == asked.host, asked.path.starts_with(&route.path), route.path.len());
    found.max_by_key(|(_, route)| fit(route)).map(|(service, _)| service)
}

/// A sentence for each route of a service, and one for each host that cannot answer. `now` is the time of the wall.
#[must_use]
pub fn why(view: &View, service: &Service, now: Timestamp) -> Vec<String> {
    let of_route = |route: &Route| {
        let obstacles = obstacles(view, service, route, now);
        format!("{}: {}", route.name(), if obstacles.is_empty() { format!("leads to port {}", route.port) } else { obstacles.join("; ") })
    };
    let hosts = view.nodes().filter(|node| node.spec.routes() && !service.spec.routes.is_empty());
    let troubles = hosts.filter_map(|node| Some(format!("on {}: {}", node.description.hostname, node.network.trouble.as_ref()?)));
    service.spec.routes.iter().map(of_route).chain(troubles).collect()
}

/// A rollback, or two changes at once, can bring about what validation refuses.
fn obstacles(view: &View, service: &Service, route: &Route, now: Timestamp) -> Vec<String> {
    let name = &service.spec.name;
    let rival = all(view).find(|(other, theirs)| other.spec.name < *name && theirs.claim() == route.claim());
    let rival = rival.map(|(other, _)| format!("service {} has the same route, and gets its requests", other.spec.name));
    let port = route.scheme.port();
    let publisher =
        view.service_publishing(port, Protocol::Tcp).map(|other| format!("port {port} is published by service {}", other.spec.name));
    let serves = view.tasks_of_service(service.id).any(|task| task.is_wanted() && task.status.is_serving());
    let nobody = (!serves).then(|| format!("no replica takes requests: see cluster service ps {name}"));
    let uncertified = route.certified().filter_map(|host| certificates::lack(view, host, now));
    let broken = routing(view).expand(&route.chain).filter_map(|middleware| match middleware {
        Middleware::Use(name) => Some(undefined(name)),
        other => other.target().filter(|target| !is_reached(view, target)).map(unreached),
    });
    [rival, publisher, nobody].into_iter().flatten().chain(uncertified).chain(broken).collect()
}

pub(crate) fn undefined(name: &str) -> String {
    format!("nothing in this cluster has the name `{name}`: say what it is to do, as in: cluster route define {name} allow=10.0.0.0/8")
}

fn is_reached(view: &View, target: &Target) -> bool {
    all(view).any(|(service, route)| {
        let mut aliases = service.spec.task.networks.first().into_iter().flat_map(|network| &network.aliases);
        service.spec.name == target.host || covers(&route.host, &target.host) || aliases.any(|alias| *alias == target.host)
    })
}

fn unreached(target: &Target) -> String {
    format!("it asks {0}, which is no service with a route: give that service the route http://{0},internal", target.host)
}
