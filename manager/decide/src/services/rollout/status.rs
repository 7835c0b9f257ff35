//! Determines the status that a rollout continues from: the stored status, the stored status with a
//! new target if the task template is unchanged, or a new status.

use std::sync::Arc;

use cluster_types::{Service, ServiceSpec, UpdateState, UpdateStatus, Version};

use crate::base::draft::Draft;
use crate::base::stale;

/// An update status and the condition under which it takes effect.
pub(super) struct CurrentStatus {
    pub(super) status: UpdateStatus,
    pub(super) kind: Activation,
}

/// The condition under which a status takes effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Activation {
    /// The update is already running or paused.
    Ongoing,
    /// The update starts even if no task needs replacing, for example because it supersedes an unfinished one.
    Always,
    /// The update starts only if a task needs replacing.
    IfStale,
}

impl Activation {
    pub(super) fn is_live(self, any_stale: bool) -> bool {
        match self {
            Self::Ongoing | Self::Always => true,
            Self::IfStale => any_stale,
        }
    }
}

impl CurrentStatus {
    fn new(draft: &Draft<'_>, service: &Service, supersedes: bool) -> Self {
        let (status, spec) = (new_status(draft, service), &service.spec);
        // A service that sleeps has no old task to replace, but its new one must prove itself all the same.
        let may_sleep =
            spec.starts_on_request() && draft.view.spec(service.id, status.base).is_some_and(|old| stale::needs_restart(old, spec));
        Self { status, kind: if supersedes || may_sleep { Activation::Always } else { Activation::IfStale } }
    }

    pub(super) fn of(draft: &Draft<'_>, service: &Service) -> Self {
        let Some(update) = &service.update else { return Self::new(draft, service, false) };
        if is_superseded(draft, service) {
            return Self::new(draft, service, !update.state.is_completed());
        }
        // After scaling or a similar change, a completed update stays completed and a paused update
        // stays paused.
        let same = UpdateStatus { target: service.spec_version, ..update.clone() };
        match update.state.is_completed() {
            true => Self { status: reopened_status(draft, same), kind: Activation::IfStale },
            false => Self { status: same, kind: Activation::Ongoing },
        }
    }
}

/// Returns whether the service's spec makes other tasks than the target of its stored update.
pub(super) fn is_superseded(draft: &Draft<'_>, service: &Service) -> bool {
    let differs = |target| target != service.spec_version && !has_same_template(draft, service, target, &service.spec);
    service.update.as_ref().is_some_and(|update| differs(update.target))
}

/// Returns the status of a new update. Earlier failures do not count against it.
fn new_status(draft: &Draft<'_>, service: &Service) -> UpdateStatus {
    let index = draft.view.index();
    UpdateStatus {
        state: UpdateState::Updating,
        target: service.spec_version,
        started: draft.now,
        not_before: Some(draft.now),
        message: "update in progress".to_owned(),
        progressed: draft.now,
        base: base(draft, service),
        counted: index,
        forgiven: index,
        last_action: service.update.as_ref().map_or(Version::default(), |update| update.last_action),
        ..UpdateStatus::default()
    }
}

/// Reopens a completed update for slots that it could not reach earlier, such as those on nodes
/// that were unavailable.
fn reopened_status(draft: &Draft<'_>, update: UpdateStatus) -> UpdateStatus {
    let index = draft.view.index();
    let (state, message) = match update.state.is_rollback() {
        true => (UpdateState::RollbackStarted, "rollback in progress"),
        false => (UpdateState::Updating, "update in progress"),
    };
    UpdateStatus {
        state,
        started: draft.now,
        completed: None,
        not_before: Some(draft.now),
        message: message.to_owned(),
        addition: String::new(),
        has_order_note: false,
        places: 0,
        failed: 0,
        progressed: draft.now,
        promoted: true,
        counted: index,
        forgiven: index,
        ..update
    }
}

/// Returns the version of the last spec that ran on all slots, which is the base for a rollback. An
/// unfinished update keeps the previous base. The target of a rollback counts as a base even before
/// the rollback has finished.
fn base(draft: &Draft<'_>, service: &Service) -> Version {
    let in_force = match &service.update {
        Some(update) if !update.state.is_completed() && !update.state.is_rollback() => return update.base,
        Some(update) => Some(update.target),
        None => service.history.first().map(|revision| revision.spec_version),
    };
    let Some(spec) = in_force.and_then(|version| draft.view.spec(service.id, version)) else { return Version::default() };
    let before = service.history.iter().rev().map(|revision| revision.spec_version).filter(|version| *version < service.spec_version);
    before.into_iter().find(|version| has_same_template(draft, service, *version, spec)).unwrap_or_default()
}

/// Returns whether another version of the service's spec produces the same tasks.
fn has_same_template(draft: &Draft<'_>, service: &Service, version: Version, spec: &Arc<ServiceSpec>) -> bool {
    draft.view.spec(service.id, version).is_some_and(|other| stale::is_same_template(other, spec))
}
