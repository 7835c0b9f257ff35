//! Feeds successive polls of a service to the progress tracker, and checks the output and the
//! outcome.

mod drain;

use std::sync::Arc;
use std::time::Duration;

use cluster_client::wait::Reported;
use cluster_client::{Exit, ServiceView, TaskView};
use cluster_types::outcome::RECONCILE_GRACE_PERIOD;
use cluster_types::{
    Author, FailureAction, HealthState, JobStatus, Revision, RolloutOutcome, RolloutReport, RolloutScope, Schedule, ServiceMode,
    TaskHealth, TaskState, Timestamp, UpdateState, UpdateStatus, Version,
};

use super::progress::{Progress, ProgressUpdate, WaitGoal, WaitOutcome};
use crate::render::color::Colors;
use crate::render::error::error;
use crate::render::tests::{service, task};

/// Returns what the leader sends. Every outcome but one in progress is its last word.
fn reported(service: &ServiceView, report: RolloutReport) -> Reported {
    let report = RolloutReport { is_final: report.outcome != RolloutOutcome::InProgress, ..report };
    Reported { service: service.clone(), report, remarks: Vec::new(), output: String::new() }
}

fn report(outcome: RolloutOutcome, done: u64) -> RolloutReport {
    RolloutReport { outcome, reason: String::new(), done, goal: 1, old: 0, is_final: false }
}

fn has_succeeded(outcome: &WaitOutcome) -> bool {
    matches!(outcome, WaitOutcome::Finished(..))
}

/// Observes a service with the outcome that its tasks show.
trait Poll {
    fn poll(&mut self, service: &ServiceView, tasks: &[TaskView], elapsed: Duration) -> ProgressUpdate;
}

impl Poll for Progress {
    fn poll(&mut self, service: &ServiceView, tasks: &[TaskView], elapsed: Duration) -> ProgressUpdate {
        let stored = Vec::from_iter(tasks.iter().map(|view| &view.task));
        let scope = RolloutScope { reconciled: elapsed >= RECONCILE_GRACE_PERIOD, ..self.goal().scope() };
        self.observe(&reported(service, RolloutReport::of(&service.service, service.counts(), &stored, &scope)), tasks, elapsed)
    }
}

struct Watcher {
    progress: Progress,
    replicas: u64,
    said: String,
}

impl Watcher {
    fn new(replicas: u64, floor: Option<Version>) -> Self {
        let goal = WaitGoal { name: "web".into(), floor, ..WaitGoal::default() };
        Self { progress: Progress::new(goal), replicas, said: String::new() }
    }

    fn observe(&mut self, seconds: u64, tasks: &[TaskView]) -> ProgressUpdate {
        let service = service("web", ServiceMode::Replicated { replicas: self.replicas }, 0);
        let step = self.progress.poll(&service, tasks, Duration::from_secs(seconds));
        for line in &step.lines {
            self.said.push_str(&format!("{seconds:>3} s  {line}\n"));
        }
        if let WaitOutcome::Failed(failure) = &step.verdict {
            self.said.push_str(&error(failure, Colors(false)));
        }
        step
    }
}

fn exit(step: &ProgressUpdate) -> Option<Exit> {
    match &step.verdict {
        WaitOutcome::Failed(failure) => Some(failure.exit),
        WaitOutcome::InProgress | WaitOutcome::Finished(..) => None,
    }
}

#[test]
fn the_report_of_the_managers_decides_the_outcome() {
    let (view, running) = (service("web", ServiceMode::Replicated { replicas: 1 }, 1), [task(1, 1, TaskState::Running, None)]);
    let reported = reported(&view, report(RolloutOutcome::Failing, 0));
    assert_eq!(exit(&Watcher::new(1, None).progress.observe(&reported, &running, Duration::ZERO)), Some(Exit::Tasks));
}

#[test]
fn a_client_waits_for_any_time_until_the_report_is_final() {
    let view = service("web", ServiceMode::Replicated { replicas: 1 }, 1);
    for outcome in [RolloutOutcome::Succeeded, RolloutOutcome::Failing, RolloutOutcome::Unschedulable] {
        let open = Reported { report: report(outcome, 1), ..reported(&view, report(outcome, 1)) };
        let mut progress = Progress::new(goal());
        let verdicts = [0, 3_600].map(|seconds| progress.observe(&open, &[], Duration::from_secs(seconds)).verdict);
        assert_eq!(verdicts, [WaitOutcome::InProgress, WaitOutcome::InProgress]);
    }
}

