//! Counts connections, in all and by address, so that one client cannot take every place.

use std::collections::HashMap;
use std::io;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;

use parking_lot::Mutex;

use crate::limits::Limits;

/// How many there are, and how many of each address. Balancers have none.
#[derive(Default)]
pub(crate) struct Crowd(Mutex<(usize, HashMap<Option<IpAddr>, usize>)>);

/// One connection, or one request of HTTP/2: each of those takes a connection to a replica.
pub(super) struct Place(Arc<Crowd>, pub(super) Option<IpAddr>);

impl Crowd {
    pub(super) fn enter(self: &Arc<Self>, address: Option<IpAddr>, limits: &Limits) -> io::Result<Place> {
        // Whoever has one address of IPv6 has all that begin with the same 64 bits.
        let address = address.map(|it| if let IpAddr::V6(it) = it { Ipv6Addr::from_bits(it.to_bits() >> 64 << 64).into() } else { it });
        let (all, each) = &mut *self.0.lock();
        if *all >= limits.connections || (address.is_some() && each.get(&address) >= Some(&limits.per_address)) {
            return Err(io::ErrorKind::QuotaExceeded.into());
        }
        *all += 1;
        *each.entry(address).or_default() += 1;
        Ok(Place(Arc::clone(self), address))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.lock().0 == 0
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let (all, each) = &mut *self.0.0.lock();
        *all -= 1;
        if let Some(more @ 2..) = each.remove(&self.1) {
            each.insert(self.1, more - 1);
        }
    }
}
