//! Limits connections in total and per address, so that one client cannot use up the router's
//! capacity.

use std::collections::HashMap;
use std::io;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;

use parking_lot::Mutex;

use crate::limits::Limits;

/// The total number of connections and the number per address. Connections from load balancers are
/// counted under `None`, which has no per-address limit.
#[derive(Default)]
pub(crate) struct ConnectionLimiter(Mutex<(usize, HashMap<Option<IpAddr>, usize>)>);

/// A permit for one connection or one HTTP/2 request, each of which may need an upstream
/// connection.
pub(super) struct ConnectionPermit(Arc<ConnectionLimiter>, pub(super) Option<IpAddr>);

impl ConnectionLimiter {
    pub(super) fn try_acquire(self: &Arc<Self>, address: Option<IpAddr>, limits: &Limits) -> io::Result<ConnectionPermit> {
        // IPv6 clients are grouped by /64, because one client usually controls the whole prefix.
        let address = address.map(|it| if let IpAddr::V6(it) = it { Ipv6Addr::from_bits(it.to_bits() >> 64 << 64).into() } else { it });
        let (all, each) = &mut *self.0.lock();
        if *all >= limits.connections || (address.is_some() && each.get(&address) >= Some(&limits.per_address)) {
            return Err(io::ErrorKind::QuotaExceeded.into());
        }
        *all += 1;
        *each.entry(address).or_default() += 1;
        Ok(ConnectionPermit(Arc::clone(self), address))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.lock().0 == 0
    }
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        let (all, each) = &mut *self.0.0.lock();
        *all -= 1;
        if let Some(more @ 2..) = each.remove(&self.1) {
            each.insert(self.1, more - 1);
        }
    }
}
