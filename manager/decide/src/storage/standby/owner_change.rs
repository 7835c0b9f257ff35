//! Takeovers and handovers.

use std::sync::Arc;
use std::time::Duration;

use cluster_state::View;
use cluster_types::standby::{Phase, Stage, StandbySet, Step, Succession};
use cluster_types::{Availability, Change, DesiredState, Named, Node, NodeId, NodeState, Service, Task, TaskStep, Timestamp};

use super::placement::is_allowed;
use super::{Case, Facts, RETRY_DELAY};
use crate::base::age::age;
use crate::queries::job_work::job_needing;
use crate::queries::standbys::{active_sets, is_unconfirmed, members, possible_writers, services_of, tasks_of};
use crate::queries::volumes::{hostname, node_of};
use crate::queries::{adoptions, file_copies};
use crate::schedule::wait_after_stop;
use crate::storage::volume::moves::find_blocker;

/// How long a handover may take, in addition to the time that its tasks have to stop.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(120);

/// Returns why the tasks of a set must not be stopped now. `container` is a standalone container on its volumes.
pub(super) fn stop_obstacle(view: &View, now: Timestamp, set: &StandbySet, container: Option<&str>) -> Option<String> {
    let of_task = |task: &Arc<Task>| {
        let service = view.service(task.service)?;
        let name = task.name(&service.spec.name);
        if service.update.as_ref().is_some_and(|update| update.state.is_running()) {
            return Some(format!("waiting for the update of {} to finish", service.spec.name));
        }
        wait_after_stop(view, now, task).map(|wait| format!("{name} would not start again after a stop: its replacement {wait}"))
    };
    let standalone = container.map(|name| format!("the container {name} on {} uses it; stop that", hostname(view, set.pair.owner)));
    let mut started = tasks_of(view, set).into_iter().filter(|task| task.holds_resources() && task.status.container.is_some());
    let adoption = || {
        set.volumes
            .keys()
            .find_map(|name| adoptions::needing(view, name))
            .map(|name| format!("waiting for `cluster adopt {name} --finish`"))
    };
    let volumes = Vec::from_iter(set.volumes.values().map(|member| member.id));
    let job = || job_needing(view, &volumes).map(|name| format!("waiting for the job {name} to finish"));
    standalone.or_else(adoption).or_else(job).or_else(|| started.find_map(of_task))
}

/// Returns why a set cannot be handed over to a node, even if that had a current copy.
#[must_use]
pub fn handover_obstacle(view: &View, now: Timestamp, set: &StandbySet, facts: &Facts, to: &Node) -> Option<String> {
    let volumes = Vec::from_iter(members(view, set).into_iter().cloned());
    let container = facts.reports.get(&set.pair.owner).and_then(|report| report.container.as_deref());
    let unfit = facts.unfit.get(&to.id).map(|reason| format!("{}: {reason}", to.description.hostname));
    let unfit = unfit.or_else(|| facts.full_disk(view, to.id));
    let blocker = || find_blocker(view, now, &volumes, to).map(|blocker| blocker.why);
    unfit.or_else(blocker).or_else(|| takeover_obstacle(view, set, to)).or_else(|| stop_obstacle(view, now, set, container))
}

/// Returns why the tasks of a set could not run on a node. A takeover would then lose writes for nothing.
pub(crate) fn takeover_obstacle(view: &View, set: &StandbySet, node: &Node) -> Option<String> {
    let host = &node.description.hostname;
    if node.spec.availability != Availability::Active {
        return Some(format!("the availability of {host} is {}", node.spec.availability.as_str()));
    }
    if !is_allowed(view, set, node) {
        return Some(format!("{host} does not satisfy the placement constraints"));
    }
    let needs_outsider = |service: &Arc<Service>| {
        let mut mounted = service.spec.task.container.volumes().flat_map(|mount| view.volumes_named(&mount.name));
        let named = mounted.find(|named| !set.contains(named.id) && node_of(named) == Some(set.pair.owner) && has_unique_data(named))?;
        let (kind, remedy) = match file_copies::is_changed(named) {
            true => ("the changed file in volume", " (to do without that change, mount the file read-only, and deploy)"),
            false => ("volume", ""),
        };
        Some(format!("{} also needs {kind} {}, which is only on {}{remedy}", service.spec.name, named.name, hostname(view, set.pair.owner)))
    };
    services_of(view, set).into_iter().filter(|service| !service.spec.mode.is_job()).find_map(needs_outsider)
}

fn has_unique_data(named: &Named) -> bool {
    file_copies::is_changed(named) || named.content.volume().is_some_and(|volume| !volume.each_node)
}

/// Returns whether the standby would take over by itself if the owner failed now.
#[must_use]
pub fn can_take_over(view: &View, set: &StandbySet) -> bool {
    let standby = set.pair.standby.and_then(|node| view.node(node)).filter(|node| node.status.state != NodeState::Down);
    let is_reliable = set.is_current() && set.error.is_none() && !is_unconfirmed(view, set);
    is_reliable && standby.is_some_and(|node| takeover_obstacle(view, set, node).is_none())
}

