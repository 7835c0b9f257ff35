//! Closes routes whose labels cannot be applied. A closed route still matches its requests and
//! rejects them, so that they do not fall through to a broader route that lacks its middleware.

use cluster_types::route::{ANY_HOST, CLOSED_MIDDLEWARE, Chain, Middleware, Rule, covers};
use cluster_types::{Route, RoutingConfig, Scheme, ServiceSpec};

use super::LabelRoutes;

/// A rule that matches every request.
const ANY_REQUEST: &str = "PathRegexp(``)";

/// Makes a route reject the requests that it matches.
pub(super) fn close(route: &mut Route) {
    let chain = Chain(vec![Middleware::Use(CLOSED_MIDDLEWARE.to_owned())]);
    let Route { scheme, host, path, rule, priority, label, .. } = route.clone();
    *route = Route { path, rule, priority, label, chain, ..Route::new(scheme, &host) };
}

/// Returns whether a route has access control. A middleware that is not defined counts as such.
pub(super) fn restricts_access(routing: &RoutingConfig, route: &Route) -> bool {
    use Middleware::{Allow, BasicAuth, Deny, ForwardAuth, Use};
    routing.expand(&route.chain).any(|step| matches!(step, BasicAuth(_) | ForwardAuth(..) | Allow(_) | Deny(_) | Use(_)))
}

/// Closes the service's routes for which `overlaps` is true, because they could serve requests that
/// are meant for `router`, which has no route of its own. A route that does not come from labels is
/// not changed, but hidden behind a closed one.
pub(super) fn close_overlapping(
    spec: &ServiceSpec,
    routing: &RoutingConfig,
    converted: &mut LabelRoutes,
    router: &str,
    overlaps: impl Fn(&Route) -> bool,
) {
    let only_redirects =
        |route: &Route| route.scheme == Scheme::Http && routing.expand(&route.chain).any(|step| matches!(step, Middleware::ToHttps { .. }));
    let is_affected = |route: &Route| !route.is_closed() && !route.is_internal && !only_redirects(route) && overlaps(route);
    let mut names = Vec::new();
    for route in converted.routes.iter_mut().filter(|route| is_affected(route)) {
        names.push(route.name());
        close(route);
    }
    for route in spec.routes.iter().filter(|route| route.label.is_none() && is_affected(route)) {
        // The longer rule outranks the route, unless that has an explicit priority.
        let rule = Some(route.rule.as_ref().map_or(ANY_REQUEST.to_owned(), |rule| format!("({rule})")));
        let priority = route.priority.map(|priority| priority.saturating_add(1));
        let mut cover = Route { rule, priority, label: Some(router.to_owned()), ..route.clone() };
        close(&mut cover);
        if converted.routes.iter().all(|other| other.match_key() != cover.match_key()) {
            names.push(route.name());
            converted.routes.push(cover);
        }
    }
    if !names.is_empty() {
        let why = format!("they would serve the requests for router {router} without its middlewares");
        converted.notes.push(format!("these routes are closed, because {why}: {}", names.join(", ")));
    }
}

/// Returns whether two host patterns can match the same request.
pub(super) fn hosts_overlap(one: &str, other: &str) -> bool {
    one == ANY_HOST || other == ANY_HOST || covers(one, other) || covers(other, one)
}

/// Returns whether an invalid rule may be meant for requests to `host`. That is ruled out only if it
/// starts with a valid condition on the host and has no alternatives.
pub(super) fn may_match_host(invalid_rule: &str, host: &str) -> bool {
    let first = invalid_rule.split_inclusive(')').next().filter(|_| !invalid_rule.contains('|')).and_then(|it| it.parse::<Rule>().ok());
    first.as_ref().and_then(Rule::hosts).is_none_or(|hosts| hosts.iter().any(|named| hosts_overlap(named, host)))
}
