//! Tests of the state machine against a model runtime and an agent that can crash between any two
//! steps.

use std::collections::BTreeMap;

use cluster_types::ContainerStatus;
use proptest::prelude::*;

use super::*;
use crate::Outcome;
use crate::samples::assignment;

/// A runtime with one container, and the agent's copies of the task memory in RAM and on disk.
#[derive(Clone, Default)]
struct World {
    container: ObservedContainer,
    ram: TaskMemory,
    disk: TaskMemory,
    now: Timestamp,
    starts: u32,
    actions: BTreeMap<Action, u32>,
    /// If set, the container exits with this code as soon as it starts.
    fate: Option<i32>,
    rejects: bool,
    reported: Vec<TaskState>,
}

impl World {
    fn run(&mut self, action: Action) -> Outcome {
        *self.actions.entry(action).or_default() += 1;
        let phase = &mut self.container.phase;
        match (action, *phase) {
            (Action::Prepare, ContainerPhase::Absent) if self.rejects => {
                return Outcome::Rejected(cluster_types::Cause::Other, "image: none".to_owned());
            }
            (Action::Prepare, ContainerPhase::Absent) => *phase = ContainerPhase::Prepared,
            (Action::Start, ContainerPhase::Absent) => {
                return Outcome::Failed(cluster_types::Cause::Other, "there is no container".to_owned());
            }
            (Action::Start, ContainerPhase::Prepared) => {
                self.starts += 1;
                *phase = ContainerPhase::Running;
                if let Some(code) = self.fate {
                    self.exit(code);
                }
            }
            (Action::Stop, ContainerPhase::Running) => self.exit(143),
            (Action::Remove, _) => self.container = ObservedContainer::default(),
            (Action::Prepare | Action::CreateVolumes | Action::Start | Action::Stop, _) => {}
        }
        Outcome::Done
    }

    fn exit(&mut self, code: i32) {
        if self.container.phase == ContainerPhase::Running {
            self.container.phase = ContainerPhase::Exited;
            self.container.container = ContainerStatus { exit_code: Some(code), ..ContainerStatus::default() };
        }
    }

    /// Runs one step and its action. If `survive` is set, the agent crashes after that many of the
    /// three stages: save, execute, record.
    fn turn(&mut self, wanted: Option<DesiredState>, survive: Option<u8>) -> TaskStep {
        self.now = self.now.plus(Duration::from_millis(10));
        let given = wanted.map(assignment);
        let step = step(given.as_ref(), &self.container, &self.ram, self.now);
        assert!(step.memory.status.state >= self.ram.status.state, "the state moved backward");
        if self.ram.status.state.is_terminal() {
            assert_eq!(step.memory.status.state, self.ram.status.state, "the terminal state changed");
        }
        self.reported.extend(step.status.as_ref().map(|status| status.state));
        self.ram = step.memory.clone();
        if survive == Some(0) {
            return self.restart(step);
        }
        if step.action.is_none_or(Action::needs_memory_saved) {
            self.disk = self.ram.clone();
        }
        if survive == Some(1) {
            return self.restart(step);
        }
        if let Some(action) = step.action {
            let outcome = self.run(action);
            if survive == Some(2) {
                return self.restart(step);
            }
            self.ram.record(action, outcome, self.now);
        }
        if let Some(wake_at) = step.wake_at {
            self.now = self.now.max(wake_at);
        }
        step
    }

    fn restart(&mut self, step: TaskStep) -> TaskStep {
        // A restarted agent has only the state that was saved.
        self.ram = TaskMemory { attempt: None, ..self.disk.clone() };
        step
    }

    fn settle(&mut self, wanted: Option<DesiredState>) -> TaskStep {
        for _ in 0..50 {
            let step = self.turn(wanted, None);
            if step.action.is_none() && step.wake_at.is_none() && step.status.is_none() {
                return step;
            }
        }
        panic!("the task never settles: {:?}", self.ram);
    }

    fn state(&self) -> TaskState {
        self.ram.status.state
    }
}

