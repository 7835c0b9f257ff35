//! One step of the task state machine: update the status from the observed container, then choose
//! the action that leads to the desired state.
//!
//! Invariants:
//! - The state only moves forward.
//! - A task in a terminal state is never started again, even if its container is gone.
//! - An action is recorded in the task's memory before it is requested, so a crash between any two
//!   actions leads to the same final state.

use std::time::Duration;

use cluster_types::{
    Cause, CheckKind, ContainerPhase, DesiredState, ObservedContainer, TaskAssignment, TaskState, TaskStatus, Timestamp, bug,
};

use crate::{Action, TaskMemory, probe};

/// The result of one step.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TaskStep {
    /// The updated memory. If [`Action::needs_memory_saved`] is true, it must be saved before the
    /// action runs.
    pub memory: TaskMemory,
    /// The status to report, if it changed.
    pub status: Option<TaskStatus>,
    /// The action to execute. The caller passes its outcome to [`TaskMemory::record`], inspects the
    /// container and steps again.
    pub action: Option<Action>,
    /// The probe to run, concurrently with any other work. The caller passes its result to
    /// [`TaskMemory::record_probe`] and steps again.
    pub probe: Option<CheckKind>,
    /// The time at which to step again even if nothing was observed. A time not after `now` means
    /// immediately.
    pub wake_at: Option<Timestamp>,
    /// Whether the task is unassigned and has no container, so that its memory can be deleted.
    pub forgotten: bool,
}

/// Computes the next step of a task. If `assignment` is `None`, the managers have deleted the task,
/// and its container is stopped and removed. `now` is the current time on the host.
#[must_use]
pub fn step(assignment: Option<&TaskAssignment>, observed: &ObservedContainer, memory: &TaskMemory, now: Timestamp) -> TaskStep {
    let mut memory = memory.clone();
    let before = memory.status.clone();
    update_status(observed, &mut memory, now);
    let wanted = assignment.map_or(DesiredState::Remove, |assignment| assignment.desired);
    let has_new_volumes = assignment.is_some_and(|assignment| assignment.new_volumes().next().is_some());
    let next = choose_action(wanted, observed.phase, has_new_volumes, &mut memory, now);
    let (action, probe, wake_at) = match next {
        NextStep::Idle => {
            let (probe, wake_at) = probe::next(observed, &mut memory, now);
            (None, probe, wake_at)
        }
        NextStep::Again => (None, None, Some(now)),
        NextStep::Act(action) => throttle(action, &memory, now),
    };
    let forgotten = assignment.is_none() && observed.phase == ContainerPhase::Absent;
    TaskStep { status: (memory.status != before).then(|| memory.status.clone()), memory, action, probe, wake_at, forgotten }
}

enum NextStep {
    Idle,
    Again,
    Act(Action),
}

/// Updates the task's status from the observed container.
fn update_status(observed: &ObservedContainer, memory: &mut TaskMemory, now: Timestamp) {
    let state = memory.status.state;
    if state.is_terminal() {
        return;
    }
    let at = if observed.at == Timestamp::default() { now } else { observed.at };
    let started = !bug!(StartsAgain) && (state == TaskState::Running || (state == TaskState::Starting && memory.rebooted));
    match observed.phase {
        ContainerPhase::Running => {
            memory.rebooted = false;
            // The services that depend on this one start once they see its process.
            memory.status.container = Some(observed.container.clone()).filter(|_| !observed.awaits_hooks);
            match memory.update_liveness(&observed.checks) && !observed.awaits_hooks {
                true => memory.advance(TaskState::Running, "started", if observed.checks.health.is_some() { now } else { at }),
                false => memory.advance(TaskState::Starting, "starting", at),
            }
        }
        ContainerPhase::Exited => {
            memory.status.container = Some(observed.container.clone());
            handle_exit(observed, memory, at);
        }
        ContainerPhase::Prepared if started => handle_lost_container(memory, now),
        ContainerPhase::Prepared if state >= TaskState::Accepted => memory.advance(TaskState::Ready, "prepared", now),
        ContainerPhase::Prepared => {}
        ContainerPhase::Absent if state >= TaskState::Starting && !bug!(StartsAgain) => handle_lost_container(memory, now),
        ContainerPhase::Absent => {}
    }
}

