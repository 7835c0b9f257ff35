//! A service as a router has it, and which of its replicas gets a request: the one that a cookie names, else one of the client's side of a canary.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Instant;

use cluster_types::route::RouteTraffic;
use cluster_types::{EndpointView, NodeId, RoutesView, ServiceView};

use crate::balance;
use crate::book::Book;
use crate::replica::Replica;
use crate::table::Way;

/// See the module.
pub(crate) struct Service {
    pub(crate) view: ServiceView,
    pub(crate) routes: RoutesView,
    pub(crate) ways: Vec<Arc<Way>>,
    /// By their revisions.
    pub(crate) replicas: Vec<Arc<Replica>>,
    pub(crate) book: Arc<Book>,
}

/// What is known of a request before a replica is chosen.
#[derive(Default)]
pub(crate) struct Wish<'a> {
    /// The mark of the replica that its client was at.
    pub(crate) sticky: Option<&'a str>,
    /// Its client's number below 1,000: the lowest get the canaries.
    pub(crate) lot: Option<u32>,
    /// Who has failed it.
    pub(crate) tried: Vec<Ipv4Addr>,
}

impl Service {
    pub(crate) fn new(view: &ServiceView, ways: Vec<Arc<Way>>, old: Option<&Self>, leaving: &[Arc<Replica>]) -> Self {
        let known = leaving.iter().chain(old.into_iter().flat_map(|old| &old.replicas));
        let known: BTreeMap<_, _> = known.map(|replica| ((replica.view.address, &replica.view.hostname), replica)).collect();
        let replica = |endpoint: &EndpointView| {
            let same = known.get(&(endpoint.address, &endpoint.hostname)).filter(|known| known.recall(endpoint));
            same.map_or_else(|| Arc::new(Replica::new(view.id, endpoint.clone())), |same| Arc::clone(same))
        };
        // Its containers are reached in its first network.
        let mut replicas: Vec<_> = view.networks.iter().take(1).flat_map(|network| &network.endpoints).map(replica).collect();
        replicas.sort_by_key(|replica| replica.revision());
        let book = old.map(|old| Arc::clone(&old.book)).unwrap_or_default();
        book.keep_only(&ways, replicas.last().map_or(0, |newest| newest.revision()));
        Self { view: view.clone(), routes: view.routes.clone().unwrap_or_default(), ways, replicas, book }
    }

    /// None when all were tried.
    pub(crate) fn choose(&self, wish: &Wish<'_>, here: Option<NodeId>, now: Instant) -> Option<&Arc<Replica>> {
        let load = |replica: &Arc<Replica>| (!wish.tried.contains(&replica.view.address)).then(|| replica.load(here, now));
        let sticky = wish.sticky.and_then(|mark| self.replicas.iter().find(|replica| replica.mark == mark));
        let among = |replicas| balance::choose(replicas, load, |below| rand::random_range(0..below));
        let side = self.routes.canary.zip(wish.lot).map(|(canary, lot)| {
            let (old, new) = self.replicas.split_at(self.replicas.partition_point(|replica| replica.revision() < canary.revision));
            if lot < canary.share.0 { new } else { old }
        });
        sticky
            .filter(|replica| load(replica).is_some_and(|load| !load.is_out))
            .or_else(|| side.and_then(among))
            .or_else(|| among(&self.replicas))
    }

    /// Takes note of a failure. No more than a third are left alone, or one of two: the others must bear their load.
    pub(crate) fn blame(&self, replica: &Replica, now: Instant) {
        let most = if self.replicas.len() == 2 { 1 } else { self.replicas.len() / 3 };
        if replica.failed(now) && self.ejected(now).count() < most {
            replica.eject(now);
        }
    }

    pub(crate) fn traffic(&self) -> Vec<RouteTraffic> {
        let complete = |counted: RouteTraffic| {
            let is_its = |replica: &&Arc<Replica>| replica.revision() == counted.revision;
            let open = self.replicas.iter().filter(is_its).map(|replica| replica.open() as u64).sum();
            let ejected = self.ejected(Instant::now()).filter(is_its).map(|replica| replica.view.hostname.clone()).collect();
            RouteTraffic { service: self.view.name.clone(), open, ejected, ..counted }
        };
        self.book.counts().into_iter().map(complete).collect()
    }

    fn ejected(&self, now: Instant) -> impl Iterator<Item = &Arc<Replica>> {
        self.replicas.iter().filter(move |replica| replica.load(None, now).is_out)
    }
}
