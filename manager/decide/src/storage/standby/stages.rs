//! Advances a set through its stages, and records what its nodes report.

use std::time::Duration;

use cluster_types::standby::{Direction, Freshness, Phase, Stage, StandbySet};
use cluster_types::{Change, NodeState, Timestamp};

use super::owner_change::stop_obstacle;
use super::{Case, RETRY_DELAY};
use crate::queries::standbys::members;
use crate::queries::volumes::hostname;

/// How far the recorded time of a copy that is behind may be from the real one.
const COPY_TIME_TOLERANCE: Duration = Duration::from_secs(30);
/// The longest error that a record has.
const MAX_ERROR_BYTES: usize = 400;

impl Case<'_> {
    pub(super) fn advance(&self) -> Option<Vec<Change>> {
        let report = self.report(self.set.pair.owner);
        let is_done = report.is_some_and(|report| report.is_done);
        let enter = |stage| Some(self.update(self.begin(stage, self.set.clone())));
        match self.set.stage {
            Stage::Ready => self.change_owner().or_else(|| self.while_settled(|| self.follow_services().or_else(|| self.place()))),
            Stage::Copying(direction) => self.while_settled(|| {
                let may_stop = is_done && self.may_stop_tasks_again() && self.switch_obstacle().is_none();
                self.follow_services().or_else(|| enter(Stage::Switching(direction)).filter(|_| may_stop))
            }),
            Stage::Switching(Direction::IntoPool) | Stage::Promoting if is_done => enter(Stage::Ready),
            Stage::Switching(Direction::OutOfPool) if is_done => Some(self.end(false)),
            Stage::Switching(direction) => {
                let (error, set) = (Some(shorten(report?.error.as_ref()?)), self.begin(Stage::Copying(direction), self.set.clone()));
                Some(self.update(StandbySet { error, retry_at: Some(self.now.plus(RETRY_DELAY)), ..set }))
            }
            Stage::Promoting | Stage::Ended { .. } => None,
        }
    }

    /// Decides only while the owner is reachable, and nothing else is changing the volumes. Otherwise the standby's
    /// copy may be needed.
    fn while_settled(&self, decide: impl FnOnce() -> Option<Vec<Change>>) -> Option<Vec<Change>> {
        let is_ready = self.view.node(self.set.pair.owner).is_some_and(|node| node.status.state == NodeState::Ready);
        let has_owner = is_ready && self.report(self.set.pair.owner).is_some();
        (has_owner && self.set.pair.is_settled() && !self.is_being_replaced() && !self.lacks_data()).then(decide)?
    }

    /// Returns whether a restore or a move is about to give a volume another directory.
    pub(super) fn is_being_replaced(&self) -> bool {
        members(self.view, self.set).iter().filter_map(|it| it.content.volume()).any(|it| it.moving.is_some() || it.pending.is_some())
    }

    pub(super) fn lacks_data(&self) -> bool {
        members(self.view, self.set).iter().filter_map(|named| named.content.volume()).any(|volume| volume.is_missing)
    }

    fn switch_obstacle(&self) -> Option<String> {
        let container = self.report(self.set.pair.owner).and_then(|report| report.container.as_deref());
        let is_closed = self.view.node(self.set.pair.owner).is_none_or(|node| !node.is_schedulable());
        let closed = is_closed.then(|| format!("{} accepts no tasks", hostname(self.view, self.set.pair.owner)));
        closed.or_else(|| stop_obstacle(self.view, self.now, self.set, container))
    }

    /// Records the error, the time of a copy that is behind, and the former members that have no data left.
    pub(super) fn record_progress(&self) -> Option<Vec<Change>> {
        let mut set = StandbySet { former: self.remaining_former(), copied: self.copy_time(self.set), ..self.set.clone() };
        if let Some(error) = self.current_error() {
            // An error can contain figures that change at each attempt.
            let words = |error: &Option<String>| error.as_ref().map(|text| text.replace(|c: char| !c.is_alphabetic(), ""));
            set.error = if words(&error) == words(&set.error) { set.error } else { error };
        }
        (set != *self.set).then(|| self.update(set))
    }

    /// Returns the set's error, or `None` if the reports do not tell whether it has one.
    fn current_error(&self) -> Option<Option<String>> {
        let (pair, report) = (self.set.pair, self.report(self.set.pair.owner));
        let of_node = |node| {
            let error = self.facts.unfit.get(&node).or_else(|| self.report(node)?.error.as_ref())?;
            Some(shorten(&format!("{}: {error}", hostname(self.view, node))))
        };
        if self.set.is_current() {
            let no_copy =
                |node| (self.facts.has_copy == Some(false)).then(|| format!("{} has no complete copy", hostname(self.view, node)));
            return Some(
                pair.standby
                    .and_then(|node| self.facts.standby_obstacle(self.view, node).or_else(|| no_copy(node)))
                    .or_else(|| self.partition()),
            );
        }
        let error = pair.standby.and_then(of_node).or_else(|| of_node(pair.owner));
        match self.set.stage {
            _ if error.is_some() => Some(error),
            // The error of the last attempt stays until the next one.
            Stage::Copying(_) if !self.may_stop_tasks_again() => None,
            Stage::Copying(_) => report.filter(|it| it.is_done).map(|_| self.switch_obstacle().map(|obstacle| shorten(&obstacle))),
            Stage::Ready if pair.standby.is_none() => report.map(|_| self.facts.unfit.keys().find_map(|node| of_node(*node))),
            _ => report.map(|_| None),
        }
    }

    /// Describes an owner that counts as down, but keeps its lease because it reaches the standby.
    fn partition(&self) -> Option<String> {
        let (pair, standby) = (self.set.pair, self.set.pair.standby?);
        let owner = self.view.node(pair.owner).filter(|node| node.status.state == NodeState::Down && pair.phase == Phase::Serving)?;
        let (owner, host) = (&owner.description.hostname, hostname(self.view, standby));
        self.report(standby)?.hears_owner.then(|| format!("{owner} is cut off from the managers, but is still running and reaches {host}"))
    }

    /// Returns the value of [`StandbySet::copied`].
    pub(super) fn copy_time(&self, set: &StandbySet) -> Option<Timestamp> {
        if set.pair.freshness == Freshness::Current || set.pair.pairing != self.set.pair.pairing {
            return None;
        }
        let age = self.facts.lag.map(|(lag, silence)| lag + silence);
        let time = age.map(|age| Timestamp(self.now.0.saturating_sub(u64::try_from(age.as_millis()).unwrap_or(u64::MAX))));
        let is_close = |known: &Timestamp| time.is_none_or(|time| time.since(*known) < COPY_TIME_TOLERANCE);
        set.copied.filter(is_close).or(time)
    }
}

fn shorten(text: &str) -> String {
    text[..text.floor_char_boundary(MAX_ERROR_BYTES)].replace(char::is_control, " ")
}
