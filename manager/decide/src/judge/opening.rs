//! Begins the judgment of a change, and keeps the facts about the version that it replaces.

use std::sync::Arc;
use std::time::Duration;

use cluster_state::View;
use cluster_types::evidence::{Answer, Quality};
use cluster_types::verdict::{DEFAULT_PROBATION, Fallback, FaultKind, Judgment, LeftVersion, Verdict};
use cluster_types::{ONE_OFF_LABEL, Service, ServiceSpec, Task, TaskState, stack_of};

use super::retry;
use crate::base::draft::Draft;
use crate::base::evidence::Topic;
use crate::base::stale::{is_same_template, needs_restart};
use crate::queries::releases;
use crate::services::{admission, blame};

/// The most specs to which a service can return one after the other.
const MAX_FALLBACKS: usize = 4;

/// How far back the exits of the earlier version show how long its containers live.
const EXIT_MEMORY: Duration = Duration::from_secs(600);

/// Exits within this time may have one cause, and do not show that a version keeps exiting.
const COMMON_CAUSE: Duration = Duration::from_secs(2);

/// How often the earlier version is asked again while the new one answers worse.
const BASELINE_INTERVAL: Duration = Duration::from_secs(2);

/// Returns whether the changes of a service get verdicts.
pub(super) fn is_judged(view: &View, service: &Service) -> bool {
    let spec = &service.spec;
    let is_released = || stack_of(&spec.labels).is_some_and(|stack| view.releases_of(stack).next().is_some());
    let is_temporary = spec.is_internal() || spec.labels.contains_key(ONE_OFF_LABEL);
    !is_temporary && (service.judgment.is_some() || spec.release_policy().is_some() || is_released())
}

/// Returns the judgment of a service whose latest change the judge has not seen yet.
pub(super) fn next(draft: &Draft<'_>, service: &Service) -> Option<Judgment> {
    let revision = service.history.last()?.number;
    let new = Judgment { target: service.spec_version, revision, began: draft.now, dismissed: draft.view.index(), ..Judgment::default() };
    let Some(last) = service.judgment.as_deref() else { return Some(first(draft.view, service, new)) };
    if service.spec_version == last.target {
        return None;
    }
    let (earlier, release) = (draft.view.spec(service.id, last.target)?, new_release(draft.view, service, last));
    let differs = !is_same_template(earlier, &service.spec) || admission::request(earlier) != admission::request(&service.spec);
    if !differs && release.is_none() && (last.verdict.fault().is_none() || last.revision == revision) {
        // Scaling leaves the verdict as it is, and so do other settings unless they may be a fix.
        return (last.revision != revision).then(|| Judgment { target: new.target, revision, ..last.clone() });
    }
    let new = Judgment { baseline: last.baseline, usual_life: last.usual_life, fallbacks: last.fallbacks.clone(), ..new };
    let is_return = service.update.as_ref().is_some_and(|update| update.state.is_rollback() && update.target > last.target);
    Some(if is_return && differs { of_return(draft, service, last, new) } else { of_change(draft, service, (last, earlier), release, new) })
}

/// A service that was running before it was first judged has proved itself, unless a change of it is under way.
fn first(view: &View, service: &Service, new: Judgment) -> Judgment {
    let open = stack_of(&service.spec.labels).and_then(|stack| releases::latest(view, stack)).filter(|(_, it)| it.result.state.is_open());
    let release =
        open.map(|(_, release)| release).filter(|it| !it.result.state.is_reverted() && it.changed.contains_key(&service.spec.name));
    let update = service.update.as_ref().filter(|update| !update.state.is_completed());
    let base =
        update.filter(|update| !update.state.is_rollback() && view.spec(service.id, update.base).is_some()).map(|update| update.base);
    let fallbacks = Vec::from_iter(base.map(|version| Fallback { version, revision: service.revision_of(version), release: None }));
    let is_established = release.is_none() && update.is_none() && view.tasks_of_service(service.id).any(|task| task.has_started());
    let verdict = if is_established { Verdict::Proven } else { Verdict::Waiting };
    Judgment { release: release.map(|release| release.number), fallbacks, verdict, ..new }
}

