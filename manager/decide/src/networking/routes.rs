//! Finds the service for a URL, and the reasons why a route does not work. [`labels`] converts Traefik
//! labels to routes.

pub mod labels;
pub mod ports;

use cluster_state::View;
use cluster_types::route::{CLOSED_MIDDLEWARE, Middleware, covers};
use cluster_types::{Protocol, Route, Service, ServiceSpec, Timestamp};

use crate::networking::certificates;
use crate::queries::routes::{all, conflicting_port, is_routable, routing, undefined_middleware_message, unroutable_message};

/// Returns the service that a hostname or URL is routed to.
#[must_use]
pub fn service_for<'v>(view: &'v View, text: &str) -> Option<&'v Service> {
    let asked: Route = text.parse().or_else(|_| format!("https://{text}").parse()).ok()?;
    let found = all(view).filter(|(_, route)| covers(&route.host, &asked.host));
    let fit = |route: &Route| (route.host == asked.host, asked.path.starts_with(&route.path), route.path.len());
    found.max_by_key(|(_, route)| fit(route)).map(|(service, _)| service)
}

/// Returns a line for each of a service's routes, and one for each routing node with a network
/// error. `now` is the wall-clock time.
#[must_use]
pub fn explain(view: &View, service: &Service, now: Timestamp) -> Vec<String> {
    let label_problems = label_problems(view, &service.spec);
    let of_route = |route: &Route| {
        let obstacles = [obstacles(view, service, route, &label_problems), shortages(view, service, route, now)].concat();
        format!(
            "{}: {}",
            route.name(),
            if obstacles.is_empty() { format!("forwards to port {}", route.port) } else { obstacles.join("; ") }
        )
    };
    let hosts = view.nodes().filter(|node| node.spec.serves_routes() && !service.spec.routes.is_empty());
    let problems = hosts.filter_map(|node| Some(format!("on {}: {}", node.description.hostname, node.network.last_error.as_ref()?)));
    service.spec.routes.iter().map(of_route).chain(label_problems.clone()).chain(problems).collect()
}

/// Describes the Traefik labels of a service that cannot be applied.
pub(crate) fn label_problems(view: &View, spec: &ServiceSpec) -> Vec<String> {
    if !labels::has_labels(spec) {
        return Vec::new();
    }
    let all: Vec<&ServiceSpec> = view.services().map(|service| &*service.spec).collect();
    if all.iter().any(|other| conflicting_port(other).is_some()) {
        return Vec::new();
    }
    let labels::LabelRoutes { routes, problems, .. } = labels::read_among(spec, &all, routing(view));
    let lost = routes.iter().filter_map(|route| {
        let has_route = |other: &&&ServiceSpec| other.routes.iter().any(|theirs| theirs.match_key() == route.match_key());
        let owner = all.iter().find(has_route).filter(|owner| owner.name != spec.name)?;
        Some(format!("{}: service {} has the same route and receives its requests", route.name(), owner.name))
    });
    problems.iter().map(|problem| format!("{}: {}", problem.field, problem.reason)).chain(lost).collect()
}

/// Lists the replicas and the certificates that a route lacks.
fn shortages(view: &View, service: &Service, route: &Route, now: Timestamp) -> Vec<String> {
    let serves = view.tasks_of_service(service.id).any(|task| task.should_run() && task.status.is_serving());
    let nobody = (!serves).then(|| format!("no replica is ready for requests: see `cluster service ps {}`", service.spec.name));
    let uncertified = route.certificate_names().filter_map(|host| Some(certificates::problem(view, host, now)?.1));
    nobody.into_iter().chain(uncertified).collect()
}

/// Lists the errors in a route's configuration. These include conflicts that validation normally
/// rejects, because a rollback or two concurrent changes can still produce them.
pub(crate) fn obstacles(view: &View, service: &Service, route: &Route, label_problems: &[String]) -> Vec<String> {
    let name = &service.spec.name;
    let rival = all(view).find(|(other, theirs)| other.spec.name < *name && theirs.match_key() == route.match_key());
    let rival = rival.map(|(other, _)| format!("service {} has the same route and receives its requests", other.spec.name));
    let port = route.scheme.port();
    let publisher =
        view.service_publishing(port, Protocol::Tcp).map(|other| format!("port {port} is published by service {}", other.spec.name));
    let broken = routing(view).expand(&route.chain).filter_map(|middleware| match middleware {
        Middleware::Use(name) if name == CLOSED_MIDDLEWARE => {
            Some("the route is closed because of the service's Traefik labels".to_owned())
        }
        Middleware::Use(name) => Some(undefined_middleware_message(name)),
        other => other.target().filter(|target| !is_routable(view, target)).map(unroutable_message),
    });
    // A route may also be closed because of another router's problem.
    let prefix = format!("traefik.http.routers.{}: ", route.label.as_deref().unwrap_or_default());
    let has_own = label_problems.iter().any(|problem| problem.starts_with(&prefix));
    let closing = label_problems.iter().filter(|problem| route.is_closed() && (!has_own || problem.starts_with(&prefix)));
    [rival, publisher].into_iter().flatten().chain(broken).chain(closing.cloned()).collect()
}
