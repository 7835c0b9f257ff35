//! Proposals and linearizable reads.
//!
//! A proposal is retried while this manager is the leader or no leader is known. This is safe,
//! because an atomic entry is applied only once per request id. If another manager is the leader,
//! the error contains its address.

use std::time::Duration;

use cluster_types::limits::MAX_ENTRY_BYTES;
use cluster_types::{Entry, Rejection, Version};
use openraft::errors::{ClientWriteError, ForwardToLeader, LinearizableReadError, RaftError};
use tokio::time::{Instant, sleep, timeout_at};

use super::Raft;
use super::error::ProposeError;
use crate::types::{Command, TypeConfig};

/// The interval between attempts while there is no leader.
const RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// A committed and applied entry. Every later view on this manager includes it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Committed {
    /// The entry's log index.
    pub index: Version,
    /// The result of each change, in order.
    pub outcomes: Vec<Result<(), Rejection>>,
}

/// How to proceed after a failed attempt.
enum RetryDecision {
    /// Retry, because this manager may soon be the leader.
    Retry,
    /// Return the error, because retrying on this manager cannot succeed.
    GiveUp(ProposeError),
}

impl Raft {
    /// Proposes an entry and waits until it is committed and applied on this manager.
    ///
    /// # Errors
    /// See [`ProposeError`]. Each variant documents whether the entry may have been applied.
    pub async fn propose(&self, entry: &Entry) -> Result<Committed, ProposeError> {
        let command = Command::encode(entry).map_err(|error| ProposeError::Unavailable(error.to_string()))?;
        let (size, limit) = (command.size(), MAX_ENTRY_BYTES);
        if size > limit {
            return Err(ProposeError::TooLarge { size, limit });
        }
        if *self.inner.log.full().borrow() {
            return Err(ProposeError::Unavailable(
                "this manager's disk is full; free some space, and writes will resume automatically".into(),
            ));
        }
        let deadline = Instant::now() + self.inner.config.timing.propose;
        let mut tried = false;
        loop {
            match timeout_at(deadline, self.inner.writes.write(command.clone())).await {
                Ok(Ok(written)) => return written.data.0.ok_or_else(|| ProposeError::Unavailable("raft returned no result".into())),
                Ok(Err(error)) => self.handle_write_error(error, deadline, &mut tried)?,
                Err(_) => return Err(ProposeError::Timeout),
            }
            sleep(RETRY_INTERVAL).await;
        }
    }

    /// Waits until this manager has applied every entry that was committed at the time of the call
    /// (Raft's `ReadIndex`), and returns the log index. A view taken afterward is up to date. Only
    /// the leader can do this.
    ///
    /// # Errors
    /// Returns `NotLeader`, `Timeout`, or `Unavailable` if Raft has stopped. Retrying is always
    /// safe.
    pub async fn barrier(&self) -> Result<Version, ProposeError> {
        let deadline = Instant::now() + self.inner.config.timing.propose;
        loop {
            match timeout_at(deadline, self.inner.read_index.confirm()).await {
                Ok(Ok(index)) => return Ok(index),
                Ok(Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(forward)))) => match self.handle_forward(&forward) {
                    RetryDecision::GiveUp(error) => return Err(error),
                    RetryDecision::Retry if Instant::now() + RETRY_INTERVAL >= deadline => {
                        return Err(ProposeError::NotLeader { leader: None });
                    }
                    RetryDecision::Retry => {}
                },
                Ok(Err(RaftError::APIError(LinearizableReadError::QuorumNotEnough(_)))) => {}
                Ok(Err(RaftError::Fatal(fatal))) => return Err(ProposeError::Unavailable(format!("raft has stopped: {fatal}"))),
                Err(_) => return Err(ProposeError::Timeout),
            }
            sleep(RETRY_INTERVAL).await;
        }
    }

    /// Returns `Ok` if a failed write should be retried. `tried` records that an earlier attempt
    /// may have been committed.
    fn handle_write_error(
        &self,
        error: RaftError<TypeConfig, ClientWriteError<TypeConfig>>,
        deadline: Instant,
        tried: &mut bool,
    ) -> Result<(), ProposeError> {
        let forward = match error {
            RaftError::Fatal(fatal) => return Err(ProposeError::Unavailable(format!("raft has stopped: {fatal}"))),
            RaftError::APIError(ClientWriteError::ForwardToLeader(forward)) => forward,
            RaftError::APIError(ClientWriteError::LogEntryDiscarded(forward)) => {
                *tried = true;
                forward
            }
            RaftError::APIError(error @ (ClientWriteError::ChangeMembershipError(_) | ClientWriteError::PreconditionFailed(_))) => {
                return Err(ProposeError::Unavailable(error.to_string()));
            }
        };
        match self.handle_forward(&forward) {
            RetryDecision::GiveUp(error) => Err(error),
            RetryDecision::Retry if Instant::now() + RETRY_INTERVAL < deadline => Ok(()),
            RetryDecision::Retry if *tried => Err(ProposeError::Timeout),
            RetryDecision::Retry => Err(ProposeError::NotLeader { leader: None }),
        }
    }

    fn handle_forward(&self, forward: &ForwardToLeader<TypeConfig>) -> RetryDecision {
        match (forward.leader_id, &forward.leader_node) {
            (Some(leader), Some(node)) if leader != self.inner.config.raft_id => {
                RetryDecision::GiveUp(ProposeError::NotLeader { leader: node.addr.parse().ok() })
            }
            // There is no leader, or this manager is the leader and is waiting for its lease.
            _ => RetryDecision::Retry,
        }
    }
}
