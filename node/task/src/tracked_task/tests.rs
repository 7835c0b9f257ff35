//! Tests of the effects that advancing a task returns.

use std::time::Duration;

use cluster_types::{Checks, ContainerPhase, HealthCheck};

use super::*;
use crate::samples::assignment;

const NOW: Timestamp = Timestamp(1_000_000);

fn assigned(held: &mut TrackedTask, desired: DesiredState) {
    held.assignment = Some(Arc::new(assignment(desired)));
}

fn fresh(desired: DesiredState) -> TrackedTask {
    let mut held = TrackedTask::default();
    assigned(&mut held, desired);
    held
}

#[test]
fn a_new_task_is_reported_and_prepared_once() {
    let mut held = fresh(DesiredState::Running);
    let turn = held.advance(NOW);
    assert_eq!((turn.action, turn.remember, turn.look), (Some(Action::Prepare), true, false));
    assert_eq!(turn.report.map(|status| status.state), Some(TaskState::Preparing));
    assert_eq!(held.advance(NOW), TaskEffects::default(), "the runtime is busy");
    held.finish_operation(Some((Action::Prepare, Outcome::Done)), NOW);
    held.observed.phase = ContainerPhase::Prepared;
    assert_eq!(held.advance(NOW).action, Some(Action::Start));
}

#[test]
fn a_possibly_changed_container_is_inspected_once_before_any_action() {
    let mut held = TrackedTask::adopted(None, TaskMemory::default(), true);
    assert_eq!(held.advance(NOW), TaskEffects { look: true, ..TaskEffects::default() });
    assert_eq!(held.advance(NOW), TaskEffects::default(), "an inspection is in progress");
    held.finish_operation(None, NOW);
    assert!(held.advance(NOW).forgotten, "the task is unassigned and has no container");
}

#[test]
fn a_task_can_shut_down_while_its_image_is_being_pulled() {
    let mut held = fresh(DesiredState::Running);
    held.advance(NOW);
    assigned(&mut held, DesiredState::Shutdown);
    let turn = held.advance(NOW);
    assert_eq!(turn.report.map(|status| status.state), Some(TaskState::Shutdown));
    assert_eq!(
        (turn.action, held.busy),
        (None, Some(RuntimeOperation::Acting(Action::Prepare))),
        "the prepare action is still in progress"
    );
    held.assignment = None;
    assert!(!held.advance(NOW).forgotten, "the task is kept until the action finishes");
    held.finish_operation(Some((Action::Prepare, Outcome::Done)), NOW);
    assert!(held.advance(NOW).forgotten);
}

#[test]
fn a_rejected_action_is_reported_once_on_the_next_advance() {
    let mut held = fresh(DesiredState::Running);
    held.advance(NOW);
    held.finish_operation(Some((Action::Prepare, Outcome::Rejected(cluster_types::Cause::Other, "no such image".to_owned()))), NOW);
    let turn = held.advance(NOW);
    assert_eq!(turn.report.map(|status| (status.state, status.error)), Some((TaskState::Rejected, Some("no such image".to_owned()))));
    assert_eq!(held.advance(NOW).report, None, "once");
}

/// Setting the wall clock back leaves the agent's clock ahead of it for hours.
#[test]
fn the_start_period_is_unaffected_when_the_host_clock_is_set_back() {
    let health = HealthCheck {
        command: vec!["/probe".to_owned()],
        interval: Duration::from_secs(1),
        timeout: Duration::from_secs(1),
        retries: 1,
        start_period: Duration::from_secs(30),
        start_interval: Duration::from_secs(1),
    };
    let checks = Arc::new(Checks { health: Some(health), ..Checks::default() });
    let wall = |now: Timestamp| Timestamp(now.0 - 600_000);
    let mut held = fresh(DesiredState::Running);
    let mut now = NOW;
    let container = |phase| ObservedContainer { phase, at: wall(NOW), checks: Arc::clone(&checks), ..ObservedContainer::default() };
    for (action, phase) in [(Action::Prepare, ContainerPhase::Prepared), (Action::Start, ContainerPhase::Running)] {
        assert_eq!(held.advance(now).action, Some(action));
        held.finish_operation(Some((action, Outcome::Done)), now);
        held.observe(container(phase), wall(now), now);
    }
    let mut failed = 0;
    while !held.memory.is_unhealthy() {
        if held.advance(now).probe.is_some() {
            held.record_probe(CheckKind::Health, &ProbeResult::Failed("it is ill".to_owned()), now);
            failed += 1;
        }
        now = now.plus(Duration::from_millis(500));
        // Changing the wall clock again while the container runs has no effect either.
        held.observe(container(ContainerPhase::Running), now, now);
    }
    assert!(failed > 1 && now.since(NOW) >= Duration::from_secs(30), "{failed} failures, the last after {:?}", now.since(NOW));
}

#[test]
fn a_reboot_affects_only_started_tasks() {
    let mut held = fresh(DesiredState::Running);
    assert!(!held.mark_rebooted());
    held.memory.status.state = TaskState::Running;
    assert!(held.mark_rebooted() && held.memory.rebooted);
}
