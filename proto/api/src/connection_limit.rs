//! Limits the connections and requests of unauthenticated clients, per address and in total.
//!
//! A new one is always admitted, and the oldest is evicted to make space. A host that floods a
//! manager's port therefore blocks only itself.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::net::{IpAddr, Ipv6Addr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};

use futures::FutureExt as _;
use tokio::sync::oneshot;

/// Limits one kind of connection or request.
pub(crate) struct ConnectionLimiter {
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
    inside: BTreeMap<u64, (IpAddr, oneshot::Sender<()>)>,
    /// The entries of each address, oldest first.
    by_address: HashMap<IpAddr, VecDeque<u64>>,
}

/// The slot of one admitted connection or request. Dropping it frees the slot.
pub(crate) struct ConnectionSlot {
    number: u64,
    crowd: Arc<ConnectionLimiter>,
    sent_away: oneshot::Receiver<()>,
    is_over: bool,
}

impl ConnectionLimiter {
    pub(crate) fn new(each: usize, all: usize) -> Arc<Self> {
        Arc::new(Self { each, all, table: Mutex::default() })
    }

    /// Admits a connection or request, and evicts an older one if a limit is exceeded.
    pub(crate) fn admit(self: &Arc<Self>, address: IpAddr) -> ConnectionSlot {
        let address = source_key(address);
        let (sender, sent_away) = oneshot::channel();
        let mut table = self.table();
        let number = table.next;
        table.next += 1;
        table.inside.insert(number, (address, sender));
        let of_address = table.by_address.entry(address).or_default();
        of_address.push_back(number);
        let too_many = of_address.len() > self.each;
        let oldest = if too_many { of_address.front().copied() } else { None };
        let oldest = oldest.or_else(|| (table.inside.len() > self.all).then(|| table.inside.keys().next().copied()).flatten());
        if let Some(oldest) = oldest {
            table.remove(oldest);
        }
        ConnectionSlot { number, crowd: Arc::clone(self), sent_away, is_over: false }
    }

    fn table(&self) -> MutexGuard<'_, Table> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Table {
    fn remove(&mut self, number: u64) {
        let Some((address, _)) = self.inside.remove(&number) else { return };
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
    pub(crate) async fn evicted(&mut self) {
        std::future::poll_fn(|cx| self.poll_evicted(cx)).await;
    }

    /// The polling form of [`ConnectionSlot::evicted`].
    pub(crate) fn poll_evicted(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        self.is_over = self.is_over || self.sent_away.poll_unpin(cx).is_ready();
        if self.is_over { Poll::Ready(()) } else { Poll::Pending }
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        self.crowd.table().remove(self.number);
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

    fn is_admitted(guest: &mut ConnectionSlot) -> bool {
        guest.evicted().now_or_never().is_none()
    }

    #[test]
    fn an_address_at_its_limit_evicts_its_own_oldest_entry() {
        let crowd = ConnectionLimiter::new(2, 100);
        let enter = |address: &str| crowd.admit(address.parse().unwrap());
        let mut other = enter("10.0.0.2");
        let [mut first, mut second, mut third] = ["10.0.0.1"; 3].map(enter);
        assert!(!is_admitted(&mut first) && is_admitted(&mut second) && is_admitted(&mut third) && is_admitted(&mut other));
        drop(second);
        let mut fourth = enter("::ffff:10.0.0.1");
        assert!(is_admitted(&mut third) && is_admitted(&mut fourth), "a slot was free");
    }

    #[test]
    fn the_total_limit_applies_across_addresses() {
        let crowd = ConnectionLimiter::new(2, 3);
        let mut guests: Vec<ConnectionSlot> =
            (1..=4).map(|host| crowd.admit(Ipv6Addr::new(0xfd00, 0, 0, host, 0, 0, 0, 1).into())).collect();
        let there: Vec<bool> = guests.iter_mut().map(is_admitted).collect();
        assert_eq!(there, [false, true, true, true]);
        guests.clear();
        assert!(crowd.table().inside.is_empty() && crowd.table().by_address.is_empty());
    }
}
