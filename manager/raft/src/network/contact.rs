//! Logs changes in the health of a peer. Calls are retried several times per second, so logging
//! each failure would flood the log.

use std::sync::{Arc, Mutex, PoisonError};

use openraft::errors::RPCError;

use super::matched::Reverted;
use crate::types::Types;

/// The health of a peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Answers {
    /// The peer responds normally.
    Well,
    /// The peer does not respond, or not in time.
    Not,
    /// The peer has lost entries that it acknowledged.
    Reverted,
}

/// The last logged health of one peer. Clones share the state.
#[derive(Debug, Clone)]
pub(crate) struct Contact(Arc<Mutex<Answers>>);

impl Default for Contact {
    fn default() -> Self {
        Self(Arc::new(Mutex::new(Answers::Well)))
    }
}

impl Contact {
    /// Sets the state and returns whether it changed.
    fn is_new(&self, now: Answers) -> bool {
        std::mem::replace(&mut *self.0.lock().unwrap_or_else(PoisonError::into_inner), now) != now
    }

    /// Records a successful call.
    pub(crate) fn well(&self, manager: u64, address: &str) {
        if self.is_new(Answers::Well) {
            tracing::info!(manager, address, "a manager is responding again");
        }
    }

    /// Records a failed call.
    pub(crate) fn lost(&self, manager: u64, address: &str, error: &RPCError<Types>) {
        if self.is_new(Answers::Not) {
            tracing::warn!(manager, address, %error, "a manager is not responding; retrying until it does");
        }
    }

    /// Records that the peer lost acknowledged entries.
    pub(crate) fn reverted(&self, manager: u64, address: &str, error: Reverted) {
        if self.is_new(Answers::Reverted) {
            tracing::error!(manager, address, %error, "a manager is excluded from replication");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_change_is_news() {
        let (contact, other) = (Contact::default(), Contact::default());
        let told = [Answers::Well, Answers::Not, Answers::Not, Answers::Reverted, Answers::Well].map(|now| contact.clone().is_new(now));
        assert_eq!(told, [false, true, false, true, true]);
        assert!(other.is_new(Answers::Not), "another manager");
    }
}
