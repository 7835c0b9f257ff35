//! Tests of the effects that advancing a task returns.

use std::time::Duration;

use cluster_types::{Checks, ContainerPhase, HealthCheck};

use super::*;
use crate::samples::assignment;

const NOW: Timestamp = Timestamp(1_000_000);

fn assigned(held: &mut HeldTask, desired: DesiredState) {
    held.assignment = Some(Arc::new(assignment(desired)));
}

fn fresh(desired: DesiredState) -> HeldTask {
    let mut held = HeldTask::default();
    assigned(&mut held, desired);
    held
}

#[test]
fn a_new_task_is_prepared_after_its_memory_is_told_and_then_left_alone() {
    let mut held = fresh(DesiredState::Running);
    let turn = held.turn(NOW);
    assert_eq!((turn.action, turn.remember, turn.look), (Some(Action::Prepare), true, false));
    assert_eq!(turn.report.map(|status| status.state), Some(TaskState::Preparing));
    assert_eq!(held.turn(NOW), Turn::default(), "the runtime is busy");
    held.rest(Some((Action::Prepare, Outcome::Done)), NOW);
    held.observed.phase = ContainerPhase::Prepared;
    assert_eq!(held.turn(NOW).action, Some(Action::Start));
}

#[test]
fn a_container_that_may_have_changed_is_looked_at_once_and_first() {
    let mut held = HeldTask::adopted(None, TaskMemory::default(), true);
    assert_eq!(held.turn(NOW), Turn { look: true, ..Turn::default() });
    assert_eq!(held.turn(NOW), Turn::default(), "an inspection is in progress");
    held.rest(None, NOW);
    assert!(held.turn(NOW).forgotten, "the task is unassigned and has no container");
}

#[test]
fn a_task_that_is_no_longer_wanted_ends_while_its_image_is_fetched() {
    let mut held = fresh(DesiredState::Running);
    held.turn(NOW);
    assigned(&mut held, DesiredState::Shutdown);
    let turn = held.turn(NOW);
    assert_eq!(turn.report.map(|status| status.state), Some(TaskState::Shutdown));
    assert_eq!((turn.action, held.busy), (None, Some(Busy::Acting(Action::Prepare))), "the prepare action is still in progress");
    held.assignment = None;
    assert!(!held.turn(NOW).forgotten, "the task is kept until the action finishes");
    held.rest(Some((Action::Prepare, Outcome::Done)), NOW);
    assert!(held.turn(NOW).forgotten);
}

#[test]
fn an_action_that_ends_the_task_is_told_in_the_next_turn() {
    let mut held = fresh(DesiredState::Running);
    held.turn(NOW);
    held.rest(Some((Action::Prepare, Outcome::Rejected("no such image".to_owned()))), NOW);
    let turn = held.turn(NOW);
    assert_eq!(turn.report.map(|status| (status.state, status.error)), Some((TaskState::Rejected, Some("no such image".to_owned()))));
    assert_eq!(held.turn(NOW).report, None, "once");
}

/// Setting the wall clock back leaves the agent's clock ahead of it for hours.
#[test]
fn a_start_period_is_the_containers_though_the_hosts_clock_was_set_back() {
    let health = HealthCheck {
        command: vec!["/probe".to_owned()],
        interval: Duration::from_secs(1),
        timeout: Duration::from_secs(1),
        retries: 1,
        start_period: Duration::from_secs(30),
        start_interval: Duration::from_secs(1),
    };
    let checks = Arc::new(Checks { health: Some(health), readiness: None });
    let wall = |now: Timestamp| Timestamp(now.0 - 600_000);
    let mut held = fresh(DesiredState::Running);
    let mut now = NOW;
    let container = |phase| Observed { phase, at: wall(NOW), checks: Arc::clone(&checks), ..Observed::default() };
    for (action, phase) in [(Action::Prepare, ContainerPhase::Prepared), (Action::Start, ContainerPhase::Running)] {
        assert_eq!(held.turn(now).action, Some(action));
        held.rest(Some((action, Outcome::Done)), now);
        held.see(container(phase), wall(now), now);
    }
    let mut failed = 0;
    while !held.memory.is_unhealthy() {
        if held.turn(now).probe.is_some() {
            held.probed(Check::Health, &Verdict::Failed("it is ill".to_owned()), now);
            failed += 1;
        }
        now = now.plus(Duration::from_millis(500));
        // Changing the wall clock again while the container runs has no effect either.
        held.see(container(ContainerPhase::Running), now, now);
    }
    assert!(failed > 1 && now.since(NOW) >= Duration::from_secs(30), "{failed} failures, the last after {:?}", now.since(NOW));
}

#[test]
fn only_what_may_have_run_is_gone_with_the_host() {
    let mut held = fresh(DesiredState::Running);
    assert!(!held.mark_rebooted());
    held.memory.status.state = TaskState::Running;
    assert!(held.mark_rebooted() && held.memory.rebooted);
}
