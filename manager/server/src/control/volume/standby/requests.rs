//! The requests of users that concern standbys: plans, takeovers, moves and listings.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cluster_api::{ApiError, pb};
use cluster_decide::planning::influence::Target;
use cluster_decide::queries::standbys::{awaited_nodes, set_of};
use cluster_decide::storage::standby::{describe_plan, force_takeover, handover_obstacle, hosts_to_check};
use cluster_state::View;
use cluster_types::standby::{Phase, Stage, StandbySet};
use cluster_types::{Named, NamedId, Node, NodeState, ServiceSpec};
use futures::StreamExt as _;
use tokio::time::Instant;

use crate::control::caller::Requester;
use crate::control::explain::hostname;
use crate::control::{ControlService, reference};
use crate::core::Core;
use crate::request::IdempotencyKey;
use crate::usage;

/// The number of nodes that a plan asks at a time.
const MAX_CONCURRENT_CHECKS: usize = 32;
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How long a move waits while its set has an error or an obstacle.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);

/// Checks the hosts of the new standby volumes in a stack, and returns the plan's warnings about them.
pub(crate) async fn plan(control: &ControlService, view: &View, specs: &[&ServiceSpec]) -> Result<Vec<String>, ApiError> {
    let mut hosts = hosts_to_check(view, specs);
    let checks = futures::stream::iter(Vec::from_iter(hosts.keys().copied()))
        .map(|node| async move { Some((node, super::wake(control, node).await?)) });
    let unfit = checks.buffer_unordered(MAX_CONCURRENT_CHECKS).filter_map(std::future::ready).collect().await;
    hosts.retain(|_, volumes| !volumes.is_empty());
    let queries = BTreeMap::from_iter(hosts.into_iter().map(|(node, volumes)| (node, pb::UsageWanted { volumes, ..Default::default() })));
    let responses = if queries.is_empty() { Vec::new() } else { usage::responses(&control.core, queries).await };
    let sizes =
        responses.into_iter().flat_map(|response| response.volumes).filter(|it| !it.is_partial).map(|it| (it.name, it.size)).collect();
    describe_plan(view, specs, &unfit, &sizes).map_err(|why| ApiError::precondition(why).hint("correct that, or remove x-standby"))
}

/// Describes the standby of a volume.
pub(crate) fn describe(core: &Core, view: &View, volume: NamedId) -> Option<pb::Standby> {
    let (named, set) = set_of(view, volume)?;
    let facts = core.with_standbys(|known, _| known.facts(named.id, set)).unwrap_or_default();
    // An owner that is cut off from the leader may still reach its standby.
    let at_standby = set.pair.standby.and_then(|node| facts.reports.get(&node)).filter(|it| it.hears_owner).and_then(|it| it.lag);
    let lag = at_standby.filter(|_| !facts.reports.contains_key(&set.pair.owner)).or(facts.lag.map(|(lag, silence)| lag + silence));
    let lag = lag.or_else(|| set.copied.map(|at| core.clock.now().since(at)));
    let node_hostname = set.pair.standby.map(|node| hostname(view, node)).unwrap_or_default();
    let state = cluster_decide::storage::standby::state(view, set).to_owned();
    let lag_ms = lag.and_then(|lag| lag.as_millis().try_into().ok());
    Some(pb::Standby { state, node_hostname, lag_ms, takeover: last_takeover(view, set), ..set.into() })
}

fn last_takeover(view: &View, set: &StandbySet) -> Option<pb::Takeover> {
    let succession = set.succession.filter(|it| !it.is_handover)?;
    let description = succession.describe(&hostname(view, succession.from), &hostname(view, set.pair.owner));
    Some(pb::Takeover { from: succession.from.to_string(), description })
}

/// Starts a takeover, or only describes it.
pub(crate) async fn take_over(
    core: &Core,
    key: IdempotencyKey,
    by: &Requester,
    request: pb::TakeOverVolumeRequest,
) -> Result<pb::TakeOverVolumeResponse, ApiError> {
    let view = core.read_current().await?;
    let volume = reference::volume(&view, &request.reference)?;
    let refuse =
        |(why, fix): (String, String)| ApiError::precondition(format!("volume {} cannot be taken over: {why}", volume.name)).hint(fix);
    let none = || refuse(("it has no standby".to_owned(), format!("restore a backup instead: cluster volume restore {}", volume.name)));
    let (named, set) = set_of(&view, volume.id).ok_or_else(none)?;
    by.authorize(&view, set.volumes.keys().map(|name| Target::Volume(name)))?;
    let facts = core.with_standbys(|known, _| known.facts(named.id, set)).unwrap_or_default();
    let (changes, description) = force_takeover(&view, core.clock.now(), named, &facts).map_err(refuse)?;
    if !request.is_preview {
        core.propose(key, changes).await?;
    }
    Ok(pb::TakeOverVolumeResponse { description, node: set.pair.standby.map(|node| node.to_string()).unwrap_or_default() })
}

