//! Conversions for routes, routing settings and request statistics. Routes are sent in their text
//! form.

use cluster_types::route::Maintenance;
use cluster_types::route::{ResponseStats, RouteTraffic};
use cluster_types::scaling::RouterLoad;
use cluster_types::{Canary, Ratio, ReplicaInfo, Route, RoutesView, RoutingConfig, RoutingView};

use super::{FieldError, parsed, required, to_map};
use crate::pb;

pub(super) fn to_strings<T: ToString>(list: &[T]) -> Vec<String> {
    list.iter().map(ToString::to_string).collect()
}

pub(super) fn parse_all<T: std::str::FromStr<Err: std::fmt::Display>>(field: &str, texts: &[String]) -> Result<Vec<T>, FieldError> {
    texts.iter().enumerate().map(|(place, text)| parsed(&format!("{field}[{place}]"), text)).collect()
}

/// Returns the text forms of a spec's routes without `raw-path`, which has a field of its own.
pub(super) fn route_texts(routes: &[Route]) -> Vec<String> {
    routes.iter().map(|route| Route { raw_path: false, ..route.clone() }.to_string()).collect()
}

pub(super) fn raw_path_positions(routes: &[Route]) -> Vec<u32> {
    (0..).zip(routes).filter(|(_, route)| route.raw_path).map(|(position, _)| position).collect()
}

/// Reverses [`route_texts`] and [`raw_path_positions`].
pub(super) fn parse_routes(texts: &[String], raw_paths: &[u32]) -> Result<Vec<Route>, FieldError> {
    let mut routes: Vec<Route> = parse_all("routes", texts)?;
    for position in raw_paths {
        let route = routes.get_mut(*position as usize).ok_or_else(|| FieldError::new("raw_path_routes", "refers to a missing route"))?;
        route.raw_path = true;
    }
    Ok(routes)
}

impl From<&RoutingConfig> for pb::Routing {
    fn from(routing: &RoutingConfig) -> Self {
        Self {
            chains: routing.chains.iter().map(|(name, chain)| (name.clone(), chain.to_string())).collect(),
            entry_points: routing.entry_points.iter().map(|(name, scheme)| (name.clone(), scheme.word().to_owned())).collect(),
            trusted: to_strings(&routing.trusted),
            maintenance: Some(pb::MaintenancePages { pages: routing.maintenance.iter().map(Into::into).collect() }),
            proxy_protocol: routing.proxy_protocol,
        }
    }
}

impl TryFrom<pb::Routing> for RoutingConfig {
    type Error = FieldError;

    fn try_from(routing: pb::Routing) -> Result<Self, FieldError> {
        let chains = routing.chains.into_iter().map(|(name, text)| Ok((name, parsed("chains", &text)?)));
        let entry_points = routing.entry_points.into_iter().map(|(name, text)| Ok((name, parsed("entry_points", &text)?)));
        Ok(Self {
            chains: chains.collect::<Result<_, FieldError>>()?,
            entry_points: entry_points.collect::<Result<_, FieldError>>()?,
            trusted: parse_all("trusted", &routing.trusted)?,
            maintenance: super::list("maintenance", routing.maintenance.unwrap_or_default().pages)?,
            proxy_protocol: routing.proxy_protocol,
        })
    }
}

impl From<&Maintenance> for pb::MaintenancePage {
    fn from(Maintenance { scope, page, is_on, allowed }: &Maintenance) -> Self {
        Self { scope: scope.to_string(), page: page.clone(), is_on: *is_on, allowed: to_strings(allowed) }
    }
}

impl TryFrom<pb::MaintenancePage> for Maintenance {
    type Error = FieldError;

    fn try_from(pb::MaintenancePage { scope, page, is_on, allowed }: pb::MaintenancePage) -> Result<Self, FieldError> {
        Ok(Self { scope: parsed("scope", &scope)?, page, is_on, allowed: parse_all("allowed", &allowed)? })
    }
}

impl From<&RoutingView> for pb::RoutingView {
    fn from(view: &RoutingView) -> Self {
        Self { routing: Some((&view.routing).into()), challenges: to_map(&view.challenges), is_off: view.is_off }
    }
}

impl TryFrom<pb::RoutingView> for RoutingView {
    type Error = FieldError;

    fn try_from(view: pb::RoutingView) -> Result<Self, FieldError> {
        Ok(Self { routing: required("routing", view.routing)?, challenges: view.challenges.into_iter().collect(), is_off: view.is_off })
    }
}

impl From<&RoutesView> for pb::RoutesView {
    fn from(view: &RoutesView) -> Self {
        let canary = view.canary.map(|canary| pb::CanaryView { revision: canary.revision, share: canary.share.0 });
        Self { list: to_strings(&view.list), is_stopped: view.is_stopped, is_updating: view.is_updating, may_sleep: view.may_sleep, canary }
    }
}

impl TryFrom<pb::RoutesView> for RoutesView {
    type Error = FieldError;

    fn try_from(view: pb::RoutesView) -> Result<Self, FieldError> {
        let canary = view.canary.map(|canary| Canary { revision: canary.revision, share: Ratio(canary.share) });
        Ok(Self {
            list: parse_all("list", &view.list)?,
            is_stopped: view.is_stopped,
            is_updating: view.is_updating,
            may_sleep: view.may_sleep,
            canary,
        })
    }
}

impl From<ReplicaInfo> for pb::Replica {
    fn from(replica: ReplicaInfo) -> Self {
        Self { node: replica.node.to_string(), revision: replica.revision }
    }
}

impl TryFrom<pb::Replica> for ReplicaInfo {
    type Error = FieldError;

    fn try_from(replica: pb::Replica) -> Result<Self, FieldError> {
        Ok(Self { node: parsed("node", &replica.node)?, revision: replica.revision })
    }
}

impl From<RouteTraffic> for pb::RouteTraffic {
    fn from(traffic: RouteTraffic) -> Self {
        let RouteTraffic { service, route, revision, answers: ResponseStats { statuses, times, time }, retries, held, open, ejected } =
            traffic;
        Self { service, route, revision, statuses: statuses.into(), times: times.into(), time_us: time, retries, held, open, ejected }
    }
}

/// Decodes the response statistics. A histogram with an unexpected number of buckets is treated as
/// empty.
impl From<&pb::RouteTraffic> for ResponseStats {
    fn from(traffic: &pb::RouteTraffic) -> Self {
        Self {
            statuses: traffic.statuses[..].try_into().unwrap_or_default(),
            times: traffic.times[..].try_into().unwrap_or_default(),
            time: traffic.time_us,
        }
    }
}

impl From<RouterLoad> for pb::RouterLoad {
    fn from(RouterLoad { at_us, requests, answered, waited_us, open, .. }: RouterLoad) -> Self {
        Self { at_us, requests, answered, waited_us, open }
    }
}

impl From<pb::RouterLoad> for RouterLoad {
    fn from(pb::RouterLoad { at_us, requests, answered, waited_us, open }: pb::RouterLoad) -> Self {
        Self { at_us, requests, answered, waited_us, open, streams: 0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn raw_paths_are_sent_outside_the_text_form() {
        let routes: Vec<Route> = ["http://a", "http://b,raw-path,compress"].map(|text| text.parse().unwrap()).into();
        let (texts, positions) = (route_texts(&routes), raw_path_positions(&routes));
        assert_eq!(texts, ["http://a", "http://b,compress"]);
        assert_eq!(parse_routes(&texts, &positions).unwrap(), routes);
        assert!(parse_routes(&texts, &[2]).is_err());
    }
}
