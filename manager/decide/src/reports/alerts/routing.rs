//! The rules for the configuration and the certificates of routes.

use cluster_diagnosis::{Finding, Origin, blocked_route, in_maintenance, unapplied_labels};
use cluster_state::View;
use cluster_types::alert::Rule;
use cluster_types::route::Middleware;
use cluster_types::route::RouteObstacle;
use cluster_types::{Certificate, Route, Service, Timestamp};

use super::condition::{Condition, minutes};
use crate::base::age::age;
use crate::networking::{certificates, routes};
use crate::queries::routes::{all as all_routes, receivers, routing};
use crate::services::counts::running_tasks;

/// Returns what keeps the routes of a service from being served.
pub(super) fn findings(view: &View, service: &Service, now: Timestamp) -> Vec<Finding> {
    let (name, labels, mut all) = (&service.spec.name, routes::label_problems(view, &service.spec), Vec::new());
    let mut unreported = labels.clone();
    for route in &service.spec.routes {
        let obstacles = routes::obstacles(view, service, route, &labels);
        unreported.retain(|problem| !obstacles.contains(problem));
        all.extend((!obstacles.is_empty()).then(|| blocked_route(name, route, RouteObstacle::Configuration, &obstacles.join("; "))));
        all.extend(missing_authenticator(view, name, route));
        all.extend(routing(view).maintenance_of(route).filter(|page| page.is_on).map(|page| in_maintenance(name, route, &page.scope)));
        all.extend(route.certificate_names().filter_map(|host| {
            let (obstacle, description) = certificates::problem(view, host, now)?;
            Some(Finding { origin: Some(Origin::Certificate(host.to_owned())), ..blocked_route(name, route, obstacle, &description) })
        }));
    }
    all.extend(unapplied_labels(name, unreported.into_iter()));
    all
}

/// Describes a route that refuses every request, because nothing answers its forward authentication.
fn missing_authenticator(view: &View, name: &str, route: &Route) -> Option<Finding> {
    let can_answer =
        |service: &Service| service.spec.starts_on_request() || running_tasks(view, service).any(|task| task.status.is_serving());
    routing(view).expand(&route.chain).find_map(|middleware| {
        let Middleware::ForwardAuth(target, _) = middleware else { return None };
        let other = &receivers(view, target).next().filter(|_| !receivers(view, target).any(can_answer))?.spec.name;
        let description = format!("its requests must be approved by {other}, of which no replica is ready");
        let finding = Finding { next: Vec::new(), ..blocked_route(name, route, RouteObstacle::Configuration, &description) };
        (other != name).then(|| finding.with_step("find out why", format!("cluster why {other}")))
    })
}

pub(super) fn certificate_conditions(view: &View, now: Timestamp) -> impl Iterator<Item = Condition> {
    certificates::all(view).filter_map(move |(named, certificate)| {
        let (name, backoff) = (&named.name, certificate.backoff.as_ref());
        let about = |summary| Condition::new(Rule::Certificate, ("certificate", name), summary).after(minutes(60));
        let condition = match &certificate.issued {
            None => Condition { since: Some(backoff?.since), ..about(format!("no certificate can be obtained for {name}")) },
            Some(issued) if issued.until <= now => about(format!("the certificate for {name} has expired")).critical().after(minutes(1)),
            Some(issued) if issued.until.since(now) < issued.until.since(issued.since) / 6 => {
                about(format!("the certificate for {name} expires in {}", age(now, issued.until)))
            }
            Some(_) => return None,
        };
        is_needed(view, name, certificate)
            .then(|| condition.details(backoff.map(|backoff| backoff.why.clone())).next("cluster certificate ls"))
    })
}

/// Returns whether a route has no certificate that lasts longer than this one.
fn is_needed(view: &View, name: &str, certificate: &Certificate) -> bool {
    let until = |certificate: &Certificate| certificate.issued.as_ref().map(|issued| issued.until);
    let mut hosts =
        all_routes(view).flat_map(|(_, route)| route.certificate_names()).filter(|host| *host == name || certificate.covers(host));
    hosts.any(|host| !certificates::all(view).any(|(_, other)| other.covers(host) && until(other) > until(certificate)))
}
