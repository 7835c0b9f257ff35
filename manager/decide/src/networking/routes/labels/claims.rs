//! Decides which service gets a route that the labels of several services define.
//!
//! A route of a service that is not being deployed stays with that service, and a route that is
//! specified directly wins over labels. Among labels that are deployed together, an open route wins,
//! then the higher priority, and then the service that already has the route.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use cluster_state::View;
use cluster_types::{Route, Scheme, ServiceSpec};

use super::LabelRoutes;
use super::closing::{close_overlapping, hosts_overlap, restricts_access};
use crate::queries::routes::routing;
use crate::validate::Problem;

/// Removes the routes that another service gets from `converted`, which has an item for each spec.
pub(super) fn settle(view: &View, specs: &[&ServiceSpec], others: &[&ServiceSpec], converted: &mut [LabelRoutes]) {
    for (index, lost, owner) in losses(view, specs, others, converted) {
        let (spec, own) = (specs[index], &mut converted[index]);
        own.routes.retain(|route| route.match_key() != lost.match_key());
        let router = lost.label.as_deref().unwrap_or_default();
        let reason = format!(
            "the route is closed: {} is already routed to service {owner}; remove one of the two routes and deploy again",
            lost.name()
        );
        own.problems.push(Problem { field: format!("traefik.http.routers.{router}"), reason });
        if restricts_access(routing(view), &lost) {
            let is_broader = |route: &Route| {
                let is_outranked = route.rank() <= lost.rank() || route.match_key() == lost.match_key();
                route.scheme == lost.scheme && hosts_overlap(&route.host, &lost.host) && is_outranked
            };
            close_overlapping(spec, routing(view), own, router, is_broader);
        }
    }
}

/// Returns the routes that are lost, each with the index of its spec and the name of the winner.
fn losses(view: &View, specs: &[&ServiceSpec], others: &[&ServiceSpec], converted: &[LabelRoutes]) -> Vec<(usize, Route, String)> {
    let fixed = specs.iter().chain(others).flat_map(|spec| spec.routes.iter().map(|route| (route.match_key(), spec.name.as_str())));
    let mut owners: BTreeMap<_, _> = fixed.collect();
    let mut claims: Vec<(usize, &Route)> =
        converted.iter().enumerate().flat_map(|(index, own)| own.routes.iter().map(move |route| (index, route))).collect();
    claims.sort_by_cached_key(|(index, route)| {
        let old = view.service_by_name(&specs[*index].name);
        let has_it = old.is_some_and(|old| old.spec.routes.iter().any(|old| old.match_key() == route.match_key()));
        Reverse((route.scheme, !route.is_closed(), route.priority, has_it))
    });
    let mut losses: Vec<(usize, Route, String)> = Vec::new();
    for (index, route) in claims {
        // An HTTP route would take the requests that are redirected to the winner's HTTPS route.
        let is_secure_twin = |lost: &Route| {
            lost.label == route.label
                && lost.match_key() == (Scheme::Https, route.host.as_str(), route.path.as_str(), route.rule.as_deref())
        };
        let twin_owner = losses.iter().find(|(loser, lost, _)| *loser == index && is_secure_twin(lost)).map(|(.., owner)| owner.clone());
        match owners.get(&route.match_key()).map(|owner| (*owner).to_owned()).or(twin_owner) {
            Some(owner) => losses.push((index, route.clone(), owner)),
            None => _ = owners.insert(route.match_key(), &specs[index].name),
        }
    }
    losses
}