/// Returns whether the tasks of a service may lack a node only until the cluster has converted their volumes, or has made
/// the standby their owner.
pub(crate) fn awaits_change_over(view: &View, service: &Service) -> bool {
    let is_due = |set: &StandbySet| {
        let is_owner_down = view.node(set.pair.owner).is_none_or(|node| node.status.state == NodeState::Down);
        let is_revoked = matches!(set.pair.phase, Phase::Revoked { .. });
        (is_owner_down && can_take_over(view, set)) || (set.error.is_none() && (is_revoked || (set.holds_tasks() && !is_owner_down)))
    };
    active_sets(view).any(|(_, set)| is_due(set) && services_of(view, set).iter().any(|user| user.id == service.id))
}

/// Returns the word for the state of a set that users see.
#[must_use]
pub fn state(view: &View, set: &StandbySet) -> &'static str {
    if set.state() == "current" && !can_take_over(view, set) { "blocked" } else { set.state() }
}

impl Case<'_> {
    /// Applies the step that the leases call for, and starts and cancels handovers.
    pub(super) fn change_owner(&self) -> Option<Vec<Change>> {
        let (pair, standby) = (self.set.pair, self.view.node(self.set.pair.standby?));
        let obstacle =
            |node: &Arc<Node>| takeover_obstacle(self.view, self.set, node).or_else(|| self.facts.standby_obstacle(self.view, node.id));
        let is_obstructed = || self.is_being_replaced() || standby.is_none_or(|node| obstacle(node).is_some());
        let fresh_report = pair.standby.and_then(|node| self.report(node)).filter(|report| report.pair == pair);
        let step = match (self.facts.step, pair.phase) {
            // The disk may have filled up just before the handover began.
            (_, Phase::HandingOver) if fresh_report.is_some_and(|report| report.is_full) => Step::Enter(Phase::Serving),
            (Some(Step::Promote), Phase::HandingOver) if fresh_report.is_none() && !self.is_handover_overdue() => return None,
            (Some(Step::Promote), _) if !self.is_being_replaced() && standby.is_some() => return self.promote(),
            (Some(Step::Promote), _) => Step::Enter(Phase::Serving),
            (Some(Step::Enter(Phase::Revoked { .. })), Phase::Serving) if is_obstructed() => return None,
            (Some(step), _) => step,
            // A removed owner runs no tasks, but the standby may still be renewing its lease.
            (None, Phase::Serving) if self.view.node(pair.owner).is_none() => {
                let is_possible = self.set.is_current() && self.facts.has_copy == Some(true) && !is_obstructed();
                is_possible.then_some(Step::Enter(Phase::Revoked { is_forced: true }))?
            }
            (None, Phase::HandingOver) if self.is_handover_overdue() => Step::Enter(Phase::Serving),
            (None, Phase::Serving) if self.wants_handover(standby?) != self.set.is_leaving => {
                return Some(self.update(StandbySet { is_leaving: !self.set.is_leaving, ..self.set.clone() }));
            }
            (None, Phase::Serving) if self.set.is_leaving && self.report(pair.owner)?.has_caught_up => Step::Enter(Phase::HandingOver),
            (None, Phase::Revoked { .. }) if standby.is_none() => Step::Enter(Phase::Serving),
            (None, _) => return None,
        };
        let mut set = self.after(step)?;
        set.copied = self.copy_time(&set);
        if (pair.phase, set.pair.phase) == (Phase::HandingOver, Phase::Serving) && self.view.is_drained(pair.owner) {
            set.retry_at = Some(self.now.plus(RETRY_DELAY));
        }
        Some(self.update(set))
    }

    fn wants_handover(&self, standby: &Node) -> bool {
        let is_drained = || self.view.is_drained(self.set.pair.owner) && self.may_stop_tasks_again();
        let is_wanted = self.facts.destination.map_or_else(is_drained, |node| node == standby.id);
        let are_reachable = [self.set.pair.owner, standby.id].iter().all(|node| self.report(*node).is_some());
        let is_close = self.facts.lag.is_some_and(|(lag, _)| lag <= self.set.pair.max_loss / 2);
        is_wanted
            && are_reachable
            && is_close
            && self.set.is_current()
            && handover_obstacle(self.view, self.now, self.set, self.facts, standby).is_none()
    }

    fn is_handover_overdue(&self) -> bool {
        let stop = services_of(self.view, self.set).iter().map(|service| service.spec.task.container.stop_timeout()).max();
        self.now.since(self.set.since) > HANDOVER_TIMEOUT.saturating_add(stop.unwrap_or_default())
    }

    /// Makes the standby the owner. The former owner's tasks end in the same entry, so their replacements follow the volumes.
    fn promote(&self) -> Option<Vec<Change>> {
        let (pair, lag) = (self.set.pair, self.final_lag());
        let succession = Succession { from: pair.owner, pairing: pair.pairing, is_handover: pair.phase == Phase::HandingOver, lag };
        let mut set =
            StandbySet { succession: Some(succession), retry_at: None, ..self.begin(Stage::Promoting, self.after(Step::Promote)?) };
        let stop = |task: &Arc<Task>| Change::Task(task.id, TaskStep::Desire(DesiredState::Shutdown));
        let repeated = if succession.is_handover { Vec::new() } else { self.record_loss(&mut set) };
        Some(tasks_of(self.view, self.set).into_iter().map(stop).chain(self.update(set)).chain(repeated).collect())
    }
}