#[test]
fn a_task_goes_through_its_full_lifecycle() {
    let mut world = World::default();
    world.settle(Some(DesiredState::Running));
    let walked = [TaskState::Accepted, TaskState::Preparing, TaskState::Ready, TaskState::Starting, TaskState::Running];
    // The task passes through `Ready` in the same step that requests the start.
    assert_eq!(world.reported, walked.into_iter().filter(|state| *state != TaskState::Ready).collect::<Vec<_>>());
    world.settle(Some(DesiredState::Shutdown));
    assert_eq!((world.state(), world.container.phase), (TaskState::Shutdown, ContainerPhase::Exited));
    assert!(world.settle(None).forgotten);
    assert_eq!(world.container.phase, ContainerPhase::Absent);
}

#[test]
fn desired_state_ready_prepares_the_container_without_starting_it() {
    let mut world = World::default();
    world.settle(Some(DesiredState::Ready));
    assert_eq!((world.state(), world.container.phase, world.starts), (TaskState::Ready, ContainerPhase::Prepared, 0));
    world.settle(Some(DesiredState::Running));
    assert_eq!((world.state(), world.starts), (TaskState::Running, 1));
}

#[test]
fn shutting_down_a_prepared_task_removes_its_container() {
    let mut world = World::default();
    world.settle(Some(DesiredState::Ready));
    world.settle(Some(DesiredState::Shutdown));
    assert_eq!((world.state(), world.container.phase, world.starts), (TaskState::Shutdown, ContainerPhase::Absent, 0));
}

#[test]
fn an_exit_is_distinguished_from_a_requested_stop() {
    for (code, state) in [(0, TaskState::Complete), (7, TaskState::Failed)] {
        let mut world = World::default();
        world.settle(Some(DesiredState::Running));
        world.exit(code);
        // The stop is requested after the container has already exited.
        world.settle(Some(DesiredState::Shutdown));
        assert_eq!((world.state(), world.ram.status.container.as_ref().unwrap().exit_code), (state, Some(code)));
    }
}

#[test]
fn a_lost_container_fails_the_task_and_is_not_restarted() {
    let mut world = World::default();
    world.settle(Some(DesiredState::Running));
    world.container = ObservedContainer::default();
    world.settle(Some(DesiredState::Running));
    assert_eq!((world.state(), world.ram.status.error.as_deref(), world.starts), (TaskState::Failed, Some("container lost"), 1));
}

#[test]
fn a_reboot_fails_started_tasks_and_keeps_unstarted_ones() {
    for phase in [ContainerPhase::Absent, ContainerPhase::Prepared, ContainerPhase::Exited] {
        let mut world = World::default();
        world.settle(Some(DesiredState::Running));
        world.container = ObservedContainer { phase, ..ObservedContainer::default() };
        world.ram.rebooted = true;
        world.settle(Some(DesiredState::Running));
        assert_eq!((world.state(), world.starts), (TaskState::Failed, 1));
        assert!(world.ram.status.error.as_ref().unwrap().contains("the host restarted"));
    }
    let mut world = World::default();
    world.settle(Some(DesiredState::Ready));
    world.container = ObservedContainer::default();
    world.ram.rebooted = true;
    world.settle(Some(DesiredState::Running));
    assert_eq!((world.state(), world.starts), (TaskState::Running, 1));
}

#[test]
fn a_reboot_is_the_cause_of_an_exit_that_the_runtime_explains_itself() {
    let mut world = World::default();
    world.settle(Some(DesiredState::Running));
    world.container =
        ObservedContainer { phase: ContainerPhase::Exited, error: Some("unknown".to_owned()), ..ObservedContainer::default() };
    world.ram.rebooted = true;
    world.settle(Some(DesiredState::Running));
    assert_eq!(world.ram.status.cause(), Some(Cause::HostRestarted));
}

#[test]
fn a_start_interrupted_by_a_reboot_is_not_retried() {
    let mut world = World::default();
    world.settle(Some(DesiredState::Ready));
    // The start is saved, but it is unknown whether it ran before the power failed.
    world.turn(Some(DesiredState::Running), Some(1));
    assert_eq!((world.state(), world.container.phase), (TaskState::Starting, ContainerPhase::Prepared));
    world.ram.rebooted = true;
    world.settle(Some(DesiredState::Running));
    assert_eq!((world.state(), world.starts), (TaskState::Failed, 0));
}

