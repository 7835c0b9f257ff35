//! Tries one container of a change to a service that has no replicas, so that scaling up later cannot fail.
//!
//! A service that stores data is not tried, because users scale one to zero in order to work on that data.

use cluster_state::View;
use cluster_types::verdict::{Fault, FaultKind, Judgment};
use cluster_types::{Service, TaskState};

use super::copies::{self, Role};
use super::standing::Standing;
use crate::base::draft::Draft;
use crate::queries::sharing::data_mounts;
use crate::services::blame::{self, Blame};
use crate::services::rollout::failures::SCHEDULING_TIMEOUT;
use crate::services::{admission, explain};

/// The number of exits after which the version has failed. The first may be that of a bad host.
const MAX_EXITS: usize = 2;

/// Returns whether a change has replaced no container, although it is another version than the last one that served.
pub(super) fn is_trying(view: &View, service: &Service, judgment: &Judgment) -> bool {
    let spec = &service.spec;
    let earlier = judgment.fallbacks.last().and_then(|fallback| view.spec(service.id, fallback.version));
    let is_off = spec.mode.tasks() == Some(0) && !spec.starts_on_request() && spec.release_policy().is_some();
    let is_alone = data_mounts(spec).next().is_none() && spec.task.parent().is_none();
    let is_untried = !judgment.verdict.serves() && judgment.verdict.fault().is_none() && judgment.left.is_none();
    is_off && is_alone && is_untried && earlier.is_some_and(|earlier| earlier.template() != spec.template())
}

/// Runs the container, and returns what it shows.
pub(super) fn try_one(draft: &mut Draft<'_>, service: &Service, judgment: &Judgment) -> Standing {
    let view = draft.view;
    let Some(copy) = copies::find(view, service.id, Role::Current) else {
        return if copies::start(draft, service, &[(Role::Current, &service.spec)], None) { Standing::Waiting } else { Standing::Serving };
    };
    if copy.spec_version < judgment.target {
        copies::remove(draft, service.id);
        return Standing::Waiting;
    }
    let has_completed = |state: TaskState| state == TaskState::Complete && service.spec.may_complete();
    let mut exits = Vec::from_iter(view.tasks_of_service(copy.id).filter(|task| task.life.ended.is_some()));
    if exits.iter().any(|task| has_completed(task.status.state)) {
        return Standing::Serving;
    }
    exits.retain(|task| blame::of_exit(draft, service, task) == Blame::Version);
    if let Some(last) = exits.iter().max_by_key(|task| task.life.ended_at).filter(|_| exits.len() >= MAX_EXITS) {
        return Standing::Failed(explain::exit_fault(draft, service, last, FaultKind::Start));
    }
    let Some(task) = copies::task(view, copy) else { return Standing::Waiting };
    let explained = view.with_pending_reason(task);
    if explained.status.placement_error().is_some() && explained.status.cause().is_some_and(|cause| !cause.is_wait()) {
        // A service may have no replicas because no node is suitable yet.
        let deadline = explained.status.at.or_long_ago(draft.now).plus(SCHEDULING_TIMEOUT);
        if deadline <= draft.now {
            return Standing::Serving;
        }
        draft.judge_at(deadline, service.id);
    }
    if task.status.state != TaskState::Running {
        return Standing::Waiting;
    }
    let answer =
        task.status.is_serving().then(|| admission::of(draft, service, task, admission::request(&service.spec).as_ref(), judgment.began));
    if let Some((condition, output)) = admission::overdue(draft, service, task, answer.as_ref()) {
        return Standing::Failed(Fault { kind: FaultKind::Start, reason: explain::stuck(draft, service, task, &condition), output });
    }
    let has_answered = answer.is_some_and(|answer| answer.has_passed());
    if has_answered && admission::is_past(draft, service, task, service.spec.update.monitor) {
        Standing::Serving
    } else {
        Standing::Waiting
    }
}
