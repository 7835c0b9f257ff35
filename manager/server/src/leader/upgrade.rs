//! Keeps the leadership with the earlier version during an upgrade, because its managers cannot read the entries of
//! this one. The cluster takes the new format with the first entry that an upgraded leader writes.

use std::time::Duration;

use cluster_api::pb::GetRootRequest;
use cluster_api::pb::ca_client::CaClient;
use cluster_raft::Member;
use cluster_types::FormatVersion;
use futures::future::join_all;
use tokio::time::{Instant, sleep, timeout};

use crate::core::Core;

/// The timeout of a request to another manager.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
const RETRY_INTERVAL: Duration = Duration::from_millis(250);
/// How long an older manager keeps responding after it has handed its leadership over in order to restart.
const SHUTDOWN_TIME: Duration = Duration::from_secs(2);
/// How long an older manager may fail to take over before an upgraded majority continues without it.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Decision {
    Lead,
    HandOver(u64),
    Wait,
}

/// Returns once the cluster has this binary's format. The caller drops the future when the leadership is lost.
pub(super) async fn advance_format(core: &Core) {
    let elected = Instant::now();
    while core.raft.view().format() < FormatVersion::CURRENT {
        let others = core.raft.membership().voters.into_iter().filter(|voter| voter.id != core.raft.id());
        let formats = join_all(others.map(async |voter| (voter.id, format_of(core, &voter).await))).await;
        match decide(&formats, elected.elapsed()) {
            Decision::Lead if core.unique_index().await.is_ok() => {
                return tracing::info!(format = %FormatVersion::CURRENT, "the cluster now has the format of this version");
            }
            Decision::HandOver(raft_id) => {
                tracing::info!(raft_id, "handing the leadership to a manager that is not upgraded yet");
                // This fails only if Raft has stopped, which ends the term too.
                let _ = core.raft.transfer_leader(raft_id).await;
                sleep(REQUEST_TIMEOUT).await;
            }
            Decision::Lead | Decision::Wait => sleep(RETRY_INTERVAL).await,
        }
    }
}

/// Asks a manager, because its stored description is updated only once there is a leader.
async fn format_of(core: &Core, voter: &Member) -> Option<FormatVersion> {
    let mut client = CaClient::new(core.channel(voter.address?).ok()?);
    let root = timeout(REQUEST_TIMEOUT, client.get_root(GetRootRequest {})).await.ok()?.ok()?;
    Some(FormatVersion(root.get_ref().format))
}

/// `others` has the Raft ID of each other voter, with its format if it has responded.
fn decide(others: &[(u64, Option<FormatVersion>)], since_election: Duration) -> Decision {
    let upgraded = 1 + others.iter().filter(|(_, format)| *format >= Some(FormatVersion::CURRENT)).count();
    let has_majority = 2 * upgraded > 1 + others.len();
    let older = others.iter().find(|(_, format)| format.is_some_and(|format| format < FormatVersion::CURRENT));
    match older {
        None if has_majority => Decision::Lead,
        None => Decision::Wait,
        Some(_) if has_majority && since_election >= HANDOVER_TIMEOUT => Decision::Lead,
        Some(_) if has_majority && since_election < SHUTDOWN_TIME => Decision::Wait,
        Some((raft_id, _)) => Decision::HandOver(*raft_id),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_upgraded_manager_leads_only_with_an_upgraded_majority_and_if_no_older_one_can() {
        let (old, new) = (Some(FormatVersion(0)), Some(FormatVersion::CURRENT));
        for (others, seconds, expected) in [
            (vec![], 0, Decision::Lead),
            (vec![new, new], 0, Decision::Lead),
            (vec![new, None], 0, Decision::Lead),
            (vec![None, None], 60, Decision::Wait),
            (vec![None, old], 0, Decision::HandOver(1)),
            (vec![old], 60, Decision::HandOver(0)),
            (vec![new, old], 0, Decision::Wait),
            (vec![new, old], 5, Decision::HandOver(1)),
            (vec![new, old], 60, Decision::Lead),
            (vec![new, old, old, None], 60, Decision::HandOver(1)),
        ] {
            assert_eq!(decide(&Vec::from_iter((0..).zip(others.clone())), Duration::from_secs(seconds)), expected, "{others:?} {seconds}");
        }
    }
}
