//! Limits the connections and requests of unauthenticated clients, per address and in total.
//!
//! A new connection or request is always admitted. If that exceeds a limit, the oldest one is
//! evicted to make space. A host that floods a port therefore blocks only itself.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::net::{IpAddr, Ipv6Addr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};

use futures::FutureExt as _;
use tokio::sync::oneshot;

/// Limits one kind of connection or request.
pub struct ConnectionLimiter {
    /// The limit per source address.
    each: usize,
    /// The total limit.
    all: usize,
    table: Mutex<Table>,
}

#[derive(Default)]
struct Table {
    next: u64,
    /// The entries, oldest first. Dropping a sender evicts its entry.
    entries: BTreeMap<u64, (IpAddr, oneshot::Sender<()>)>,
    /// The entries of each address, oldest first.
    by_address: HashMap<IpAddr, VecDeque<u64>>,
}

/// The slot of one admitted connection or request. Dropping it frees the slot.
pub struct ConnectionSlot {
    number: u64,
    limiter: Arc<ConnectionLimiter>,
    eviction: oneshot::Receiver<()>,
    is_evicted: bool,
}

impl ConnectionLimiter {
    /// Creates a limiter with a limit for each address and one for all addresses together.
    #[must_use]
    pub fn new(each: usize, all: usize) -> Arc<Self> {
        Arc::new(Self { each, all, table: Mutex::default() })
    }

    /// Admits a connection or request, and evicts an older one if a limit is exceeded.
    pub fn admit(self: &Arc<Self>, address: IpAddr) -> ConnectionSlot {
        let address = source_key(address);
        let (sender, eviction) = oneshot::channel();
        let mut table = self.table();
        let number = table.next;
        table.next += 1;
        table.entries.insert(number, (address, sender));
        let of_address = table.by_address.entry(address).or_default();
        of_address.push_back(number);
        let too_many = of_address.len() > self.each;
        let oldest = if too_many { of_address.front().copied() } else { None };
        let oldest = oldest.or_else(|| (table.entries.len() > self.all).then(|| table.entries.keys().next().copied()).flatten());
        if let Some(oldest) = oldest {
            table.remove(oldest);
        }
        ConnectionSlot { number, limiter: Arc::clone(self), eviction, is_evicted: false }
    }

    fn table(&self) -> MutexGuard<'_, Table> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Table {
    fn remove(&mut self, number: u64) {
        let Some((address, _)) = self.entries.remove(&number) else { return };
        if let Some(numbers) = self.by_address.get_mut(&address) {
            numbers.retain(|other| *other != number);
            if numbers.is_empty() {
                self.by_address.remove(&address);
            }
        }
    }
}

impl ConnectionSlot {
    /// Completes when this slot is evicted. It may be called again afterwards.
    pub async fn evicted(&mut self) {
        std::future::poll_fn(|cx| self.poll_evicted(cx)).await;
    }

    /// The polling form of [`ConnectionSlot::evicted`].
    pub fn poll_evicted(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        self.is_evicted = self.is_evicted || self.eviction.poll_unpin(cx).is_ready();
        if self.is_evicted { Poll::Ready(()) } else { Poll::Pending }
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        self.limiter.table().remove(self.number);
    }
}

/// Returns the key for the per-address limit: the IPv4 address, or the IPv6 /64 network, since one
/// host usually has a whole /64.
fn source_key(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() & !u128::from(u64::MAX)).into(),
        IpAddr::V4(address) => address.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_admitted(slot: &mut ConnectionSlot) -> bool {
        slot.evicted().now_or_never().is_none()
    }

    #[test]
    fn an_address_at_its_limit_evicts_its_own_oldest_entry() {
        let limiter = ConnectionLimiter::new(2, 100);
        let enter = |address: &str| limiter.admit(address.parse().unwrap());
        let mut other = enter("10.0.0.2");
        let [mut first, mut second, mut third] = ["10.0.0.1"; 3].map(enter);
        assert!(!is_admitted(&mut first) && is_admitted(&mut second) && is_admitted(&mut third) && is_admitted(&mut other));
        drop(second);
        let mut fourth = enter("::ffff:10.0.0.1");
        assert!(is_admitted(&mut third) && is_admitted(&mut fourth), "a slot was free");
    }

    #[test]
    fn the_total_limit_applies_across_addresses() {
        let limiter = ConnectionLimiter::new(2, 3);
        let mut slots: Vec<ConnectionSlot> =
            (1..=4).map(|host| limiter.admit(Ipv6Addr::new(0xfd00, 0, 0, host, 0, 0, 0, 1).into())).collect();
        let admitted: Vec<bool> = slots.iter_mut().map(is_admitted).collect();
        assert_eq!(admitted, [false, true, true, true]);
        slots.clear();
        assert!(limiter.table().entries.is_empty() && limiter.table().by_address.is_empty());
    }
}