/// Returns the release that has given a service its spec since its last judgment began.
fn new_release(view: &View, service: &Service, last: &Judgment) -> Option<u64> {
    let (_, release) = releases::latest(view, stack_of(&service.spec.labels)?)?;
    let (wanted, changed) = release.services.get(&service.spec.name).zip(release.changed.get(&service.spec.name))?;
    let is_later = changed.since > last.target || release.result.retried >= Some(last.target);
    (is_later && !release.result.state.is_reverted() && !wanted.is_other_release(&service.spec)).then_some(release.number)
}

fn of_change(
    draft: &Draft<'_>,
    service: &Service,
    (last, earlier): (&Judgment, &ServiceSpec),
    release: Option<u64>,
    mut new: Judgment,
) -> Judgment {
    if last.verdict.serves() {
        new.fallbacks.push(Fallback { version: last.target, revision: last.revision, release: last.release });
    }
    if new.fallbacks.len() > MAX_FALLBACKS {
        new.fallbacks.remove(1);
    }
    if last.verdict == Verdict::Proven {
        new.usual_life = usual_life(draft, service, earlier);
    }
    // A restart or a new version of a secret does not take a service out of a release that has yet to serve.
    let unfinished = last.release.filter(|_| !last.verdict.serves() && !earlier.is_other_release(&service.spec));
    Judgment { release: release.or(unfinished), is_second_try: retry::is_second_try(draft, service, last), ..new }
}

/// A version that returns continues its probation if it had not finished it. If it fails at once, nothing else is tried.
fn of_return(draft: &Draft<'_>, service: &Service, last: &Judgment, mut new: Judgment) -> Judgment {
    let is_restored =
        |fallback: &Fallback| draft.view.spec(service.id, fallback.version).is_some_and(|it| it.template() == service.spec.template());
    let position = new.fallbacks.iter().rposition(is_restored);
    new.release = position.and_then(|position| new.fallbacks[position].release);
    new.fallbacks.truncate(position.unwrap_or(0));
    let fault = last.verdict.fault().cloned();
    let has_served = last.verdict.serves() || fault.as_ref().is_some_and(|fault| fault.kind == FaultKind::Probation);
    Judgment { left: Some(LeftVersion { version: last.target, has_served, fault, retry: retry::after(draft, service, last) }), ..new }
}

/// Returns the average life of a version's containers, if they keep exiting by themselves.
fn usual_life(draft: &Draft<'_>, service: &Service, spec: &ServiceSpec) -> Option<Duration> {
    let is_own = |task: &&Arc<Task>| draft.spec_of(task).is_some_and(|it| !needs_restart(it, spec));
    let tasks = Vec::from_iter(draft.view.tasks_of_service(service.id).filter(is_own));
    let calm_since = blame::latest_outage(draft, service).map(|outage| outage.ended).max(Some(draft.now.minus(EXIT_MEMORY)));
    let life = |task: &&Arc<Task>| {
        let ended =
            task.life.ended.filter(|ended| Some(*ended) > calm_since && !task.status.cause().is_some_and(|it| it.is_host_fault()))?;
        Some(ended.since(task.life.ran?))
    };
    let lives = Vec::from_iter(tasks.iter().filter_map(life));
    let running = tasks.iter().filter(|task| task.status.state == TaskState::Running).filter_map(|task| task.life.ran);
    let longest = *lives.iter().max()?;
    let has_recovered = running.min().is_some_and(|ran| draft.now.since(ran) > 2 * longest);
    let ends = || tasks.iter().filter(|task| life(task).is_some()).filter_map(|task| task.life.ended);
    let has_recurred = ends().max()?.since(ends().min()?) > COMMON_CAUSE;
    let count = u32::try_from(lives.len()).ok().filter(|_| has_recurred && !has_recovered)?;
    Some(lives.into_iter().sum::<Duration>() / count)
}

