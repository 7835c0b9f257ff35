//! Logs changes in the health of a peer. Calls are retried several times per second, so logging
//! each failure would flood the log.

use std::sync::{Arc, Mutex, PoisonError};

use openraft::errors::RPCError;

use super::log_reversion::LogReverted;
use crate::types::TypeConfig;

/// The health of a peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PeerState {
    /// The peer responds normally.
    Healthy,
    /// The peer does not respond, or not in time.
    Unresponsive,
    /// The peer has lost entries that it acknowledged.
    Reverted,
}

/// The last logged health of one peer. Clones share the state.
#[derive(Debug, Clone)]
pub(crate) struct PeerHealth(Arc<Mutex<PeerState>>);

impl Default for PeerHealth {
    fn default() -> Self {
        Self(Arc::new(Mutex::new(PeerState::Healthy)))
    }
}

impl PeerHealth {
    /// Sets the state and returns whether it changed.
    fn transition_to(&self, now: PeerState) -> bool {
        std::mem::replace(&mut *self.0.lock().unwrap_or_else(PoisonError::into_inner), now) != now
    }

    /// Records a successful call.
    pub(crate) fn record_success(&self, manager: u64, address: &str) {
        if self.transition_to(PeerState::Healthy) {
            tracing::info!(manager, address, "a manager is responding again");
        }
    }

    /// Records a failed call.
    pub(crate) fn record_failure(&self, manager: u64, address: &str, error: &RPCError<TypeConfig>) {
        if self.transition_to(PeerState::Unresponsive) {
            tracing::warn!(manager, address, %error, "a manager is not responding; retrying until it does");
        }
    }

    /// Records that the peer lost acknowledged entries.
    pub(crate) fn record_reversion(&self, manager: u64, address: &str, error: LogReverted) {
        if self.transition_to(PeerState::Reverted) {
            tracing::error!(manager, address, %error, "a manager is excluded from replication");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_change_is_logged() {
        let (contact, other) = (PeerHealth::default(), PeerHealth::default());
        let told = [PeerState::Healthy, PeerState::Unresponsive, PeerState::Unresponsive, PeerState::Reverted, PeerState::Healthy]
            .map(|now| contact.clone().transition_to(now));
        assert_eq!(told, [false, true, false, true, true]);
        assert!(other.transition_to(PeerState::Unresponsive), "another manager");
    }
}
