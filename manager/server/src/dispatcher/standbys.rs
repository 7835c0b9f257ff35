//! Handles the nodes' requests about volumes with a standby.

use std::time::Duration;

use cluster_api::{ApiError, FieldError, pb};
use cluster_decide::queries::standbys::is_unconfirmed;
use cluster_decide::storage::standby::{orders_for, suspend};
use cluster_fencing::{FromLeader, ToLeader};
use cluster_state::View;
use cluster_types::standby::{NodeReport, Phase};
use cluster_types::{Change, NamedId, NodeId};
use tokio::time::{Instant, sleep};

use crate::core::Core;
use crate::request::IdempotencyKey;
use crate::standbys::Knowledge;

/// How long a standby that is about to stop waits for the owner to learn that it needs no lease.
const SUSPENSION_TIMEOUT: Duration = Duration::from_millis(1_500);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

pub(super) async fn sync(core: &Core, node: NodeId, request: &pb::StandbyMessage) -> Result<pb::StandbyMessage, ApiError> {
    let request: ToLeader = serde_json::from_slice(&request.json).map_err(|error| FieldError::new("json", error.to_string()))?;
    if request == ToLeader::Suspend {
        suspend_sets(core, node).await;
    }
    let is_given_up = |report: &NodeReport| {
        let has_order =
            || core.raft.view().named(report.id).and_then(|it| it.content.standby()).is_some_and(|it| it.nodes().contains(&node));
        report.is_done && !(report.pair.nodes().any(|member| member == node) && has_order())
    };
    if matches!(&request, ToLeader::Sync(reports) if reports.iter().any(is_given_up)) {
        // The node has left a set, perhaps under an earlier ID, so it may have directories that nobody has listed.
        let _ = core.arrivals.send(node);
    }
    // Only a leader that a majority has confirmed since the request arrived may grant a lease.
    let deposed = || ApiError::unavailable("this manager is no longer the leader");
    let term = core.term().ok_or_else(deposed)?.number;
    core.read_current().await?;
    let is_leading = core.term().is_some_and(|now| now.number == term) && core.raft.leadership().borrow().term == term;
    let response = is_leading.then(|| core.standbys.with(term, || core.raft.view(), |known, view| respond(known, view, node, request)));
    core.standbys.news.notify_one();
    let json = serde_json::to_vec(&response.flatten().ok_or_else(deposed)?).map_err(|error| ApiError::internal(error.to_string()))?;
    Ok(pb::StandbyMessage { json })
}

fn respond(known: &mut Knowledge, view: &View, node: NodeId, request: ToLeader) -> FromLeader {
    let own = |id: NamedId| view.named(id)?.content.standby().filter(|set| set.nodes().contains(&node));
    let pair = |id| own(id).filter(|set| !set.has_ended()).map(|set| set.pair);
    let is_recovered = |id| view.named(id).and_then(|named| named.content.standby()).is_some_and(|set| is_unconfirmed(view, set));
    let mut response = FromLeader::default();
    match request {
        ToLeader::Sync(reports) => {
            // After a recovery, the record may not name the node that has taken over.
            for report in reports.into_iter().filter(|report| own(report.id).is_some() || is_recovered(report.id)) {
                if is_recovered(report.id) && report.pair.owner == node {
                    let now = known.now();
                    known.set(report.id).arbiter.delay_takeover(now);
                }
                known.record_report(node, report);
            }
            response.orders = orders_for(view, node);
        }
        ToLeader::Suspend => response.orders = orders_for(view, node),
        ToLeader::Lease(id, request) => {
            let now = known.now();
            response.grant =
                pair(id).filter(|_| !is_recovered(id)).and_then(|pair| known.set(id).arbiter.grant_lease(&pair, node, &request, now));
        }
        ToLeader::Report(id, report) => {
            let now = known.now();
            pair(id).into_iter().for_each(|pair| known.set(id).arbiter.record_report(&pair, node, &report, now));
        }
    }
    response
}

/// Suspends the sets of a node, and waits until their owners know. This manager may be the one that is about to stop.
async fn suspend_sets(core: &Core, node: NodeId) {
    let deadline = Instant::now() + SUSPENSION_TIMEOUT;
    let mut is_first = true;
    while Instant::now() < deadline {
        let Some((changes, is_known)) = core.with_standbys(|known, view| next_suspensions(core, known, view, (node, is_first))) else {
            return;
        };
        if changes.is_empty() && is_known {
            return;
        }
        for changes in changes {
            // After a conflict, the next round plans again.
            let _ = core.propose(IdempotencyKey::random(), changes).await;
        }
        is_first = false;
        sleep(POLL_INTERVAL).await;
    }
}

/// Returns the missing suspensions, and whether the other owners obey those that exist. A suspension is renewed once,
/// so that the node's earlier messages cannot end it.
fn next_suspensions(core: &Core, known: &mut Knowledge, view: &View, (node, renews): (NodeId, bool)) -> (Vec<Vec<Change>>, bool) {
    let (mut changes, mut is_known) = (Vec::new(), true);
    for (named, set) in view.standby_sets().filter(|(_, set)| set.pair.owner == node || set.pair.standby == Some(node)) {
        let facts = known.facts(named.id, set);
        if set.pair.phase == Phase::Suspended && !renews {
            is_known &= set.pair.owner == node || facts.reports.get(&set.pair.owner).is_none_or(|report| report.pair == set.pair);
        } else {
            // A new leader may have yet to hear from the owner.
            is_known &= facts.reports.contains_key(&set.pair.owner);
            changes.extend(suspend(view, core.clock.now(), named, &facts));
        }
    }
    (changes, is_known)
}
