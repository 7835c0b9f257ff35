//! The judge: the one step that decides whether a change of a service works, and what follows if it does not.
//!
//! Its guarantee is that a broken version does not stay, and that a good one is not undone. It stores a
//! [`Judgment`] with each service, whose diagram is beside that type, so a new leader loses no timer or verdict.
//!
//! 1. [`opening`] begins a judgment for each change, and remembers the specs that have served before it.
//! 2. [`standing`] says whether the change serves yet. The rollout supplies the faults of its new tasks.
//! 3. [`probation`] watches a version that serves. [`comparison`] runs the earlier version beside a suspect, because
//!    only a failure that the earlier version does not have is the new one's fault. If both cannot run at once,
//!    [`alone`] decides.
//! 4. [`policy`] pauses a failed change, or returns its release or the single service to what has last served.
//!    [`data`] keeps an older image away from data that a newer one has written. [`retry`] applies a change once more if
//!    the return has failed too.
//! 5. [`results`] gives each release the result that follows from the verdicts of its services.
//!
//! A service that is updated as in Swarm has no judgment, and only step 4 applies to it.

mod alone;
mod canary;
mod comparison;
mod copies;
mod data;
mod opening;
mod policy;
mod probation;
pub mod report;
mod results;
mod retry;
mod signs;
mod standing;
mod starts;
mod statistics;
mod trial;
mod unscaled;

use std::collections::BTreeSet;
use std::time::Duration;

use cluster_types::verdict::{Fault, FaultKind, Judgment, Verdict};
use cluster_types::{Change, Service, ServiceStep, UpdateState, stack_of};

use self::standing::Standing;
use crate::base::draft::Draft;
use crate::services::exits;

/// How often a failed change is checked for a recovery that no event of its own shows.
const RECOVERY_INTERVAL: Duration = Duration::from_secs(30);

/// Judges each service that changed, has new evidence or has a pending timer, and then their stacks.
pub(crate) fn step(draft: &mut Draft<'_>) {
    let mut stacks = draft.stacks_due();
    let mut alone = BTreeSet::new();
    for id in draft.judgments_due() {
        let Some(service) = draft.service(id) else {
            copies::remove(draft, id);
            continue;
        };
        if service.spec.is_internal() {
            copies::remove_if_orphaned(draft, &service);
            continue;
        }
        data::record_writer(draft, &service);
        update_judgment(draft, &service);
        stacks.extend(stack_of(&service.spec.labels).map(str::to_owned));
        alone.insert(id);
    }
    for stack in &stacks {
        results::decide(draft, stack);
    }
    for id in alone {
        policy::apply_to_service(draft, id);
        retry::apply_to_service(draft, id);
    }
}

fn update_judgment(draft: &mut Draft<'_>, service: &Service) {
    if !opening::is_judged(draft.view, service) {
        return;
    }
    let mut judgment = match opening::next(draft, service) {
        Some(opened) => opened,
        None => service.judgment.as_deref().cloned().unwrap_or_default(),
    };
    let is_new = service.judgment.as_ref().is_none_or(|stored| stored.target != judgment.target);
    // The rest reads the view, which lacks what this pass has done to the service. The next pass follows at once.
    if is_new || draft.has_changed(service.id) {
        draft.judge_again(service.id);
    } else {
        advance(draft, service, &mut judgment);
    }
    let fault = draft.service(service.id).and_then(|service| policy::fault_of_update(&service).cloned());
    if let Some(fault) = fault.filter(|_| judgment.verdict == Verdict::Waiting) {
        judgment.verdict = Verdict::Failed(fault);
    }
    retry::observe_return(draft, service, &mut judgment);
    // The routers must stop sending requests to the containers of a comparison that has ended.
    if service.judgment.as_deref().is_some_and(probation::is_comparing) && !probation::is_comparing(&judgment) {
        signs::watch_traffic(draft, service, &judgment, None);
    }
    if service.judgment.as_deref() != Some(&judgment) {
        draft.push(Change::Service(service.id, ServiceStep::Judged(Box::new(judgment))));
    }
}

/// Moves a judgment along its diagram.
fn advance(draft: &mut Draft<'_>, service: &Service, judgment: &mut Judgment) {
    match judgment.verdict.clone() {
        Verdict::Waiting => wait(draft, service, judgment),
        Verdict::Observing { until, .. } => observe(draft, service, judgment, until),
        Verdict::Failed(fault) if fault.kind != FaultKind::Probation => recover(draft, service, judgment),
        Verdict::Failed(_) | Verdict::Proven => {}
    }
    if judgment.verdict == Verdict::Proven {
        opening::improve_baseline(draft, service, judgment);
    }
    if !probation::is_comparing(judgment) && !unscaled::is_trying(draft.view, service, judgment) {
        copies::remove(draft, service.id);
    }
}

