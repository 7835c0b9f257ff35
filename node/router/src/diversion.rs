//! Sends the requests for failing paths to the two containers of a comparison, for as long as the
//! leader keeps asking for it. Chance decides between them.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cluster_types::evidence::{Diversion, PathKey, Side};
use cluster_types::{EndpointView, ServiceId};

use crate::replica::Replica;

/// How long a diversion lasts unless the leader renews it.
const LEASE: Duration = Duration::from_secs(3);

/// The most requests that either container has in flight. More go to the replicas, because two
/// containers cannot take the load of a large service.
const MAX_IN_FLIGHT: usize = 4;

/// A diversion that is in effect.
pub(crate) struct ActiveDiversion {
    paths: Vec<PathKey>,
    current: Arc<Replica>,
    earlier: Arc<Replica>,
    until: Instant,
}

impl ActiveDiversion {
    pub(crate) fn new(service: ServiceId, wanted: &Diversion) -> Self {
        let container = |address: Ipv4Addr, name: &str| {
            Arc::new(Replica::new(service, EndpointView { address, hostname: name.to_owned().into(), replica: None }, Vec::new()))
        };
        Self {
            paths: wanted.paths.clone(),
            current: container(wanted.current, "comparison-current"),
            earlier: container(wanted.earlier, "comparison-earlier"),
            until: Instant::now() + LEASE,
        }
    }

    /// Extends the diversion. Returns false if `wanted` names other containers.
    pub(crate) fn renew(&mut self, wanted: &Diversion) -> bool {
        if (self.current.view.address, self.earlier.view.address) != (wanted.current, wanted.earlier) {
            return false;
        }
        self.paths.clone_from(&wanted.paths);
        self.until = Instant::now() + LEASE;
        true
    }

    /// Returns the container for a request, if the request is diverted.
    pub(crate) fn choose(&self, key: PathKey) -> Option<(Side, &Arc<Replica>)> {
        // Both must have room. Otherwise the slower one would get fewer of the requests.
        let has_room = [&self.current, &self.earlier].iter().all(|container| container.in_flight() < MAX_IN_FLIGHT);
        if !has_room || !self.paths.contains(&key) || Instant::now() >= self.until {
            return None;
        }
        Some(if rand::random() { (Side::Current, &self.current) } else { (Side::Earlier, &self.earlier) })
    }
}