#[test]
fn a_single_crash_of_every_replica_does_not_fail_the_wait() {
    let all = |state| [1, 2, 3].map(|slot| task(u128::from(slot), slot, state, None));
    let mut follow = Watcher::new(3, None);
    follow.observe(0, &all(TaskState::Running));
    let mut crashed = all(TaskState::Failed);
    crashed.iter_mut().for_each(|view| view.task.life.ran = Some(view.task.status.at));
    assert_eq!(follow.observe(1, &crashed).verdict, WaitOutcome::InProgress);
}

/// A change may fix a service that was already failing.
#[test]
fn failures_of_the_previous_spec_do_not_count() {
    let older = |id| task(id, 1, TaskState::Rejected, None);
    let floor = Version(older(1).task.spec_version.0 + 1);
    let mut follow = Watcher::new(1, Some(floor));
    let step = follow.observe(1, &[older(1), older(2), older(3), older(4)]);
    assert_eq!(step.verdict, WaitOutcome::InProgress);
    let mut follow = Watcher::new(1, None);
    assert_eq!(exit(&follow.observe(1, &[older(1), older(2), older(3), older(4)])), Some(Exit::Tasks));
}

#[test]
fn a_starting_service_prints_a_line_for_each_change() {
    let mut follow = Watcher::new(2, None);
    follow.observe(0, &[]);
    follow.observe(0, &[task(1, 1, TaskState::Assigned, None), task(2, 2, TaskState::Pending, None)]);
    follow.observe(1, &[task(1, 1, TaskState::Preparing, None), task(2, 2, TaskState::Preparing, None)]);
    follow.observe(1, &[task(1, 1, TaskState::Running, None), task(2, 2, TaskState::Preparing, None)]);
    let same = follow.observe(2, &[task(1, 1, TaskState::Running, None), task(2, 2, TaskState::Preparing, None)]);
    assert!(same.lines.is_empty() && same.verdict == WaitOutcome::InProgress);
    let last = follow.observe(3, &[task(1, 1, TaskState::Running, None), task(2, 2, TaskState::Running, None)]);
    assert_eq!((has_succeeded(&last.verdict), last.running, last.goal), (true, 2, 2));
    insta::assert_snapshot!(follow.said, @"
    0 s  web: 0/2 running
    1 s  web.1 on n1: preparing
    1 s  web.2 on n1: preparing
    1 s  web.1 on n1: running
    1 s  web: 1/2 running
    3 s  web.2 on n1: running
    3 s  web: 2/2 running
    ");
}

#[test]
fn the_wait_continues_until_surplus_tasks_stop() {
    let mut follow = Watcher::new(1, None);
    let both = [task(1, 1, TaskState::Running, None), task(2, 2, TaskState::Running, None)];
    assert_eq!(follow.observe(0, &both).verdict, WaitOutcome::InProgress);
    let gone = [task(1, 1, TaskState::Running, None), task(2, 2, TaskState::Shutdown, None)];
    assert!(has_succeeded(&follow.observe(1, &gone).verdict));
    insta::assert_snapshot!(follow.said, @"
    0 s  web: 2/1 running
    1 s  web.2 on n1: shutdown
    1 s  web: 1/1 running
    ");
}

#[test]
fn a_port_conflict_warns_once_and_does_not_block_the_wait() {
    let mut follow = Watcher::new(1, None);
    let running = [task(1, 1, TaskState::Running, None)];
    let mut view = service("web", ServiceMode::Replicated { replicas: 1 }, 1);
    view.service.endpoint.error = Some("left from the spec before".into());
    let mut looks = vec![follow.progress.poll(&view, &running, Duration::ZERO)];
    view.service.endpoint.error = None;
    view.conflicts = vec!["port 8080/tcp is not open on w1: another program has it".into()];
    looks.extend((1..4).map(|seconds| follow.progress.poll(&view, &running, Duration::from_secs(seconds))));
    assert!(looks.iter().all(|step| has_succeeded(&step.verdict)));
    let warnings: Vec<String> = looks.into_iter().flat_map(|step| step.warnings).collect();
    assert_eq!(warnings, ["warning: web: port 8080/tcp is not open on w1: another program has it"]);
}

#[test]
fn tasks_of_the_old_spec_do_not_count() {
    let mut follow = Watcher::new(1, Some(Version(8)));
    assert_eq!(follow.observe(0, &[task(1, 1, TaskState::Running, None)]).verdict, WaitOutcome::InProgress);
    let mut new = task(2, 1, TaskState::Running, None);
    new.task.spec_version = Version(8);
    assert!(has_succeeded(&follow.observe(1, &[task(1, 1, TaskState::Shutdown, None), new]).verdict));
}

#[test]
fn repeated_task_failures_fail_the_wait() {
    let mut follow = Watcher::new(1, None);
    let mut tasks = Vec::new();
    for number in 1..=3 {
        tasks.push(task(number, 1, TaskState::Running, None));
        follow.observe(u64::try_from(number).unwrap(), &tasks);
        tasks.pop();
        tasks.push(task(number, 1, TaskState::Failed, None));
    }
    tasks.push(task(4, 1, TaskState::Ready, None));
    let last = follow.observe(9, &tasks);
    assert_eq!(exit(&last), Some(Exit::Tasks));
    insta::assert_snapshot!(follow.said, @"
      1 s  web: 1/1 running
      2 s  web.1 on n1: failed: exit code 1
      2 s  web.1 on n1: running
      3 s  web.1 on n1: failed: exit code 1
      3 s  web.1 on n1: running
      9 s  web.1 on n1: failed: exit code 1
      9 s  web: 0/1 running
    error[E0301]: web is at 0/1: its tasks are failing
      cause: web.1 on n1: failed: exit code 1 (3 times)
      fix:   see the logs: cluster service logs web     and the tasks: cluster service ps web
      The change is still in effect, and the managers keep retrying.
    ");
}

#[test]
fn a_missing_image_fails_the_wait_before_any_task_runs() {
    let mut follow = Watcher::new(3, None);
    let why = Some("image shop/web:1.9: the registry has no such tag");
    let tasks = [1, 2, 3].map(|number| task(number, u64::try_from(number).unwrap(), TaskState::Rejected, why));
    assert_eq!(exit(&follow.observe(1, &tasks)), Some(Exit::Tasks));
}

#[test]
fn a_rejected_task_that_is_never_restarted_fails_the_wait_immediately() {
    let mut follow = Watcher::new(1, None);
    let mut once = service("web", ServiceMode::Replicated { replicas: 1 }, 0);
    let spec = std::sync::Arc::make_mut(&mut once.service.spec);
    spec.task.restart.condition = cluster_types::RestartCondition::None;
    let rejected = [task(1, 1, TaskState::Rejected, Some("no such image"))];
    let step = follow.progress.poll(&once, &rejected, Duration::ZERO);
    assert_eq!(exit(&step), Some(Exit::Tasks));
}

#[test]
fn unschedulable_tasks_are_reported_with_their_reasons() {
    let mut follow = Watcher::new(2, None);
    let why = Some("n1: 800 MiB short\nn2: drained");
    let tasks = [task(1, 1, TaskState::Running, None), task(2, 2, TaskState::Pending, why)];
    assert_eq!(exit(&follow.observe(0, &tasks)), Some(Exit::Placement));
    insta::assert_snapshot!(follow.said, @"
      0 s  web.2: pending: n1: 800 MiB short; n2: drained
      0 s  web: 1/2 running
    error[E0302]: web is at 1/2: the remaining tasks cannot be scheduled on any node
      cause: web.2: n1: 800 MiB short
             n2: drained
      fix:   see what is missing: cluster why web
      The change is still in effect: the tasks will start as soon as they can be scheduled.
    ");
}

#[test]
fn the_timeout_error_includes_the_cause() {
    let mut follow = Watcher::new(1, None);
    let slow = follow.observe(60, &[task(1, 1, TaskState::Preparing, None)]);
    let late = follow.progress.timeout_failure(&slow, Duration::from_secs(60));
    assert_eq!(late.exit, Exit::Timeout);
    insta::assert_snapshot!(error(&late, Colors(false)), @"
    error[E0303]: timed out: web is at 0/1 after 1 m 0 s
      cause: web.1 on n1: preparing
      fix:   check its progress: cluster service ps web     or wait longer with --timeout
      Stopped waiting. The change continues in the background.
    ");
    insta::assert_snapshot!(super::screen::heartbeat("web", &slow, Duration::from_secs(30)), @"web is still at 0/1 after 30 s: web.1 on n1: preparing");
}

#[test]
fn a_missing_leader_is_reported_once_and_the_wait_continues() {
    let mut follow = Watcher::new(1, None);
    let failure = cluster_api::ApiError::no_leader("no leader: 1 of 3 managers answers").into();
    assert_eq!(follow.progress.observe_unavailable(&failure).lines, ["web: no leader: 1 of 3 managers answers; retrying"]);
    assert!(follow.progress.observe_unavailable(&failure).lines.is_empty());
    assert!(has_succeeded(&follow.observe(3, &[task(1, 1, TaskState::Running, None)]).verdict));
}

#[test]
fn a_large_service_prints_progress_every_ten_percent() {
    let mut follow = Watcher::new(100, None);
    for running in 0..=100 {
        let tasks: Vec<TaskView> = (1..=100)
            .map(|slot| {
                task(slot, u64::try_from(slot).unwrap(), if slot <= running { TaskState::Running } else { TaskState::Starting }, None)
            })
            .collect();
        follow.observe(1, &tasks);
    }
    assert_eq!(follow.said.lines().count(), 11, "{}", follow.said);
}

/// Returns a service with two replicas whose template changed at version 8.
fn updated(state: UpdateState, message: &str) -> ServiceView {
    let mut view = service("web", ServiceMode::Replicated { replicas: 2 }, 2);
    let spec = Arc::make_mut(&mut view.service.spec);
    spec.update.failure_action = FailureAction::Rollback;
    view.service.spec_version = Version(8);
    view.service.update = Some(UpdateStatus {
        state,
        target: Version(8),
        message: message.into(),
        addition: message.trim_start_matches("update completed").into(),
        places: 2,
        ..UpdateStatus::default()
    });
    view
}

fn with_spec_version(version: u64, view: TaskView) -> TaskView {
    let mut view = view;
    view.task.spec_version = Version(version);
    view
}

fn goal() -> WaitGoal {
    WaitGoal { name: "web".into(), version: Version(8), floor: Some(Version(8)), ..WaitGoal::default() }
}

fn failed(number: u128, slot: u64) -> TaskView {
    let mut view = with_spec_version(8, task(number, slot, TaskState::Failed, None));
    view.task.status.output = Some("reading /etc/app\npanic: DATABASE_URL is not set\n".into());
    view
}

fn describe_outcome(step: &ProgressUpdate) -> String {
    match &step.verdict {
        WaitOutcome::Failed(failure) => format!("exit {}\n{}", failure.exit.code(), error(failure, Colors(false))),
        verdict => format!("{verdict:?}"),
    }
}

#[test]
fn the_wait_for_an_update_ends_only_when_its_status_is_completed() {
    let mut progress = Progress::new(goal());
    let both = [with_spec_version(8, task(1, 1, TaskState::Running, None)), with_spec_version(8, task(2, 2, TaskState::Running, None))];
    let step = progress.poll(&updated(UpdateState::Updating, ""), &both, Duration::ZERO);
    assert_eq!((step.running, step.verdict), (2, WaitOutcome::InProgress), "the last tasks are still being monitored");
    let step = progress.poll(&updated(UpdateState::Completed, ""), &both, Duration::from_secs(5));
    assert!(has_succeeded(&step.verdict));
}

#[test]
fn the_success_message_includes_the_caveats_of_a_completed_update() {
    let both = [with_spec_version(8, task(1, 1, TaskState::Running, None)), with_spec_version(8, task(2, 2, TaskState::Running, None))];
    for (message, end) in [
        ("update completed", "web is at 2/2 after 3.0 s"),
        (
            "update completed; old tasks stopped first, because a node has host port 80 once",
            "web is at 2/2 after 3.0 s; old tasks stopped first, because a node has host port 80 once",
        ),
    ] {
        let step = Progress::new(goal()).poll(&updated(UpdateState::Completed, message), &both, Duration::ZERO);
        assert_eq!(step.success_message("web", Duration::from_secs(3)), end);
    }
}

#[test]
fn the_success_message_mentions_a_superseding_change() {
    let both = [with_spec_version(9, task(1, 1, TaskState::Running, None)), with_spec_version(9, task(2, 2, TaskState::Running, None))];
    let mut view = updated(UpdateState::Completed, "update completed");
    view.service.spec_version = Version(9);
    let step = Progress::new(goal()).poll(&view, &both, Duration::ZERO);
    let end = "web is at 2/2 after 3.0 s; another change was made after yours: see cluster service history web";
    assert_eq!(step.success_message("web", Duration::from_secs(3)), end);
}

#[test]
fn the_logs_command_is_not_suggested_when_no_container_was_created() {
    let missing = |id| {
        let mut view = task(id, 1, TaskState::Rejected, None);
        view.task.status.container = None;
        view
    };
    let mut follow = Watcher::new(1, None);
    follow.observe(1, &[missing(1), missing(2), missing(3)]);
    assert!(follow.said.contains("fix:   see the tasks: cluster service ps web"), "{}", follow.said);
}

#[test]
fn a_change_that_replaces_no_tasks_succeeds_after_a_short_delay() {
    let mut progress = Progress::new(goal());
    let old = [task(1, 1, TaskState::Running, None), task(2, 2, TaskState::Running, None)];
    let same = || service("web", ServiceMode::Replicated { replicas: 2 }, 2);
    assert_eq!(progress.poll(&same(), &old, Duration::ZERO).verdict, WaitOutcome::InProgress);
    assert_eq!(progress.poll(&same(), &old, Duration::from_secs(1)).verdict, WaitOutcome::InProgress);
    assert!(has_succeeded(&progress.poll(&same(), &old, Duration::from_secs(2)).verdict));
}

#[test]
fn running_canaries_end_the_wait_with_promote_and_rollback_hints() {
    let mut progress = Progress::new(goal());
    let tasks = [with_spec_version(8, task(1, 1, TaskState::Running, None)), task(2, 2, TaskState::Running, None)];
    let step = progress.poll(&updated(UpdateState::Canary, "1 of 2 places are updated: waiting to be promoted"), &tasks, Duration::ZERO);
    insta::assert_snapshot!(describe_outcome(&step), @r#"Finished("the canaries of web are running: 1 of 2 places are updated: waiting to be promoted", Some("continue: cluster rollout promote web     or roll back: cluster service rollback web"))"#);
}

#[test]
fn a_paused_update_reports_the_failed_task_and_its_output() {
    let mut progress = Progress::new(goal());
    let mut view = updated(UpdateState::Paused, "update paused: web.1 on n1 failed: exit code 1");
    view.service.update.as_mut().unwrap().failed = 1;
    let tasks = [failed(1, 1), with_spec_version(8, task(3, 1, TaskState::Ready, None)), task(2, 2, TaskState::Running, None)];
    let step = progress.poll(&view, &tasks, Duration::ZERO);
    insta::assert_snapshot!(describe_outcome(&step), @"
    exit 7
    error[E0306]: web has 0/2 updated, with 1 old task still serving: update paused: web.1 on n1 failed: exit code 1
      cause: web.1 on n1: failed: exit code 1
               | reading /etc/app
               | panic: DATABASE_URL is not set
      fix:   continue: cluster rollout resume web     or roll back: cluster service rollback web
      The update is paused. Tasks that it has already stopped are not restored.
    ");
}

#[test]
fn an_update_paused_by_a_user_is_not_reported_as_a_task_failure() {
    let mut progress = Progress::new(goal());
    let tasks = [with_spec_version(8, task(1, 1, TaskState::Running, None)), task(2, 2, TaskState::Running, None)];
    let step = progress.poll(&updated(UpdateState::Paused, "paused by a user"), &tasks, Duration::ZERO);
    insta::assert_snapshot!(describe_outcome(&step), @"
    exit 1
    error[E0306]: web has 1/2 updated, with 1 old task still serving: paused by a user
      fix:   continue: cluster rollout resume web     or roll back: cluster service rollback web
      The update is paused. Tasks that it has already stopped are not restored.
    ");
}

#[test]
fn a_rolled_back_change_reports_the_cause_and_the_current_state() {
    let mut progress = Progress::new(goal());
    let tasks = [failed(1, 1), with_spec_version(8, task(3, 1, TaskState::Starting, None)), task(2, 2, TaskState::Running, None)];
    let step = progress.poll(&updated(UpdateState::Updating, ""), &tasks, Duration::ZERO);
    assert_eq!(step.verdict, WaitOutcome::InProgress, "the update's failure action decides");
    let mut view = updated(UpdateState::RollbackStarted, "rolling back: web.1 on n1 failed: exit code 1");
    let revision = |number, restores| Revision {
        number,
        spec_version: Version(6 + number),
        at: Timestamp::default(),
        author: Author::default(),
        restores,
        scaled: None,
    };
    view.service.history = vec![revision(1, None), revision(2, None), revision(3, Some(1))];
    view.service.author = Author { by: "rollout".into(), message: "web.1 on n1 failed: exit code 1".into() };
    view.service.update.as_mut().unwrap().target = Version(9);
    let back = [failed(1, 1), with_spec_version(9, task(4, 1, TaskState::Starting, None)), task(2, 2, TaskState::Running, None)];
    let step = progress.poll(&view, &back, Duration::from_secs(1));
    assert_eq!(step.verdict, WaitOutcome::InProgress);
    insta::assert_snapshot!(step.lines.join("\n"), @"
    web.1 on n1: starting
    web: rolling back: web.1 on n1 failed: exit code 1
    web: 1/2 running
    ");
    view.service.update.as_mut().unwrap().state = UpdateState::RollbackCompleted;
    let back = [failed(1, 1), with_spec_version(9, task(4, 1, TaskState::Running, None)), task(2, 2, TaskState::Running, None)];
    insta::assert_snapshot!(describe_outcome(&progress.poll(&view, &back, Duration::from_secs(2))), @"
    exit 8
    error[E0305]: web was rolled back: web.1 on n1 failed: exit code 1
      cause: web.1 on n1: failed: exit code 1
               | reading /etc/app
               | panic: DATABASE_URL is not set
      fix:   see the logs: cluster service logs web     and the revisions: cluster service history web
      web is at 2/2. Revision 3 was created to restore revision 1.
    ");
    let mut asked = Progress::new(WaitGoal { rollback: true, ..goal() });
    assert!(has_succeeded(&asked.poll(&view, &back, Duration::ZERO).verdict));
}

fn job(total: u64, job: JobStatus) -> ServiceView {
    let mut view = service("web", ServiceMode::ReplicatedJob { max_concurrent: 2, total }, 0);
    view.service.job = Some(JobStatus { cause: 8, ..job });
    view.completions = (0, total);
    view
}

fn of_run(iteration: u64, view: TaskView) -> TaskView {
    let mut view = view;
    view.task.iteration = iteration;
    view
}

#[test]
fn a_job_is_waited_for_until_its_run_has_ended() {
    let mut progress = Progress::new(WaitGoal { run: Some(2), ..goal() });
    let before = job(2, JobStatus { iteration: 1, ended: Some(Timestamp(5)), ..JobStatus::default() });
    assert_eq!(progress.poll(&before, &[], Duration::ZERO).verdict, WaitOutcome::InProgress);
    let run = JobStatus { iteration: 2, ..JobStatus::default() };
    let tasks = [
        of_run(1, task(1, 1, TaskState::Complete, None)),
        of_run(2, task(2, 1, TaskState::Complete, None)),
        of_run(2, task(3, 2, TaskState::Running, None)),
    ];
    let with = |completed, job: JobStatus| ServiceView { completions: (completed, 2), ..self::job(2, job) };
    let step = progress.poll(&with(1, run.clone()), &tasks, Duration::from_secs(1));
    assert_eq!((step.running, step.goal, step.unit, step.verdict), (1, 2, "completed", WaitOutcome::InProgress));
    let tasks = [2, 3].map(|number| of_run(2, task(number, u64::try_from(number).unwrap() - 1, TaskState::Complete, None)));
    let ended = JobStatus { ended: Some(Timestamp(9)), ..run.clone() };
    assert_eq!(
        progress.poll(&with(2, ended.clone()), &tasks, Duration::from_secs(2)).verdict,
        WaitOutcome::Finished("web has completed 2/2 after 2.0 s".into(), None)
    );
    let tasks = [of_run(2, task(2, 1, TaskState::Complete, None)), of_run(2, task(3, 2, TaskState::Failed, None))];
    assert_eq!(exit(&progress.poll(&with(1, ended), &tasks, Duration::from_secs(2))), Some(Exit::Tasks));
}

/// The managers end the run shortly after its last attempt has failed.
#[test]
fn the_wait_for_a_job_with_max_attempts_fails_only_when_its_run_ends() {
    let failed = [1, 2, 3].map(|number| with_spec_version(8, of_run(1, task(number, 1, TaskState::Failed, None))));
    let at_work = JobStatus { iteration: 1, ..JobStatus::default() };
    let mut view = job(1, at_work.clone());
    assert_eq!(exit(&Progress::new(goal()).poll(&view, &failed, Duration::ZERO)), Some(Exit::Tasks), "the job would be retried forever");
    Arc::make_mut(&mut view.service.spec).task.restart.max_attempts = 2;
    let mut progress = Progress::new(goal());
    assert_eq!(progress.poll(&view, &failed, Duration::ZERO).verdict, WaitOutcome::InProgress);
    view.service.job = Some(JobStatus { ended: Some(Timestamp(9)), cause: 8, ..at_work });
    assert_eq!(exit(&progress.poll(&view, &failed, Duration::ZERO)), Some(Exit::Tasks));
}

#[test]
fn a_scheduled_job_reports_its_next_run_instead_of_waiting() {
    let mut view = job(1, JobStatus { next: Some(Timestamp(1_764_000_000_000)), ..JobStatus::default() });
    let schedule = Schedule { cron: "0 3 * * *".into(), time_zone: "UTC".into(), overlap: Default::default() };
    Arc::make_mut(&mut view.service.spec).schedule = Some(schedule);
    insta::assert_snapshot!(describe_outcome(&Progress::new(goal()).poll(&view, &[], Duration::ZERO)), @r#"Finished("web is next scheduled to run at 2025-11-24T16:00:00Z", Some("run it now: cluster service restart web"))"#);
    assert_eq!(Progress::new(WaitGoal { run: Some(1), ..goal() }).poll(&view, &[], Duration::ZERO).verdict, WaitOutcome::InProgress);
}

/// The task keeps running, and the output of its readiness check is reported as the cause.
#[test]
fn the_timeout_error_names_a_task_that_is_not_ready() {
    let mut unready = task(1, 1, TaskState::Running, None);
    let output = "no database yet".to_owned();
    unready.task.status.health = Some(TaskHealth { state: HealthState::Healthy, ready: false, output });
    let mut follow = Watcher::new(2, None);
    let step = follow.observe(1, &[unready.clone(), task(2, 2, TaskState::Running, None)]);
    assert_eq!((step.running, &step.verdict), (1, &WaitOutcome::InProgress));
    assert!(follow.said.contains("web.1 on n1: running, not ready"), "{}", follow.said);
    let late = error(&follow.progress.timeout_failure(&step, Duration::from_secs(9)), Colors(false));
    assert!(late.contains("web.1 on n1: running, not ready") && late.contains("no database yet"), "{late}");
}

#[test]
fn the_error_for_an_unhealthy_task_quotes_its_health_check() {
    let (view, mut unhealthy) = (service("web", ServiceMode::Replicated { replicas: 1 }, 0), task(1, 1, TaskState::Running, None));
    unhealthy.task.status.health = Some(TaskHealth { state: HealthState::Unhealthy, ready: false, output: "no database".into() });
    let reported = reported(&view, report(RolloutOutcome::Failing, 0));
    let step = Watcher::new(1, None).progress.observe(&reported, &[unhealthy], Duration::ZERO);
    let WaitOutcome::Failed(failure) = step.verdict else { panic!("{step:?}") };
    assert!(error(&failure, Colors(false)).contains("| no database"), "{failure:?}");
}

#[test]
fn a_service_whose_replicas_have_all_exited_successfully_has_completed() {
    let view = ServiceView { completions: (1, 0), ..service("web", ServiceMode::Replicated { replicas: 1 }, 0) };
    let reported = reported(&view, report(RolloutOutcome::Succeeded, 1));
    let step = Watcher::new(1, None).progress.observe(&reported, &[], Duration::ZERO);
    assert!(step.success_message("web", Duration::ZERO).starts_with("web has completed 1/1"), "{step:?}");
}