/// Asks a task of the version that is being replaced how it answers now. The new version must do as well.
pub(super) fn measure_baseline(draft: &mut Draft<'_>, service: &Service, judgment: &mut Judgment) {
    let (view, policy) = (draft.view, service.spec.release_policy());
    let is_old = |spec: &ServiceSpec| needs_restart(spec, &service.spec);
    let old = view.tasks_of_service(service.id).filter(|task| task.should_run() && task.status.is_serving());
    let old =
        old.filter_map(|task| Some((task, view.spec_of(task).filter(|spec| is_old(spec))?))).min_by_key(|(task, _)| task.spec_version);
    let Some(replies) = admission::replies(draft, service, Topic::Baseline) else { return };
    let last = replies.last().filter(|last| last.asked >= judgment.began.or_long_ago(draft.now));
    if let Some(answer) = last.and_then(|last| last.answer()).filter(|answer| is_credible(judgment.baseline, *answer)) {
        judgment.baseline = Some(answer);
    }
    let Some(((task, spec), policy)) = old.zip(policy) else { return };
    let is_refused = |task: &Task| {
        admission::last_answer(draft, service, task).is_some_and(|answer| Some(answer.quality()) < judgment.baseline.map(Answer::quality))
    };
    let is_outdated =
        |received| draft.now.since(received) >= BASELINE_INTERVAL && view.tasks_of_service(service.id).any(|it| is_refused(it));
    let request = admission::request_for(spec, &policy.probe).filter(|request| admission::may_try(view, &service.spec, request));
    if let Some(request) = request.filter(|_| last.is_none_or(|last| is_outdated(last.received))) {
        admission::probe(draft, service, Topic::Baseline, task, &request);
    }
}

/// Asks a proven version again for some time if it has answered with a server error. The first containers of a stack often
/// do so until their database is up, and that must not lower the demands on the next release.
pub(super) fn improve_baseline(draft: &mut Draft<'_>, service: &Service, judgment: &mut Judgment) {
    let is_error = |answer: Answer| answer.quality() == Quality::ServerError;
    let began = judgment.began.or_long_ago(draft.now);
    let may_improve = judgment.baseline.is_some_and(is_error) && draft.now.since(began) < DEFAULT_PROBATION;
    let request = admission::request(&service.spec).filter(|_| may_improve && service.spec.task.container.sleep_after().is_none());
    let Some((request, replies)) = request.zip(admission::replies(draft, service, Topic::Watch)) else { return };
    let last = replies.last().filter(|last| last.asked >= began);
    if let Some(answer) = last.and_then(|last| last.answer()).filter(|answer| answer.quality() > Quality::ServerError) {
        judgment.baseline = Some(answer);
        return;
    }
    draft.judge_again(service.id);
    draft.judge_at(draft.now.plus(BASELINE_INTERVAL), service.id);
    let serving = draft.view.tasks_of_service(service.id).find(|task| task.should_run() && task.status.is_serving());
    if let Some(task) = serving.filter(|_| last.is_none_or(|last| draft.now.since(last.received) >= BASELINE_INTERVAL)) {
        admission::probe(draft, service, Topic::Watch, task, &request);
    }
}

/// Returns whether an answer of the earlier version may replace what is known about it. Neither an outage nor its own
/// hanging lowers the demands on its successor so far that any container would meet them.
fn is_credible(known: Option<Answer>, answer: Answer) -> bool {
    answer.quality() > Quality::ServerError || known.is_none_or(|known| known.quality() <= answer.quality())
}

/// Records how a change answers now that it serves. One that has replaced no container by another kind has nothing
/// left to prove, so it continues the probation of its fallback, if that had one.
pub(super) fn note_success(draft: &Draft<'_>, service: &Service, judgment: &mut Judgment) {
    let running = draft.view.tasks_of_service(service.id).filter(|task| task.should_run() && task.status.state == TaskState::Running);
    let answers = running.filter_map(|task| admission::last_answer(draft, service, task));
    // A version that is not probed may have stopped speaking HTTP.
    let known = judgment.baseline.filter(|_| admission::request(&service.spec).is_some());
    judgment.baseline = answers.filter(|answer| is_credible(known, *answer)).max_by_key(|answer| answer.quality()).or(known);
    let is_same =
        |fallback: &mut Fallback| draft.view.spec(service.id, fallback.version).is_some_and(|it| it.template() == service.spec.template());
    while let Some(fallback) = judgment.fallbacks.pop_if(is_same) {
        judgment.release = fallback.release;
    }
}
