//! The rules for the configuration and the certificates of routes.

use cluster_state::View;
use cluster_types::alert::Rule;
use cluster_types::{Certificate, Timestamp};

use super::condition::{Condition, minutes};
use super::services::about;
use crate::events::age;
use crate::{certificates, routes};

/// Returns the routes that their configuration keeps from being served.
pub(super) fn blocked_routes(view: &View) -> impl Iterator<Item = Condition> {
    routes::all(view).filter_map(|(service, route)| {
        let obstacles = Some(routes::obstacles(view, service, route)).filter(|obstacles| !obstacles.is_empty())?;
        Some(about(service, Rule::RouteBlocked, format!("the route {} is not served", route.name())).topic("routes").details(obstacles))
    })
}

pub(super) fn certificate_conditions(view: &View, now: Timestamp) -> impl Iterator<Item = Condition> {
    certificates::all(view).filter_map(move |(named, certificate)| {
        let (name, setback) = (&named.name, certificate.setback.as_ref());
        let about = |summary| Condition::new(Rule::Certificate, ("certificate", name), summary).after(minutes(60));
        let condition = match &certificate.issued {
            None => Condition { since: Some(setback?.since), ..about(format!("no certificate can be obtained for {name}")) },
            Some(issued) if issued.until <= now => about(format!("the certificate for {name} has expired")).critical().after(minutes(1)),
            Some(issued) if issued.until.since(now) < issued.until.since(issued.since) / 6 => {
                about(format!("the certificate for {name} expires in {}", age(now, issued.until)))
            }
            Some(_) => return None,
        };
        is_needed(view, name, certificate)
            .then(|| condition.details(setback.map(|setback| setback.why.clone())).next("cluster certificate ls"))
    })
}

/// Returns whether a route has no certificate that lasts longer than this one.
fn is_needed(view: &View, name: &str, certificate: &Certificate) -> bool {
    let until = |certificate: &Certificate| certificate.issued.as_ref().map(|issued| issued.until);
    let mut hosts =
        routes::all(view).flat_map(|(_, route)| route.certificate_names()).filter(|host| *host == name || certificate.covers(host));
    hosts.any(|host| !certificates::all(view).any(|(_, other)| other.covers(host) && until(other) > until(certificate)))
}
