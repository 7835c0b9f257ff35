//! Detects the death of the leader's process immediately, without waiting for its lease to expire.
//!
//! Each follower keeps an idle streaming call open to the leader. The kernel closes the connection
//! when the process exits. If reconnecting also fails, the follower considers the leader dead. Once
//! a majority of the voters agrees, one of them starts an election, and the voters that agreed
//! ignore the old leader's lease. The same happens if a majority has no leader at all, for example
//! after a split vote.
//!
//! A network partition closes no connections, so the lease applies as usual there. This module
//! cannot cause two leaders: it only decides when an election starts, and reads do not rely on
//! leases.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use openraft::async_runtime::WatchReceiver;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tonic::Code;

use super::leadership::Leadership;
use crate::machine::StateMachine;
use crate::network::client::Peers;
use crate::network::wire::decode_payload;
use crate::types::TypeConfig;

/// The delay between candidates. Managers start elections one after another, in id order, to avoid
/// split votes.
const ELECTION_STAGGER: Duration = Duration::from_millis(30);
/// When another manager asks whether the leader is down, this manager waits this long to detect the
/// failure itself before it responds.
const AGREEMENT_TIMEOUT: Duration = Duration::from_millis(100);
/// The base interval between attempts while no leader is elected.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// How many times the maximum backoff doubles. It reaches 3.2 s, well above the election timeouts
/// of the other managers.
const MAX_BACKOFF_DOUBLINGS: u32 = 5;
/// The id that is sent in place of the dead leader's id when there is no leader at all. No manager
/// has this id.
const NO_LEADER: u64 = 0;

/// Tracks whether this manager considers the leader's process dead.
pub struct LeaderWatch {
    gone: watch::Sender<Option<u64>>,
    leadership: watch::Receiver<Leadership>,
}

impl LeaderWatch {
    /// Creates a watch that considers no leader dead.
    pub(crate) fn new(leadership: watch::Receiver<Leadership>) -> Self {
        Self { gone: watch::Sender::new(None), leadership }
    }

    /// Returns the id of the leader that this manager considers dead, if any.
    #[must_use]
    pub fn dead_leader(&self) -> Option<u64> {
        *self.gone.borrow()
    }

    /// Returns whether this manager agrees to an election without waiting for the lease of
    /// `leader`. It agrees if it also considers that leader dead, or if it has no leader. A manager
    /// can be without a leader if two candidates ran at once and the winner then stepped down for
    /// the other one. Waits briefly for either condition.
    pub(crate) async fn agrees(&self, leader: u64) -> bool {
        let (mut gone, mut leadership) = (self.gone.subscribe(), self.leadership.clone());
        tokio::select! {
            noticed = gone.wait_for(|gone| *gone == Some(leader)) => noticed.is_ok(),
            nobody = leadership.wait_for(|seen| seen.leader.is_none()) => nobody.is_ok(),
            () = sleep(AGREEMENT_TIMEOUT) => false,
        }
    }
}

/// Watches each successive leader until Raft stops.
pub(super) async fn run(
    vigil: Arc<LeaderWatch>,
    raft: openraft::Raft<TypeConfig, StateMachine>,
    mut leadership: watch::Receiver<Leadership>,
    peers: Peers,
) {
    loop {
        let now = *leadership.borrow_and_update();
        let known = now.leader;
        if known.is_some() {
            vigil.gone.send_replace(None);
        }
        if known.is_some_and(|(leader, _)| leader == peers.id) {
            if leadership.changed().await.is_err() {
                return;
            }
            continue;
        }
        let mut following = leadership.clone();
        let watching = async {
            if let Some((leader, address)) = known {
                wait_for_leader_exit(&peers, leader, address).await;
                tracing::warn!(leader, "the leader's process is down");
                vigil.gone.send_replace(Some(leader));
            } else {
                // No leader is known. Wait briefly, because an election may be in progress, or the
                // next message may identify the leader.
                sleep(RETRY_INTERVAL * 2).await;
            }
            replace_leader(&raft, &peers, &leadership, known).await;
        };
        // No leader is known during an election, so keep treating the old leader as dead until a
        // new one is elected.
        let other = following.wait_for(|seen| seen.leader.is_some() && (seen.leader != known || seen.term != now.term));
        tokio::select! {
            other = other => if other.is_err() { return },
            // The leader came back before another one was elected.
            () = watching => {}
        }
    }
}