#[test]
fn start_and_stop_are_saved_before_they_run() {
    let mut world = World::default();
    world.settle(Some(DesiredState::Ready));
    world.turn(Some(DesiredState::Running), Some(2));
    assert_eq!(world.container.phase, ContainerPhase::Running);
    // The agent crashed during the start, and the container disappears before the agent restarts.
    world.container = ObservedContainer::default();
    world.settle(Some(DesiredState::Running));
    assert_eq!((world.state(), world.starts), (TaskState::Failed, 1));

    let mut world = World::default();
    world.settle(Some(DesiredState::Running));
    world.turn(Some(DesiredState::Shutdown), Some(2));
    world.settle(Some(DesiredState::Shutdown));
    assert_eq!(world.state(), TaskState::Shutdown, "it was stopped; it did not fail");
}

#[test]
fn a_container_that_runs_although_its_start_failed_is_stopped() {
    let mut world = World::default();
    world.settle(Some(DesiredState::Running));
    world.ram.status.state = TaskState::Starting;
    world.ram.record(Action::Start, Outcome::Failed(cluster_types::Cause::Other, "no answer in time".to_owned()), world.now);
    world.settle(Some(DesiredState::Running));
    assert_eq!((world.state(), world.container.phase), (TaskState::Failed, ContainerPhase::Exited));
}

#[test]
fn a_rejected_image_ends_the_task_with_its_cause() {
    let mut world = World { rejects: true, ..World::default() };
    world.settle(Some(DesiredState::Running));
    assert_eq!((world.state(), world.ram.status.error.as_deref()), (TaskState::Rejected, Some("image: none")));
    assert_eq!(world.actions.get(&Action::Prepare), Some(&1));
}

#[test]
fn a_running_container_without_saved_state_is_adopted() {
    let mut world = World::default();
    world.settle(Some(DesiredState::Running));
    world.ram = TaskMemory::default();
    world.settle(Some(DesiredState::Running));
    assert_eq!((world.state(), world.starts), (TaskState::Running, 1));
}

#[test]
fn a_failed_removal_is_retried_with_increasing_backoff() {
    let mut memory = TaskMemory::default();
    let observed = ObservedContainer { phase: ContainerPhase::Exited, ..ObservedContainer::default() };
    let mut now = Timestamp(1_000);
    let mut last = 0;
    for _ in 0..5 {
        let first = step(None, &observed, &memory, now);
        assert_eq!(first.action, Some(Action::Remove));
        memory = first.memory;
        memory.record(Action::Remove, Outcome::Failed(cluster_types::Cause::Other, "busy".to_owned()), now);
        let held = step(None, &observed, &memory, now);
        let wait = held.wake_at.unwrap().since(now).as_millis();
        assert!(held.action.is_none() && wait > last);
        (last, now) = (wait, held.wake_at.unwrap());
    }
}

#[test]
fn a_stop_is_retried_if_the_container_keeps_running() {
    let running = ObservedContainer { phase: ContainerPhase::Running, ..ObservedContainer::default() };
    let shutdown = assignment(DesiredState::Shutdown);
    let mut first = step(Some(&shutdown), &running, &TaskMemory::default(), Timestamp(1));
    assert_eq!((first.action, first.memory.stop_asked), (Some(Action::Stop), true));
    first.memory.record(Action::Stop, Outcome::Done, Timestamp(2));
    let held = step(Some(&shutdown), &running, &first.memory, Timestamp(3));
    assert_eq!(held.action, None);
    assert_eq!(step(Some(&shutdown), &running, &held.memory, held.wake_at.unwrap()).action, Some(Action::Stop));
    // A restarted agent cannot tell whether the runtime's grace timer is still running, so it
    // repeats the stop immediately.
    let restarted = TaskMemory { attempt: None, ..held.memory };
    assert_eq!(step(Some(&shutdown), &running, &restarted, Timestamp(4)).action, Some(Action::Stop));
}

/// An event in a generated test script.
#[derive(Debug, Clone, Copy)]
enum ScriptEvent {
    Turn(Option<u8>),
    Want(DesiredState),
    Forget,
    Exit(i32),
    Lose,
}

