//! Gives a failed change a second try if nothing has shown that it was at fault.
//!
//! Where two versions cannot run at once, the return is the only start of the earlier version after the failure. If that
//! start fails too, the cause may be an outage. The earlier version stays until it works, which shows that the outage is
//! over. The change is then applied once more, and its next failure is final.

use std::sync::Arc;

use cluster_types::evidence::Quality;
use cluster_types::verdict::{FaultKind, Judgment, Retry};
use cluster_types::{Author, Change, ObjectKey, Service, ServiceId, ServiceStep, Task, Version};

use crate::base::draft::Draft;
use crate::planning::release::retry;
use crate::services::{admission, blame, exits, side_by_side};

/// Returns the chance of a second try that a change keeps when the service returns from it.
pub(super) fn after(draft: &Draft<'_>, service: &Service, failed: &Judgment) -> Option<Retry> {
    let is_in_doubt = failed.verdict.fault().is_some_and(|fault| matches!(fault.kind, FaultKind::Start | FaultKind::Probation));
    let is_first_try = !failed.is_second_try && failed.left.is_none();
    let spec = draft.view.spec(service.id, failed.target).filter(|spec| spec.release_policy().is_some())?;
    let ran_alone = side_by_side::runs_alone(draft, spec);
    // The change or its undoing may have caused that outage, and would cause another.
    let has_touched_dependency = blame::has_dependency_changed_since(draft.view, service, failed.target);
    (is_in_doubt && is_first_try && ran_alone && !has_touched_dependency).then_some(Retry { release: failed.release, is_due: false })
}

/// Returns whether a service's new spec is the second try of the one that its last judgment has left.
pub(super) fn is_second_try(draft: &Draft<'_>, service: &Service, last: &Judgment) -> bool {
    let left = last.left.as_ref().filter(|_| last.retry().is_some_and(|retry| retry.is_due));
    left.and_then(|left| draft.view.spec(service.id, left.version)).is_some_and(|spec| spec.template() == service.spec.template())
}

/// Records what a return shows: the second try is due once the earlier version has failed, and void if it serves first.
pub(super) fn observe_return(draft: &Draft<'_>, service: &Service, judgment: &mut Judgment) {
    let Some(retry) = judgment.retry().filter(|retry| !retry.is_due) else { return };
    let next = if has_failed(draft, service, judgment) {
        Some(Retry { is_due: true, ..retry })
    } else {
        Some(retry).filter(|_| !judgment.verdict.serves())
    };
    judgment.left.iter_mut().for_each(|left| left.retry = next);
}

fn has_failed(draft: &Draft<'_>, service: &Service, judgment: &Judgment) -> bool {
    let left = judgment.left.as_ref().map_or(Version::default(), |left| left.version);
    let is_new = |task: &&Arc<Task>| task.spec_version > left && exits::is_own(draft.view, service, task);
    let gives_errors = |task: &Task| {
        admission::last_answer(draft, service, task).is_some_and(|it| it.quality() == Quality::ServerError && !it.may_be_starting())
    };
    let fails = |task: &Arc<Task>| exits::is_crash(service, judgment, task) || task.status.is_unhealthy() || gives_errors(task);
    // The earlier version may have waited for a dependency instead of failing.
    let has_met_outage = || blame::latest_outage(draft, service).is_some_and(|outage| outage.ended > judgment.began);
    judgment.verdict.fault().is_some() || draft.view.tasks_of_service(service.id).filter(is_new).any(fails) || has_met_outage()
}

/// Applies a change that belongs to no release once more, if that is due and the earlier version serves.
pub(super) fn apply_to_service(draft: &mut Draft<'_>, id: ServiceId) {
    let Some(service) = draft.service(id).filter(|_| !draft.transacts(ObjectKey::Service(id))) else { return };
    let Some(judgment) = service.current_judgment().filter(|judgment| judgment.verdict.serves()) else { return };
    let Some(left) = judgment.left.as_ref().filter(|left| left.retry == Some(Retry { release: None, is_due: true })) else { return };
    let seed = u128::from(draft.view.index().0) << 64 ^ id.bits();
    if let Some(changes) = retry::plan_service(draft.view, &service, left.version, &author(Author::ROLLOUT), seed) {
        draft.note(ObjectKey::Service(id), "trying the update again, because the earlier version had failed too".to_owned());
        return draft.transact(changes);
    }
    let mut without_retry = judgment.clone();
    without_retry.left.iter_mut().for_each(|left| left.retry = None);
    draft.push(Change::Service(id, ServiceStep::Judged(Box::new(without_retry))));
}

/// Returns the author of a second try.
pub(super) fn author(by: &str) -> Author {
    Author { by: by.to_owned(), message: "tried again, because the earlier version had failed too".to_owned() }
}