/// Ends the task after its container's process has exited.
fn handle_exit(observed: &ObservedContainer, memory: &mut TaskMemory, at: Timestamp) {
    let code = observed.container.exit_code;
    if memory.is_unhealthy() {
        return fail_unhealthy(memory, at);
    }
    if memory.stop_asked {
        return memory.end(TaskState::Shutdown, "stopped", None, at);
    }
    if code == Some(0) && observed.error.is_none() {
        return memory.end(TaskState::Complete, "finished", None, at);
    }
    let error = match (&observed.error, code) {
        (Some(error), _) => (observed.cause.clone().or(memory.rebooted.then_some(Cause::HostRestarted)), error.clone()),
        (None, _) if observed.container.oom_killed => {
            (Some(Cause::OutOfMemory), "killed by the kernel: the container exceeded its memory limit".to_owned())
        }
        (None, Some(code)) => (Some(if memory.rebooted { Cause::HostRestarted } else { Cause::Exit }), format!("exit code {code}")),
        (None, None) if memory.rebooted => (Some(Cause::HostRestarted), "the host restarted".to_owned()),
        (None, None) => (None, "the container exited with an unknown exit code".to_owned()),
    };
    memory.end(TaskState::Failed, "failed", Some(error), at);
}

/// Fails a task whose unhealthy container has exited. The task must not fail earlier, because the
/// container uses its address until it exits.
fn fail_unhealthy(memory: &mut TaskMemory, at: Timestamp) {
    let error = (Some(Cause::Unhealthy), memory.unhealthy_error());
    memory.end(TaskState::Failed, "failed", Some(error), at);
}

/// Ends a task whose container was started and no longer exists.
fn handle_lost_container(memory: &mut TaskMemory, now: Timestamp) {
    if memory.is_unhealthy() {
        return fail_unhealthy(memory, now);
    }
    if memory.stop_asked {
        return memory.end(TaskState::Shutdown, "stopped", None, now);
    }
    let error = if memory.rebooted { "container lost: the host restarted" } else { "container lost" };
    memory.end(TaskState::Failed, "failed", Some((memory.rebooted.then_some(Cause::HostRestarted), error.to_owned())), now);
}

/// Chooses the action that moves the task toward its desired state.
fn choose_action(wanted: DesiredState, phase: ContainerPhase, has_new_volumes: bool, memory: &mut TaskMemory, now: Timestamp) -> NextStep {
    if wanted > DesiredState::Running && phase != ContainerPhase::Running {
        memory.end(TaskState::Shutdown, "stopped before it started", None, now);
    }
    if memory.status.state.is_terminal() {
        return clean_up(wanted, phase, memory);
    }
    if wanted > DesiredState::Running {
        return stop(memory);
    }
    start(wanted, phase, has_new_volumes, memory, now)
}

/// Cleans up after a task in a terminal state. A running container is stopped, and an exited
/// container is kept for its logs until the task is removed.
fn clean_up(wanted: DesiredState, phase: ContainerPhase, memory: &mut TaskMemory) -> NextStep {
    match phase {
        ContainerPhase::Absent => NextStep::Idle,
        ContainerPhase::Running => stop(memory),
        ContainerPhase::Prepared => NextStep::Act(Action::Remove),
        ContainerPhase::Exited if wanted == DesiredState::Remove => NextStep::Act(Action::Remove),
        ContainerPhase::Exited => NextStep::Idle,
    }
}

fn stop(memory: &mut TaskMemory) -> NextStep {
    memory.stop_asked = true;
    NextStep::Act(Action::Stop)
}

/// Advances a task that has not ended and whose desired state is ready or running.
fn start(wanted: DesiredState, phase: ContainerPhase, has_new_volumes: bool, memory: &mut TaskMemory, now: Timestamp) -> NextStep {
    if memory.status.state < TaskState::Accepted {
        memory.advance(TaskState::Accepted, "accepted", now);
        return NextStep::Again;
    }
    match phase {
        ContainerPhase::Absent => {
            memory.advance(TaskState::Preparing, "preparing", now);
            NextStep::Act(Action::Prepare)
        }
        ContainerPhase::Prepared if wanted == DesiredState::Running && has_new_volumes => NextStep::Act(Action::CreateVolumes),
        ContainerPhase::Prepared if wanted == DesiredState::Running => {
            memory.advance(TaskState::Starting, "starting", now);
            NextStep::Act(Action::Start)
        }
        ContainerPhase::Running if memory.is_unhealthy() => stop(memory),
        ContainerPhase::Prepared | ContainerPhase::Running | ContainerPhase::Exited => NextStep::Idle,
    }
}

/// Delays an action that was recently attempted without progress.
fn throttle(action: Action, memory: &TaskMemory, now: Timestamp) -> (Option<Action>, Option<CheckKind>, Option<Timestamp>) {
    match memory.attempt {
        Some(attempt) if attempt.action == action && attempt.not_before.since(now) > Duration::ZERO => {
            (None, None, Some(attempt.not_before))
        }
        Some(_) | None => (Some(action), None, None),
    }
}

#[cfg(test)]
mod tests;
