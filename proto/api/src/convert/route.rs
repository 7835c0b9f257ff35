//! Conversions for routes, routing settings and request statistics. Routes are sent in their text
//! form.

use cluster_types::route::{ResponseStats, RouteTraffic};
use cluster_types::{Canary, Ratio, ReplicaInfo, RoutesView, RoutingConfig, RoutingView};

use super::{FieldError, parsed, required, to_map};
use crate::pb;

pub(super) fn to_strings<T: ToString>(list: &[T]) -> Vec<String> {
    list.iter().map(ToString::to_string).collect()
}

pub(super) fn parse_all<T: std::str::FromStr<Err: std::fmt::Display>>(field: &str, texts: &[String]) -> Result<Vec<T>, FieldError> {
    texts.iter().enumerate().map(|(place, text)| parsed(&format!("{field}[{place}]"), text)).collect()
}

impl From<&RoutingConfig> for pb::Routing {
    fn from(routing: &RoutingConfig) -> Self {
        Self {
            chains: routing.chains.iter().map(|(name, chain)| (name.clone(), chain.to_string())).collect(),
            entry_points: routing.entry_points.iter().map(|(name, scheme)| (name.clone(), scheme.word().to_owned())).collect(),
            trusted: to_strings(&routing.trusted),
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
            proxy_protocol: routing.proxy_protocol,
        })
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
        Self { list: to_strings(&view.list), is_stopped: view.is_stopped, canary }
    }
}

impl TryFrom<pb::RoutesView> for RoutesView {
    type Error = FieldError;

    fn try_from(view: pb::RoutesView) -> Result<Self, FieldError> {
        let canary = view.canary.map(|canary| Canary { revision: canary.revision, share: Ratio(canary.share) });
        Ok(Self { list: parse_all("list", &view.list)?, is_stopped: view.is_stopped, canary })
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
