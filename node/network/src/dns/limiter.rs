//! Limits concurrent operations in total and per container, so that one container cannot use up a
//! host's capacity.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex, PoisonError};

/// A concurrency limiter with a per-container limit.
#[derive(Debug)]
pub(super) struct Limiter {
    most: usize,
    most_each: usize,
    taken: Arc<Mutex<BTreeMap<Ipv4Addr, usize>>>,
}

/// A permit for one operation. It is released when dropped.
#[derive(Debug)]
pub(super) struct LimiterPermit {
    requester: Ipv4Addr,
    taken: Arc<Mutex<BTreeMap<Ipv4Addr, usize>>>,
}

impl Limiter {
    /// Creates a limiter with `most` permits, of which each container may hold a quarter.
    pub(super) fn new(most: usize) -> Self {
        Self { most, most_each: most / 4, taken: Arc::default() }
    }

    /// Returns a permit, or `None` if the total or the container's limit is reached.
    pub(super) fn try_acquire(&self, requester: Ipv4Addr) -> Option<LimiterPermit> {
        let mut taken = self.taken.lock().unwrap_or_else(PoisonError::into_inner);
        let own = taken.get(&requester).copied().unwrap_or(0);
        if own >= self.most_each || taken.values().sum::<usize>() >= self.most {
            return None;
        }
        taken.insert(requester, own + 1);
        Some(LimiterPermit { requester, taken: Arc::clone(&self.taken) })
    }
}

impl Drop for LimiterPermit {
    fn drop(&mut self) {
        let mut taken = self.taken.lock().unwrap_or_else(PoisonError::into_inner);
        match taken.get_mut(&self.requester) {
            Some(own) if *own > 1 => *own -= 1,
            _ => drop(taken.remove(&self.requester)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_container_cannot_take_every_permit() {
        let limiter = Limiter::new(8);
        let requester = |last| Ipv4Addr::new(10, 0, 0, last);
        let greedy: Vec<LimiterPermit> = std::iter::from_fn(|| limiter.try_acquire(requester(1))).collect();
        assert_eq!(greedy.len(), 2);
        let others: Vec<LimiterPermit> = (2..20).filter_map(|last| limiter.try_acquire(requester(last))).collect();
        assert_eq!(others.len(), 6);
        drop(greedy);
        assert!(limiter.try_acquire(requester(1)).is_some());
        drop(others);
        assert!(limiter.taken.lock().unwrap().is_empty());
    }
}