/// Returns the changes that let the owner write without a lease, because a daemon of the set is about to stop. The owner
/// must be reachable, or this would keep the standby from taking over.
#[must_use]
pub fn suspend(view: &View, now: Timestamp, named: &Arc<Named>, facts: &Facts) -> Option<Vec<Change>> {
    let case = Case { view, now, named, set: named.content.standby().filter(|set| set.stage == Stage::Ready)?, facts };
    facts.reports.get(&case.set.pair.owner).filter(|_| !is_unconfirmed(view, case.set))?;
    let set = case.after(Step::Enter(Phase::Suspended))?;
    Some(case.update(StandbySet { copied: case.copy_time(&set), ..set }))
}

/// Returns the changes of a set after its owner has failed, if its standby then takes over by itself.
#[must_use]
pub fn predict_takeover(view: &View, now: Timestamp, named: &Arc<Named>) -> Option<Vec<Change>> {
    let set = named.content.standby().filter(|set| can_take_over(view, set))?;
    let revoked =
        StandbySet { pair: set.pair.after(set.pair.epoch, Step::Enter(Phase::Revoked { is_forced: false })).ok()?, ..set.clone() };
    let case = Case { view, now, named, set: &revoked, facts: &Facts::default() };
    let stop = |task: &Arc<Task>| Change::Task(task.id, TaskStep::Desire(DesiredState::Shutdown));
    Some(tasks_of(view, set).into_iter().map(stop).chain(case.update(case.after(Step::Promote)?)).collect())
}

/// Returns what to do about a node that a recovered record waits for. Its replacement may have the same hostname.
pub(crate) fn join_advice(view: &View, node: NodeId) -> String {
    format!("have {} join the cluster; if it is powered off for good: cluster node rm --force {node}", hostname(view, node))
}

/// Returns the changes that start a takeover at a user's request, and a description of its effects.
///
/// # Errors
/// Describes why the standby cannot take over, and what to do.
pub fn force_takeover(view: &View, now: Timestamp, named: &Arc<Named>, facts: &Facts) -> Result<(Vec<Change>, String), (String, String)> {
    let refuse = |why: &str, fix: &str| (why.to_owned(), fix.to_owned());
    let owner = named.content.standby().map(|set| hostname(view, set.pair.owner)).unwrap_or_default();
    let waiting = || refuse(&format!("it is on {owner}, and has no standby yet"), "see what it is waiting for: cluster status");
    let set = named.content.standby().filter(|set| set.stage == Stage::Ready).ok_or_else(waiting)?;
    let (case, standby) = (Case { view, now, named, set, facts }, set.pair.standby.and_then(|node| view.node(node)).ok_or_else(waiting)?);
    let (from, to, names) = (hostname(view, set.pair.owner), &standby.description.hostname, Vec::from_iter(set.volumes.keys().cloned()));
    let remove =
        format!("if {from} is powered off for good, run `cluster node rm --force {from}`; `cluster status` then offers any older copy");
    match facts.has_copy {
        _ if set.pair.phase == Phase::Suspended => {
            return Err(refuse(
                &format!("a daemon was stopped, so {from} may write without a lease"),
                &format!("start the daemon; {remove}"),
            ));
        }
        _ if case.is_being_replaced() => return Err(refuse("it is being restored", "wait for the restore to finish")),
        None => return Err(refuse(&format!("its standby on {to} does not respond"), "check the nodes: cluster node ls")),
        Some(false) => return Err(refuse(&format!("its standby on {to} has no complete copy yet"), &remove)),
        Some(true)
            if set.is_current()
                && !case.lacks_data()
                && facts.reports.get(&set.pair.owner).is_some_and(|report| report.error.is_none()) =>
        {
            return Err(refuse(
                &format!("{from} is working"),
                &format!("move it without a loss: cluster volume move --to {to} {}", names.join(" ")),
            ));
        }
        Some(true) => {}
    }
    if let Some(&node) = possible_writers(view, set).first() {
        let why = format!("{} has not joined since the recovery, and may have taken it over", hostname(view, node));
        return Err((why, join_advice(view, node)));
    }
    if let Some(obstacle) = takeover_obstacle(view, set, standby) {
        return Err(refuse(&obstacle, "change that, and run the command again"));
    }
    let copy = case.copy_time(set).map_or_else(|| "its newest copy".to_owned(), |at| format!("a copy that is {} old", age(at, now)));
    let description = format!(
        "{to} will take over {} with {copy}. Later writes are lost, but the data on {from} is kept as another volume.",
        names.join(" and ")
    );
    let next = case.after(Step::Enter(Phase::Revoked { is_forced: true })).ok_or_else(waiting)?;
    Ok((case.update(next), description))
}