/// Waits until the leader's process is down.
async fn wait_for_leader_exit(peers: &Peers, leader: u64, address: SocketAddr) {
    let (mut stub, label) = peers.stub(leader, address);
    let Ok(message) = label.encode(&()) else { return std::future::pending().await };
    loop {
        match stub.follow(message.clone()).await {
            Ok(call) => {
                // The stream carries no data. Only its end matters.
                let mut silence = call.into_inner();
                while let Ok(Some(_)) = silence.message().await {}
            }
            Err(status) if status.code() == Code::Unavailable => return,
            // The leader responded, so it is alive, although it may not recognize the recipient id
            // yet.
            Err(_) => sleep(RETRY_INTERVAL).await,
        }
    }
}

/// Starts an election whenever it is this manager's turn and a majority agrees. Returns when the
/// old leader responds again.
async fn replace_leader(
    raft: &openraft::Raft<TypeConfig, StateMachine>,
    peers: &Peers,
    leadership: &watch::Receiver<Leadership>,
    gone: Option<(u64, SocketAddr)>,
) {
    let leader = gone.map_or(NO_LEADER, |(leader, _)| leader);
    let mut term = leadership.borrow().term;
    for round in 1.. {
        let voters = voters(raft);
        let others = voters.keys().filter(|id| **id != leader);
        let rank = others.clone().position(|id| *id == peers.id).and_then(|rank| u32::try_from(rank).ok());
        sleep(ELECTION_STAGGER * rank.unwrap_or(0)).await;
        let newest = leadership.borrow().term;
        // A newer term means that another manager is already a candidate.
        let turn = rank.is_some() && std::mem::replace(&mut term, newest) == newest;
        if turn && majority_agrees(peers, leader, &voters).await && raft.trigger().elect(false).await.is_err() {
            return;
        }
        sleep(election_backoff(round, rand::random())).await;
        if let Some((leader, address)) = gone
            && is_reachable(peers, leader, address).await
        {
            return;
        }
    }
}

/// Returns the backoff after `tries` attempts. Every election raises the term, which invalidates
/// the votes and pre-votes of other candidates. A candidate that cannot win because its log is
/// shorter must therefore leave the others enough time. `chance` (0 to 1) adds jitter, so that two
/// candidates do not stay in lockstep.
fn election_backoff(tries: u32, chance: f64) -> Duration {
    RETRY_INTERVAL / 2 + (RETRY_INTERVAL * 2_u32.pow(tries.min(MAX_BACKOFF_DOUBLINGS))).mul_f64(chance)
}

fn voters(raft: &openraft::Raft<TypeConfig, StateMachine>) -> BTreeMap<u64, SocketAddr> {
    let metrics = raft.server_metrics();
    let metrics = metrics.borrow_watched();
    let membership = metrics.membership_config.membership();
    membership.voter_ids().filter_map(|id| Some((id, membership.get_node(&id)?.addr.parse().ok()?))).collect()
}

/// Returns whether the leader is reachable again.
async fn is_reachable(peers: &Peers, leader: u64, address: SocketAddr) -> bool {
    let (mut stub, label) = peers.stub(leader, address);
    let Ok(message) = label.encode(&()) else { return false };
    stub.follow(message).await.is_ok()
}

/// Returns whether a majority of the voters, including this one, considers the leader dead.
async fn majority_agrees(peers: &Peers, leader: u64, voters: &BTreeMap<u64, SocketAddr>) -> bool {
    let majority = voters.len() / 2 + 1;
    let others = voters.iter().filter(|(id, _)| **id != leader && **id != peers.id);
    let mut answers: FuturesUnordered<_> = others.map(|(id, address)| voter_agrees(peers, leader, *id, *address)).collect();
    let mut agreeing = 1;
    while agreeing < majority {
        match answers.next().await {
            Some(true) => agreeing += 1,
            Some(false) => {}
            None => return false,
        }
    }
    true
}

async fn voter_agrees(peers: &Peers, leader: u64, id: u64, address: SocketAddr) -> bool {
    let (mut stub, label) = peers.stub(id, address);
    let Ok(message) = label.encode(&leader) else { return false };
    let answer = timeout(AGREEMENT_TIMEOUT * 2, stub.gone(message)).await;
    matches!(answer, Ok(Ok(answer)) if decode_payload(answer.get_ref()).unwrap_or(false))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_election_backoff_grows_beyond_the_election_timeout() {
        let longest: Vec<Duration> = (0..10).map(|tries| election_backoff(tries, 1.0)).collect();
        assert!(longest.is_sorted() && longest[0] < RETRY_INTERVAL * 2);
        assert!(longest[9] > super::super::config::Timing::default().election_max * 3);
        assert!(
            (0..10).all(|tries| election_backoff(tries, 0.0) == RETRY_INTERVAL / 2),
            "the minimum stays fixed, so the jitter range grows"
        );
    }
}
