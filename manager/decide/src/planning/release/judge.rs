//! Decides the result of each stack's latest release.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cluster_state::View;
use cluster_types::release::{ReleaseResult, ReleaseState};
use cluster_types::{Change, NamedId, Service, Timestamp, stack_of};

use super::progress::{self, Progress};
use super::record::{self, decide};
use super::{sign_on, undo};
use crate::queries::releases::{Stored, all_latest};

/// How long a program may take to open its target port, or to show that its crashes have ended.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(120);
/// The most text of a container or a node that a result repeats.
const MAX_REASON_BYTES: usize = 500;

/// What the leader has to do about releases.
#[derive(Debug, Default)]
pub struct Review {
    /// The decisions, each of which is one atomic log entry.
    pub decisions: Vec<Decision>,
    /// The time at which a result may change even if the state does not.
    pub wake_at: Option<Timestamp>,
    /// Whether the result of some release can still change.
    pub is_watching: bool,
}

/// A new result of one release.
#[derive(Debug)]
pub struct Decision {
    /// The release.
    pub release: NamedId,
    /// The changes.
    pub changes: Vec<Change>,
    /// The services that are about to count as healthy. If the diagnosis of one disagrees, the caller drops the
    /// decision, and passes a [`Suspicion`] to the next review.
    pub healthy: Vec<Arc<Service>>,
}

/// A service whose tasks are all running, although the diagnosis says that it does not work.
#[derive(Debug, Clone)]
pub struct Suspicion {
    /// The service's name.
    pub service: String,
    /// What the diagnosis says.
    pub summary: String,
    /// Since when it has said so.
    pub since: Timestamp,
}

/// Reviews the latest release of every stack, and removes the releases of the stacks that are gone.
#[must_use]
pub fn review(view: &View, suspicions: &BTreeMap<NamedId, Suspicion>, now: Timestamp, seed: u128) -> Review {
    let mut review = Review::default();
    let stacks = std::collections::BTreeSet::from_iter(view.services().filter_map(|service| stack_of(&service.spec.labels)));
    for stored @ (named, release) in all_latest(view) {
        let mut decision = Decision { release: named.id, changes: Vec::new(), healthy: Vec::new() };
        let all = match release.result.state {
            _ if !stacks.contains(release.stack.as_str()) => {
                decision.changes.extend(sign_on::revocations_at_removal(view, stored));
                decision.changes.extend(view.releases_of(&release.stack).map(|(named, _)| record::remove(named)));
                review.decisions.push(decision);
                continue;
            }
            ReleaseState::InProgress | ReleaseState::Failed => {
                with_suspicion(progress::forward(view, stored, now), suspicions.get(&named.id), now)
            }
            ReleaseState::Undoing | ReleaseState::UndoFailed => progress::backward(view, stored, now),
            ReleaseState::Succeeded | ReleaseState::Undone | ReleaseState::Superseded => continue,
        };
        review.is_watching = true;
        let times = all.iter().filter_map(|(_, progress)| match progress {
            Progress::Observed(time) | Progress::Waiting(Some(time)) => Some(*time),
            _ => None,
        });
        review.wake_at = times.chain(review.wake_at).min();
        decision.changes = judge(view, stored, &all, seed ^ named.id.bits());
        let is_done = all.iter().all(|(_, it)| *it == Progress::Done);
        if is_done {
            decision.changes.extend(sign_on::revocations(view, stored));
        }
        if is_done && matches!(release.result.state, ReleaseState::InProgress | ReleaseState::Failed) {
            decision.healthy.extend(all.iter().filter_map(|(name, _)| view.service_by_name(name)).cloned());
        }
        review.decisions.extend(Some(decision).filter(|decision| !decision.changes.is_empty()));
    }
    review
}

fn with_suspicion<'v>(mut all: Vec<(&'v str, Progress)>, suspicion: Option<&Suspicion>, now: Timestamp) -> Vec<(&'v str, Progress)> {
    let Some(suspicion) = suspicion.filter(|suspicion| now.since(suspicion.since) >= RECOVERY_TIMEOUT) else { return all };
    for (_, progress) in all.iter_mut().filter(|(name, _)| *name == suspicion.service) {
        *progress = Progress::Failed { reason: suspicion.summary.clone(), stays: false };
    }
    all
}

/// Returns the changes that give a release its next result, if it has one.
fn judge(view: &View, stored: Stored<'_>, all: &[(&str, Progress)], seed: u128) -> Vec<Change> {
    use ReleaseState::{Failed, InProgress, Succeeded, Superseded, UndoFailed, Undoing, Undone};
    let (release, is_done) = (stored.1, all.iter().all(|(_, progress)| *progress == Progress::Done));
    let replaced = all.iter().find_map(|(_, progress)| if let Progress::Replaced(reason) = progress { Some(reason.clone()) } else { None });
    let result = match (release.result.state, replaced, first_failure(view, all)) {
        (InProgress | Failed, ..) if is_done => ReleaseResult { state: Succeeded, ..ReleaseResult::default() },
        (Undoing, ..) if is_done => ReleaseResult { state: Undone, ..release.result.clone() },
        (UndoFailed, ..) if is_done => {
            // The last note says why the undoing had failed.
            let notes = release.result.notes.split_last().map(|(_, notes)| notes.to_vec()).unwrap_or_default();
            ReleaseResult { state: Undone, notes, ..release.result.clone() }
        }
        (InProgress, Some(reason), None) if all.iter().all(|(_, it)| matches!(it, Progress::Done | Progress::Replaced(_))) => {
            ReleaseResult { state: Superseded, reason, ..ReleaseResult::default() }
        }
        (InProgress, _, Some((service, reason))) if !progress::has_running_job(view, release) => {
            let failure = ReleaseResult { state: Failed, service: service.to_owned(), reason, ..ReleaseResult::default() };
            let stays = all.iter().any(|(_, progress)| matches!(progress, Progress::Failed { stays: true, .. }));
            if release.may_undo && !stays {
                return undo::plan(view, stored, all, failure, seed);
            }
            failure
        }
        (Undoing, _, Some((service, reason))) => {
            let note = format!("The earlier version of {service} does not work either: {reason}.");
            ReleaseResult { state: UndoFailed, notes: [release.result.notes.clone(), vec![note]].concat(), ..release.result.clone() }
        }
        _ => return Vec::new(),
    };
    vec![decide(stored, result)]
}

/// Returns the failure that is most likely the cause of the others: that of a job, or else that of the service
/// with the fewest dependencies.
fn first_failure<'n>(view: &View, all: &[(&'n str, Progress)]) -> Option<(&'n str, String)> {
    let failures = all.iter().filter_map(|(name, it)| if let Progress::Failed { reason, .. } = it { Some((*name, reason)) } else { None });
    let rank = |name: &str| view.service_by_name(name).map(|service| (!service.spec.mode.is_job(), service.spec.depends_on.len()));
    let (name, reason) = failures.min_by_key(|(name, _)| rank(name))?;
    Some((name, reason[..reason.floor_char_boundary(MAX_REASON_BYTES)].to_owned()))
}
