//! Chooses the container port of routes that specify none, from the ports that the service and its
//! image declare. Like Traefik, it takes the lowest one, except that port 80 is preferred.

use std::collections::BTreeSet;

use cluster_types::route::{DEFAULT_TARGET_PORT, EXPOSED_LABEL, Middleware, PORTLESS_ROUTES_LABEL};
use cluster_types::{Protocol, Route, ServiceSpec};

use super::labels::sets_port;

const PORT_LABEL: &str = "traefik.http.services.NAME.loadbalancer.server.port";

/// Chooses the ports for a service in a stack. `image` holds the TCP ports that the image exposes. If
/// it is `None`, the image could not be inspected, and existing routes keep their ports. Returns notes.
pub(crate) fn choose_in_stack(spec: &mut ServiceSpec, old: Option<&ServiceSpec>, image: Option<&[u16]>) -> Vec<String> {
    let listed = spec.labels.remove(PORTLESS_ROUTES_LABEL).unwrap_or_default();
    let listed: Vec<usize> = listed.split(',').filter_map(|position| position.parse().ok()).collect();
    choose(spec, &listed, image, |route| counterpart(old.filter(|_| image.is_none())?, route).map(|old| old.port))
}

/// Chooses the ports that the labels of a service do not set, when it is created or updated on its
/// own. A port that was chosen earlier is kept. Returns notes.
pub fn choose_for_labels(spec: &mut ServiceSpec, old: Option<&ServiceSpec>, image: Option<&[u16]>) -> Vec<String> {
    choose(spec, &[], image, |route| {
        old.and_then(|old| counterpart(old, route).filter(|route| lacks_port_label(old, route))).map(|old| old.port)
    })
}

/// Returns a warning for each route that has a default port which the image does not expose,
/// although it exposes others.
#[must_use]
pub fn mismatches(spec: &ServiceSpec, image: &[u16]) -> Vec<String> {
    let declared = declared_ports(spec, image);
    let warning = |route: &Route| {
        let (name, port, exposed) = (route.name(), route.port, image.first()?);
        let fix = match &route.label {
            _ if declared.contains(&port) => return None,
            None if port == DEFAULT_TARGET_PORT => format!("add `,port={exposed}` to the route"),
            Some(_) if lacks_port_label(spec, route) => format!("add the label {PORT_LABEL}={exposed}"),
            _ => return None,
        };
        Some(format!("{name} forwards to port {port}, but the image exposes only {}: {fix}", join(image)))
    };
    spec.routes.iter().filter_map(warning).collect()
}

/// Sets the port of the routes at the `listed` positions and of those whose labels set none.
fn choose(spec: &mut ServiceSpec, listed: &[usize], image: Option<&[u16]>, current: impl Fn(&Route) -> Option<u16>) -> Vec<String> {
    let declared = declared_ports(spec, image.unwrap_or_default());
    let best = declared.first().copied().filter(|_| !declared.contains(&DEFAULT_TARGET_PORT)).unwrap_or(DEFAULT_TARGET_PORT);
    let doubt = match (image, declared.len()) {
        (None, _) => Some("its image is not built yet or cannot be inspected".to_owned()),
        (_, 0) => Some("it exposes no port".to_owned()),
        (_, 1) => None,
        _ => Some(format!("it exposes the ports {}", join(&declared))),
    };
    let mut notes = BTreeSet::new();
    for position in 0..spec.routes.len() {
        let route = &spec.routes[position];
        if !listed.contains(&position) && !lacks_port_label(spec, route) {
            continue;
        }
        let kept = current(route);
        if let (None, Some(doubt)) = (kept, &doubt) {
            let fix = if route.label.is_some() { PORT_LABEL } else { "the route's `port` option" };
            notes.insert(format!("{}: forwarding requests to port {best}; {doubt}. To choose the port, set {fix}", spec.name));
        }
        set_port(&mut spec.routes[position], &spec.name, kept.unwrap_or(best));
    }
    notes.into_iter().collect()
}

/// Sets the port, also in the `Host` header that `passhostheader=false` produces.
fn set_port(route: &mut Route, service: &str, port: u16) {
    let host = |port: u16| Middleware::RequestHeader("host".to_owned(), format!("{service}:{port}"));
    let before = host(std::mem::replace(&mut route.port, port));
    if let Some(last) = route.chain.0.last_mut().filter(|last| route.label.is_some() && **last == before) {
        *last = host(port);
    }
}

fn declared_ports(spec: &ServiceSpec, image: &[u16]) -> BTreeSet<u16> {
    let exposed = spec.labels.get(EXPOSED_LABEL).and_then(|port| port.parse().ok());
    let published = spec.ports.iter().filter(|port| port.protocol == Protocol::Tcp).map(|port| port.target);
    published.chain(exposed).chain(image.iter().copied()).filter(|port| *port > 0).collect()
}

fn lacks_port_label(spec: &ServiceSpec, route: &Route) -> bool {
    !route.is_closed() && route.label.as_ref().is_some_and(|router| !sets_port(spec, router))
}

/// Returns the route of the old spec that `route` replaces: the same route or, failing that, one from
/// the same source, which is a Traefik router or the spec itself.
fn counterpart<'a>(old: &'a ServiceSpec, route: &Route) -> Option<&'a Route> {
    let open = || old.routes.iter().filter(|old| !old.is_closed());
    open().find(|old| old.match_key() == route.match_key()).or_else(|| open().find(|old| old.label == route.label))
}

fn join<'a>(ports: impl IntoIterator<Item = &'a u16>) -> String {
    ports.into_iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}