/// Returns the set of the volumes of a move, if they have one.
pub(crate) fn set_to_move(view: &View, volumes: &[Arc<Named>]) -> Result<Option<NamedId>, ApiError> {
    let Some((named, set)) = volumes.iter().find_map(|named| set_of(view, named.id)) else { return Ok(None) };
    if volumes.len() == set.volumes.len() && volumes.iter().all(|named| set.contains(named.id)) {
        return Ok(Some(named.id));
    }
    let names = Vec::from_iter(set.volumes.keys().cloned()).join(" ");
    let error = ApiError::precondition(format!("these volumes have a standby, and move together and without others: {names}"));
    Err(error.hint(format!("cluster volume move {names} --to NODE")))
}

/// Moves a set: its destination becomes the standby, and gets the volumes in a handover. Dropping the future gives up
/// the move, unless the handover has begun.
pub(crate) async fn hand_over(control: &ControlService, id: NamedId, to: &Node, mut report: impl FnMut(String)) -> Result<(), ApiError> {
    let (core, destination, host) = (&control.core, Arc::new(to.id), &to.description.hostname);
    let earlier = core.raft.view().named(id).and_then(|named| named.content.standby()?.succession);
    if let Some(reason) = super::wake(control, to.id).await {
        return Err(ApiError::precondition(format!("{host}: {reason}")));
    }
    let (mut progressed, mut was_stopping, mut last) = (Instant::now(), false, String::new());
    loop {
        let view = core.raft.view();
        let set = view.named(id).and_then(|named| named.content.standby()).filter(|set| !set.has_ended());
        let set = set.ok_or_else(|| ApiError::conflict("the volume's standby was removed").hint("run the command again"))?;
        if let Some((takeover, name)) = last_takeover(&view, set).filter(|_| set.succession != earlier).zip(set.volumes.keys().next()) {
            return Err(ApiError::taken_over(name, &takeover));
        }
        if set.pair.owner == to.id && set.stage == Stage::Ready {
            return Ok(());
        }
        let facts = core.with_standbys(|known, _| {
            let known_set = known.set(id);
            // Of two moves at once, the first one decides.
            if known_set.destination.upgrade().is_none() {
                known_set.destination = Arc::downgrade(&destination);
            }
            known.facts(id, set)
        });
        let facts = facts.ok_or_else(|| ApiError::unavailable("the leader changed"))?;
        if was_stopping && set.pair.is_settled() && set.pair.owner != to.id {
            return Err(
                ApiError::unavailable(format!("the handover to {host} was canceled, and nothing was lost")).hint("see why: cluster status")
            );
        }
        was_stopping |= set.pair.phase == Phase::HandingOver && set.pair.standby == Some(to.id);
        let obstacle =
            stall(&view, set, to).or_else(|| handover_obstacle(&view, core.clock.now(), set, &facts, to).filter(|_| !set.holds_tasks()));
        match obstacle.clone() {
            Some(why) if progressed.elapsed() > STALL_TIMEOUT => return Err(ApiError::precondition(why).hint("see: cluster status")),
            Some(_) => {}
            None => progressed = Instant::now(),
        }
        let activity = if set.holds_tasks() { "sending the last changes".to_owned() } else { format!("copying to the standby on {host}") };
        let activity = obstacle.unwrap_or(activity);
        if std::mem::replace(&mut last, activity.clone()) != activity {
            report(activity);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Returns what keeps the destination of a move from getting a current copy.
fn stall(view: &View, set: &StandbySet, to: &Node) -> Option<String> {
    let is_away = |node| view.node(node).is_none_or(|node| node.status.state != NodeState::Ready);
    let away = [set.pair.owner, to.id]
        .into_iter()
        .chain(awaited_nodes(view, set))
        .find(|node| is_away(*node))
        .map(|node| format!("{} is not ready", hostname(view, node)));
    let is_slow = set.copied.is_some_and(|at| view.time().since(at) > set.pair.max_loss) && set.pair.standby == Some(to.id);
    set.error.clone().or(away).or_else(|| is_slow.then(|| "the volume changes faster than it can be copied".to_owned()))
}
