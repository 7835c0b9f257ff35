//! Halves the rate of heartbeats while nothing is written and all members respond promptly. The election timeouts stay
//! the same, so a lost leader is replaced as quickly as ever.

use std::time::Duration;

use openraft::async_runtime::{Instant as _, WatchReceiver as _};

use super::config::Timing;
use crate::machine::StateMachine;
use crate::types::TypeConfig;

/// The number of uneventful intervals after which the group is quiet.
const CALM_INTERVALS: u32 = 10;

/// Sends the heartbeats of a quiet group, and leaves them to openraft otherwise. Returns when Raft stops.
pub(super) async fn run(raft: openraft::Raft<TypeConfig, StateMachine>, timing: Timing) {
    let (interval, mut server, mut calm) = (timing.heartbeat * 2, raft.server_metrics(), Calm::default());
    // The leader's lease must outlast the interval and a response.
    if interval + timing.heartbeat > timing.election_max {
        return;
    }
    loop {
        let is_leader = server.borrow_and_update().state.is_leader();
        let (last_index, longest_silence) = activity(&raft);
        let is_quiet = calm.observe(last_index, is_leader && longest_silence < interval + timing.heartbeat);
        if raft.runtime_config().is_tick_enabled() == is_quiet {
            raft.runtime_config().tick(!is_quiet);
        }
        if is_quiet && raft.trigger().heartbeat().await.is_err() {
            return;
        }
        tokio::select! {
            () = cluster_async::tick(interval), if is_leader => {}
            changed = server.changed() => if changed.is_err() { return },
        }
    }
}

/// Returns the last log index, and the longest time for which another member has not responded.
fn activity(raft: &openraft::Raft<TypeConfig, StateMachine>) -> (Option<u64>, Duration) {
    let metrics = raft.metrics();
    let metrics = metrics.borrow_watched();
    let others = metrics.heartbeat.iter().flatten().filter(|(member, _)| **member != metrics.id);
    (metrics.last_log_index, others.map(|(_, at)| at.map_or(Duration::MAX, |at| at.elapsed())).max().unwrap_or_default())
}

#[derive(Default)]
struct Calm {
    last_index: Option<u64>,
    intervals: u32,
}

impl Calm {
    /// Counts an interval, and returns whether the group is quiet.
    fn observe(&mut self, last_index: Option<u64>, is_prompt: bool) -> bool {
        let is_calm = std::mem::replace(&mut self.last_index, last_index) == last_index && is_prompt;
        self.intervals = if is_calm { self.intervals.saturating_add(1) } else { 0 };
        self.intervals >= CALM_INTERVALS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_or_a_late_response_restores_the_full_rate_for_a_while() {
        let mut calm = Calm::default();
        for (index, is_prompt) in [(1, true), (2, true), (2, false)] {
            assert!(!calm.observe(Some(index), is_prompt));
            assert_eq!((0..20).position(|_| calm.observe(Some(index), true)), Some(9));
        }
    }
}
