//! Pauses openraft's ticker while it is not needed. The ticker otherwise wakes up 20 times per
//! second to check whether a heartbeat or an election is due.
//!
//! On the leader, this module triggers the heartbeats instead. On a follower, it resumes the ticker
//! when the leader lease expires, which is before any election is due.

use std::time::Duration;

use openraft::async_runtime::{Instant as _, WatchReceiver as _};
use openraft::errors::Fatal;

use super::config::Timing;
use crate::machine::StateMachine;
use crate::types::TypeConfig;

type Raft = openraft::Raft<TypeConfig, StateMachine>;

/// Controls the ticker until Raft stops.
pub(super) async fn run(raft: Raft, timing: Timing) {
    let mut server = raft.server_metrics();
    loop {
        let (leads, follows) = {
            let server = server.borrow_and_update();
            (server.state.is_leader(), server.current_leader.is_some_and(|leader| leader != server.id))
        };
        let rest = match (leads, follows) {
            (true, _) => raft.trigger().heartbeat().await.map(|()| Some(timing.heartbeat)),
            (false, true) => lease_left(&raft, timing.election_max).await,
            (false, false) => Ok(None),
        };
        let Ok(rest) = rest else { return };
        raft.runtime_config().tick(rest.is_none());
        if let Ok(Err(_)) = tokio::time::timeout(rest.unwrap_or(timing.heartbeat), server.changed()).await {
            return;
        }
    }
}

async fn lease_left(raft: &Raft, lease: Duration) -> Result<Option<Duration>, Fatal<TypeConfig>> {
    let heard = raft.with_raft_state(|state| state.vote_last_modified()).await?;
    Ok(heard.and_then(|heard| lease.checked_sub(heard.elapsed())))
}
