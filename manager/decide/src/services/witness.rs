//! Says when a failed start needs a witness: a container of the earlier version that starts after it.
//!
//! An old task that works is none, because it has its connections already. A database that accepts no more of them would
//! stop a new container of any version. The rollout therefore only tries again, while the judge starts one container of
//! each version in a comparison.

use cluster_types::verdict::{ComparisonState, FaultKind, Judgment, Verdict};
use cluster_types::{FailureAction, Ratio, Service, UpdateStatus, bug};

use super::{blame, side_by_side};
use crate::base::draft::Draft;

/// Returns whether the judge still looks for faults of a change. An interruption has shown none.
pub(crate) fn is_open(judgment: &Judgment) -> bool {
    match &judgment.verdict {
        Verdict::Waiting | Verdict::Observing { .. } => true,
        Verdict::Failed(fault) => fault.kind == FaultKind::Interruption,
        Verdict::Proven => false,
    }
}

/// Returns the update that a judgment is about. A change that has found no old task to replace has none.
pub(crate) fn update_of<'s>(service: &'s Service, judgment: &Judgment) -> Option<&'s UpdateStatus> {
    service.update.as_ref().filter(|update| update.target >= judgment.target)
}

/// Returns the judgment of a change that one fault would fail. A user who tolerates failures has asked for them to be counted.
pub(crate) fn strict_judgment(service: &Service) -> Option<&Judgment> {
    let judgment = service.spec.release_policy().and(service.current_judgment()).filter(|judgment| is_open(judgment))?;
    let config = update_of(service, judgment).and_then(|update| update.config).unwrap_or(service.spec.update);
    (config.failure_action != FailureAction::Continue && config.max_failure_ratio == Ratio(0)).then_some(judgment)
}

/// Returns whether a comparison could show something. One with a version that is known to keep exiting would not.
pub(crate) fn can_compare(draft: &Draft<'_>, service: &Service, judgment: &Judgment) -> bool {
    judgment.usual_life.is_none() && side_by_side::comparable(draft, service, judgment).is_some()
}

/// Returns whether the failed starts of a service need a witness. If their release has also changed a dependency, that
/// release may be what keeps both versions from starting.
pub(crate) fn is_needed(draft: &Draft<'_>, service: &Service) -> bool {
    let Some(judgment) = strict_judgment(service).filter(|_| !bug!(WitnessSkipped)) else { return false };
    let is_impossible = judgment.comparison.is_some_and(|it| matches!(it.state, ComparisonState::Impossible | ComparisonState::Restarted));
    !is_impossible && can_compare(draft, service, judgment) && !blame::has_changed_dependency(draft.view, service, judgment)
}
