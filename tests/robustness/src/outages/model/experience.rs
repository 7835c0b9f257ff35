//! What the clients of one service have experienced.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use crate::hosts::Host;
use crate::outages::stack::Service;

/// An outage ends when no request has failed for this long. It can therefore affect only one replica or host.
const RECOVERY: Duration = Duration::from_secs(6);

/// A request that has ended. The times are those since the run began.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Request {
    pub(crate) service: Service,
    /// The host to which it was sent.
    pub(crate) host: Host,
    pub(crate) began: Duration,
    pub(crate) ended: Duration,
    pub(crate) is_served: bool,
}

#[derive(Default)]
pub(super) struct Experience {
    /// The last request through each host that works.
    latest: BTreeMap<Host, Request>,
    /// The last series of failures through those hosts.
    outage: Option<Range<Duration>>,
    /// The end of the last failure through any host.
    last_failure: Duration,
}

impl Experience {
    pub(super) fn note(&mut self, request: Request, is_host_lost: bool) {
        if !request.is_served {
            self.last_failure = self.last_failure.max(request.ended);
        }
        if is_host_lost {
            self.latest.remove(request.host);
            return;
        }
        self.latest.insert(request.host, request);
        if !request.is_served {
            let continued = self.outage.take().filter(|outage| request.began <= outage.end + RECOVERY);
            self.outage = Some(continued.map_or(request.began..request.ended, |outage| outage.start..outage.end.max(request.ended)));
        }
    }

    pub(super) fn outage(&self) -> Option<Range<Duration>> {
        self.outage.clone()
    }

    pub(super) fn forget_outage(&mut self) {
        self.outage = None;
    }

    pub(super) fn last_failure(&self) -> Duration {
        self.last_failure
    }

    pub(super) fn failing_hosts(&self) -> Vec<Host> {
        self.latest.values().filter(|request| !request.is_served).map(|request| request.host).collect()
    }

    pub(super) fn is_failing(&self) -> bool {
        !self.failing_hosts().is_empty()
    }

    /// Returns whether the last request through each host began after a time, and was served.
    pub(super) fn is_served_since(&self, time: Duration) -> bool {
        !self.latest.is_empty() && self.latest.values().all(|request| request.is_served && request.began >= time)
    }
}