fn any_event() -> impl Strategy<Value = ScriptEvent> {
    prop_oneof![
        8 => prop::option::weighted(0.4, 0_u8..3).prop_map(ScriptEvent::Turn),
        2 => prop::sample::select(vec![DesiredState::Ready, DesiredState::Running, DesiredState::Shutdown, DesiredState::Remove])
            .prop_map(ScriptEvent::Want),
        1 => Just(ScriptEvent::Forget),
        1 => (0..3).prop_map(ScriptEvent::Exit),
        1 => Just(ScriptEvent::Lose),
    ]
}

proptest! {
    #[test]
    fn a_container_starts_at_most_once_despite_crashes(
        script in prop::collection::vec(any_event(), 0..60),
        fate in prop::option::of(0..3),
        rejects: bool,
    ) {
        let mut world = World { fate, rejects, ..World::default() };
        let mut wanted = Some(DesiredState::Ready);
        for event in script {
            match event {
                ScriptEvent::Turn(survive) => { world.turn(wanted, survive); }
                ScriptEvent::Want(desired) => wanted = wanted.map(|now| now.max(desired)),
                ScriptEvent::Forget => wanted = None,
                ScriptEvent::Exit(code) => world.exit(code),
                ScriptEvent::Lose if world.container.phase > ContainerPhase::Prepared => world.container = ObservedContainer::default(),
                ScriptEvent::Lose => {}
            }
            prop_assert!(world.starts <= 1, "the container was started twice");
        }
        let ended = world.state().is_terminal();
        world.settle(wanted);
        prop_assert!(world.starts <= 1, "the container was started twice");
        match wanted {
            None | Some(DesiredState::Remove) => prop_assert_eq!(world.container.phase, ContainerPhase::Absent),
            Some(DesiredState::Shutdown) => prop_assert_ne!(world.container.phase, ContainerPhase::Running),
            Some(DesiredState::Running) => prop_assert!(world.state() >= TaskState::Running),
            Some(DesiredState::Ready) => prop_assert!(ended || world.starts == 0),
        }
    }

    /// The same sequence of desired states leads to the same final state with and without crashes.
    #[test]
    fn crashes_do_not_change_the_final_state(
        wishes in prop::collection::vec((prop::option::of(0_u8..3), any::<bool>()), 0..25),
        fate in prop::option::of(0..3),
        rejects: bool,
        last in prop::sample::select(vec![DesiredState::Ready, DesiredState::Running, DesiredState::Shutdown]),
    ) {
        let mut calm = World { fate, rejects, ..World::default() };
        let mut crashing = calm.clone();
        let mut wanted = DesiredState::Ready;
        for (survive, more) in wishes {
            crashing.turn(Some(wanted), survive);
            calm.turn(Some(wanted), None);
            if more && wanted < last {
                crashing.settle(Some(wanted));
                calm.settle(Some(wanted));
                wanted = DesiredState::Running.min(last);
            }
        }
        crashing.settle(Some(wanted));
        calm.settle(Some(wanted));
        crashing.settle(Some(last));
        calm.settle(Some(last));
        prop_assert_eq!(crashing.state(), calm.state());
        prop_assert_eq!(crashing.container.phase, calm.container.phase);
        prop_assert_eq!(crashing.starts, calm.starts);
    }
}

#[test]
fn a_container_starts_only_when_its_new_volumes_have_generations() {
    let (mut given, mut memory, now) = (assignment(DesiredState::Running), TaskMemory::default(), Timestamp(1));
    let prepared = ObservedContainer { phase: ContainerPhase::Prepared, ..ObservedContainer::default() };
    let mut actions = Vec::new();
    for generation in [None, None, None, Some(cluster_types::Generation::from_bits(1))] {
        given.generations.insert("data".to_owned(), generation);
        let next = step(Some(&given), &prepared, &memory, now);
        memory = next.memory;
        next.action.into_iter().for_each(|action| memory.record(action, Outcome::Done, now));
        actions.push((next.action, memory.status.state));
    }
    let [create, start] = [Action::CreateVolumes, Action::Start].map(|action| (Some(action), TaskState::Starting));
    assert_eq!(actions, [(None, TaskState::Accepted), create, (None, TaskState::Starting), start]);
}
