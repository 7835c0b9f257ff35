//! The router's state for one service, and the selection of a replica for a request. A sticky
//! cookie takes precedence, followed by the client's side of a canary split.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cluster_types::route::RouteTraffic;
use cluster_types::{EndpointView, NodeId, RoutesView, ServiceView};

use crate::balance;
use crate::replica::Replica;
use crate::stats::ServiceStats;
use crate::table::CompiledRoute;

/// A service with its routes, replicas and statistics.
pub(crate) struct UpstreamService {
    pub(crate) view: ServiceView,
    pub(crate) routes: RoutesView,
    pub(crate) ways: Vec<Arc<CompiledRoute>>,
    /// The replicas, sorted by revision.
    pub(crate) replicas: Vec<Arc<Replica>>,
    pub(crate) book: Arc<ServiceStats>,
    /// The ports that the replicas before the current view are assumed to have served.
    served_ports: Vec<u16>,
    /// Whether the service is past its first replicas, because one has left or an update has begun.
    replaces_replicas: bool,
}

/// The properties of a request that affect the choice of a replica.
#[derive(Default)]
pub(crate) struct ReplicaPreference<'a> {
    /// The replica ID from the client's sticky cookie.
    pub(crate) sticky: Option<&'a str>,
    /// The client's canary bucket, below 1,000. The lowest buckets go to the canaries.
    pub(crate) lot: Option<u32>,
    /// The replicas that have already failed this request.
    pub(crate) tried: Vec<Ipv4Addr>,
}

impl UpstreamService {
    pub(crate) fn new(view: &ServiceView, ways: Vec<Arc<CompiledRoute>>, old: Option<&Self>, leaving: &[Arc<Replica>]) -> Self {
        let known = leaving.iter().chain(old.into_iter().flat_map(|old| &old.replicas));
        let known: BTreeMap<_, _> = known.map(|replica| ((replica.view.address, &replica.view.hostname), replica)).collect();
        let served_ports = old.map(|old| old.ports_served(&ways)).unwrap_or_default();
        // A service's containers are reached through its first network.
        let endpoints = || view.networks.iter().take(1).flat_map(|network| network.endpoints.iter());
        let staying: BTreeSet<Ipv4Addr> = endpoints().map(|endpoint| endpoint.address).collect();
        let replaces_replicas = view.routes.as_ref().is_some_and(|routes| routes.is_updating)
            || old.is_some_and(|old| old.replaces_replicas || old.replicas.iter().any(|replica| !staying.contains(&replica.view.address)));
        let inherited_ports = if replaces_replicas { served_ports.as_slice() } else { &[] };
        let replica = |endpoint: &EndpointView| {
            let same = known.get(&(endpoint.address, &endpoint.hostname)).filter(|known| known.cancel_drain(endpoint));
            same.map_or_else(|| Arc::new(Replica::new(view.id, endpoint.clone(), inherited_ports.to_vec())), |same| Arc::clone(same))
        };
        let mut replicas: Vec<_> = endpoints().map(|endpoint| replica(&endpoint)).collect();
        replicas.sort_by_key(|replica| replica.revision());
        let book = old.map(|old| Arc::clone(&old.book)).unwrap_or_default();
        book.keep_only(&ways, replicas.last().map_or(0, |newest| newest.revision()));
        Self { view: view.clone(), routes: view.routes.clone().unwrap_or_default(), ways, replicas, book, served_ports, replaces_replicas }
    }

    /// Returns the ports of the routes in `next` that the service is assumed to serve, which are all
    /// except those that have only refused connections. It remembers them while it has no replicas.
    fn ports_served(&self, next: &[Arc<CompiledRoute>]) -> Vec<u16> {
        if self.replicas.is_empty() {
            return self.served_ports.clone();
        }
        let is_served = |port: &u16| {
            self.ways.iter().all(|way| way.route.port != *port) || !self.replicas.iter().all(|replica| replica.has_never_served(*port))
        };
        let ports: BTreeSet<u16> = next.iter().map(|way| way.route.port).collect();
        ports.into_iter().filter(is_served).collect()
    }

    /// Returns whether every replica refuses connections to `port` and is not expected to accept
    /// them soon.
    pub(crate) fn refuses(&self, port: u16, hold: Duration) -> bool {
        let refuses = |replica: &Arc<Replica>| {
            replica.refusal(port, self.routes.is_updating || self.routes.may_sleep).is_some_and(|it| !it.may_end_soon(hold))
        };
        !self.replicas.is_empty() && self.replicas.iter().all(refuses)
    }

    /// Returns whether requests are waiting for the service to wake up.
    pub(crate) fn is_awaited(&self) -> bool {
        self.routes.may_sleep && self.replicas.is_empty() && self.book.queued() > 0
    }

    /// Chooses a replica, or returns `None` if all have been tried.
    pub(crate) fn choose(&self, desired: &ReplicaPreference<'_>, here: Option<NodeId>, now: Instant) -> Option<&Arc<Replica>> {
        let load = |replica: &Arc<Replica>| (!desired.tried.contains(&replica.view.address)).then(|| replica.load(here, now));
        let sticky = desired.sticky.and_then(|mark| self.replicas.iter().find(|replica| replica.mark == mark));
        let among = |replicas| balance::choose(replicas, load, |below| rand::random_range(0..below));
        let side = self.routes.canary.zip(desired.lot).map(|(canary, lot)| {
            let (old, new) = self.replicas.split_at(self.replicas.partition_point(|replica| replica.revision() < canary.revision));
            if lot < canary.share.0 { new } else { old }
        });
        sticky
            .filter(|replica| load(replica).is_some_and(|load| !load.is_out))
            .or_else(|| side.and_then(among))
            .or_else(|| among(&self.replicas))
    }

    /// Records a failure and ejects the replica if needed. At most a third of the replicas are
    /// ejected (or one, if there are only two), because the others must take their load.
    pub(crate) fn record_failure(&self, replica: &Replica, now: Instant) {
        let most = if self.replicas.len() == 2 { 1 } else { self.replicas.len() / 3 };
        if replica.record_failure(now) && self.ejected(now).count() < most {
            replica.eject(now);
        }
    }

    pub(crate) fn traffic(&self) -> Vec<RouteTraffic> {
        let complete = |counted: RouteTraffic| {
            let is_its = |replica: &&Arc<Replica>| replica.revision() == counted.revision;
            let open = self.replicas.iter().filter(is_its).map(|replica| replica.in_flight() as u64).sum();
            let now = Instant::now();
            let is_avoided = |replica: &&Arc<Replica>| replica.load(None, now).is_out || self.replicas.len() > 1 && replica.hangs(now);
            let ejected = self.replicas.iter().filter(is_its).filter(is_avoided).map(|replica| replica.view.hostname.to_string()).collect();
            RouteTraffic { service: self.view.name.clone(), open, ejected, ..counted }
        };
        self.book.counts().into_iter().map(complete).collect()
    }

    fn ejected(&self, now: Instant) -> impl Iterator<Item = &Arc<Replica>> {
        self.replicas.iter().filter(move |replica| replica.load(None, now).is_out)
    }
}