fn wait(draft: &mut Draft<'_>, service: &Service, judgment: &mut Judgment) {
    draft.judge_again(service.id);
    opening::measure_baseline(draft, service, judgment);
    if !probation::is_comparing(judgment) {
        canary::analyze(draft, service, judgment);
    }
    if let Some(fault) = watch_early(draft, service, judgment) {
        judgment.verdict = Verdict::Failed(fault);
        return;
    }
    match standing_of(draft, service, judgment) {
        Standing::Waiting => {}
        Standing::Serving => begin_probation(draft, service, judgment),
        Standing::Failed(fault) => judgment.verdict = Verdict::Failed(fault),
    }
}

/// Returns the fault of a change that does not serve yet, but whose first replicas have traffic, or fail to start.
fn watch_early(draft: &mut Draft<'_>, service: &Service, judgment: &mut Judgment) -> Option<Fault> {
    let has_exits = exits::left_to_judge(draft, service).iter().any(|task| !exits::is_dismissed(service, judgment, task));
    let fails_to_start = has_exits || starts::slow_task(draft, service, judgment).is_some();
    let has_probation = has_traffic(service, judgment) && !probation::length(draft.view, service, judgment).is_zero();
    if !fails_to_start && !has_probation && !probation::is_comparing(judgment) {
        return None;
    }
    let fault = probation::watch(draft, service, judgment)?;
    let fails_to_start = fails_to_start || judgment.comparison.is_some_and(|comparison| comparison.is_of_start);
    Some(Fault { kind: if fails_to_start { FaultKind::Start } else { fault.kind }, ..fault })
}

/// The first replicas have the traffic long before a slow update ends, and so do canaries that wait for a user.
fn has_traffic(service: &Service, judgment: &Judgment) -> bool {
    match service.update.as_ref().filter(|update| update.target >= judgment.target) {
        Some(update) if update.state == UpdateState::Updating => update.proven,
        Some(update) if update.state == UpdateState::Canary => !service.awaits_canary_analysis(),
        Some(_) | None => false,
    }
}

fn standing_of(draft: &mut Draft<'_>, service: &Service, judgment: &Judgment) -> Standing {
    if unscaled::is_trying(draft.view, service, judgment) && policy::fault_of_update(service).is_none() {
        unscaled::try_one(draft, service, judgment)
    } else {
        standing::of_judgment(draft, service, judgment)
    }
}

fn begin_probation(draft: &mut Draft<'_>, service: &Service, judgment: &mut Judgment) {
    opening::note_success(draft, service, judgment);
    let (since, length) = (draft.now, probation::length(draft.view, service, judgment));
    judgment.verdict = Verdict::Observing { since, until: since.plus(length) };
    if length.is_zero() {
        end_probation(judgment);
    }
}

fn observe(draft: &mut Draft<'_>, service: &Service, judgment: &mut Judgment, until: cluster_types::Timestamp) {
    // An end that is further away than a whole probation comes from a leader whose clock was ahead.
    let is_over = until <= draft.now || until.since(draft.now) > probation::length(draft.view, service, judgment);
    if is_over && !probation::is_comparing(judgment) {
        return end_probation(judgment);
    }
    if !is_over {
        draft.judge_at(until, service.id);
    }
    if let Some(fault) = probation::watch(draft, service, judgment) {
        judgment.verdict = Verdict::Failed(fault);
    }
}

fn end_probation(judgment: &mut Judgment) {
    (judgment.verdict, judgment.release, judgment.usual_life) = (Verdict::Proven, None, None);
    judgment.fallbacks.clear();
    judgment.left.take_if(|left| left.fault.is_none());
}

/// A failed change that stays gets another verdict if a user resumes it, or if it begins to serve after all.
fn recover(draft: &mut Draft<'_>, service: &Service, judgment: &mut Judgment) {
    draft.judge_at(draft.now.plus(RECOVERY_INTERVAL), service.id);
    if !judgment.stays {
        return;
    }
    if policy::resume_if_recovered(draft, service) {
        return reopen(draft, judgment);
    }
    let is_resumed = service.update.as_ref().is_some_and(|update| update.state == UpdateState::Updating && update.fault.is_none());
    let was_interrupted = judgment.verdict.fault().is_some_and(|fault| fault.kind == FaultKind::Interruption);
    let shown = if was_interrupted { watch_early(draft, service, judgment) } else { None };
    match shown.map_or_else(|| standing_of(draft, service, judgment), Standing::Failed) {
        Standing::Serving => {
            reopen(draft, judgment);
            begin_probation(draft, service, judgment);
        }
        Standing::Waiting if is_resumed && !was_interrupted => reopen(draft, judgment),
        // The version has had its chance after all.
        Standing::Failed(fault) if was_interrupted && fault.kind != FaultKind::Interruption => {
            (judgment.verdict, judgment.stays) = (Verdict::Failed(fault), false);
        }
        Standing::Waiting | Standing::Failed(_) => {}
    }
}

/// Gives a failed change a new chance. The exits that have failed it do not count a second time.
fn reopen(draft: &Draft<'_>, judgment: &mut Judgment) {
    (judgment.verdict, judgment.stays) = (Verdict::Waiting, false);
    (judgment.dismissed, judgment.comparison) = (draft.view.index(), None);
}
