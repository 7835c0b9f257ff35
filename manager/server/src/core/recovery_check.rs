//! Detects managers that belong to a later recovery of this cluster. Two Raft groups can exist if
//! enough of the managers that a recovery left out come back to form a quorum, or if the cluster
//! was recovered on two surviving managers that could not reach each other.
//!
//! The later recovery wins. A manager that detects a later recovery stops leading and redirects all
//! clients and agents to the newer group. Agents that have contacted the newer group reject all
//! other groups (`cluster_task::Fence`). The manager's own agent is redirected too, and learns that
//! its node is now a worker.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use cluster_api::pb::GetRootRequest;
use cluster_api::pb::ca_client::CaClient;
use cluster_api::status::code;
use cluster_api::{ApiError, tls};
use tokio::sync::watch;

use super::Core;

/// The interval between checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(3);
/// The number of checks after which all managers are queried, even those that take part in this group.
const FULL_CHECK_ROUNDS: u64 = 20;
/// The timeout of a request to another manager.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(500);

/// Whether this manager's group has been superseded by a later recovery.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum RecoveryStatus {
    /// No check has completed yet.
    #[default]
    Unknown,
    /// All managers that responded have the same incarnation or an older one.
    Current,
    /// A manager with a later incarnation responded at this address.
    SupersededBy(SocketAddr),
}

/// Publishes the latest status.
pub(super) type RecoveryWatch = watch::Sender<RecoveryStatus>;

/// Queries the other known managers once, except those with the Raft ids in `skipped`.
async fn check_once(core: &Core, skipped: &BTreeSet<u64>) {
    let view = core.raft.view();
    let own = view.cluster().map_or(0, |cluster| cluster.incarnation);
    let raft_members = view.nodes().filter(|node| node.id != core.node).filter_map(|node| node.manager.as_ref());
    let raft_members = raft_members.filter(|member| !skipped.contains(&member.raft_id)).map(|member| member.address);
    let others: BTreeSet<SocketAddr> =
        raft_members.chain(view.cluster().iter().flat_map(|cluster| cluster.given_up.iter().copied())).collect();
    let answers = others.into_iter().map(async |address| (fetch_incarnation(core, address).await, address));
    let newest = futures::future::join_all(answers).await.into_iter().max().filter(|(theirs, _)| *theirs > own);
    core.successor.send_if_modified(|known| {
        let now = match (newest, *known) {
            (Some((_, address)), _) => RecoveryStatus::SupersededBy(address),
            // The newer manager did not respond this time, but this group is still superseded.
            (None, RecoveryStatus::SupersededBy(address)) => RecoveryStatus::SupersededBy(address),
            (None, RecoveryStatus::Unknown | RecoveryStatus::Current) => RecoveryStatus::Current,
        };
        if let (RecoveryStatus::SupersededBy(address), true) = (now, now != *known) {
            tracing::error!(
                successor = %address,
                "this cluster was recovered on another manager, so this manager is superseded and continues as a \
                 worker. To make it a manager again, run `cluster node promote` in the recovered cluster"
            );
        }
        std::mem::replace(known, now) != now
    });
}

async fn fetch_incarnation(core: &Core, address: SocketAddr) -> u64 {
    let Ok(channel) = core.channel(address) else { return 0 };
    let ask = |channel| async move { tokio::time::timeout(REQUEST_TIMEOUT, CaClient::new(channel).get_root(GetRootRequest {})).await.ok() };
    let answer = match ask(channel).await {
        // A recovered cluster that has removed this node refuses its certificate, but the method needs none.
        Some(Err(status)) if ApiError::from(&status).code == code::REMOVED => {
            let Ok(anonymous) = tls::connect_pinned(&address.to_string(), core.credentials.root_digest()) else { return 0 };
            ask(anonymous).await
        }
        answer => answer,
    };
    answer.and_then(Result::ok).map_or(0, |root| root.into_inner().incarnation)
}

impl Core {
    /// Checks periodically for a later recovery, until the future is dropped.
    pub(crate) async fn run_recovery_check(&self) {
        for round in 0_u64.. {
            // A recovery gives a manager a new Raft id, so one that takes part in this group has not been recovered.
            let skipped = if round.is_multiple_of(FULL_CHECK_ROUNDS) { BTreeSet::new() } else { self.raft.in_contact().await };
            check_once(self, &skipped).await;
            cluster_async::tick(CHECK_INTERVAL).await;
        }
    }

    /// Returns the address of a manager of a later recovery, if one was found.
    pub(crate) fn superseded_by(&self) -> Option<SocketAddr> {
        match *self.successor.borrow() {
            RecoveryStatus::SupersededBy(address) => Some(address),
            RecoveryStatus::Unknown | RecoveryStatus::Current => None,
        }
    }

    /// Waits until a later recovery is found.
    pub(crate) async fn wait_until_superseded(&self) {
        let mut successor = self.successor.subscribe();
        drop(successor.wait_for(|known| matches!(known, RecoveryStatus::SupersededBy(_))).await);
    }

    /// Waits until the first check has completed. A manager that was down may have been superseded
    /// in the meantime, so it must not make decisions before that check.
    pub(crate) async fn wait_for_recovery_check(&self) {
        let mut successor = self.successor.subscribe();
        drop(successor.wait_for(|known| *known != RecoveryStatus::Unknown).await);
    }
}
