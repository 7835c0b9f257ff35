//! Tests of health and readiness checks: fixed scenarios, and a property test with random probe
//! results, agent restarts and clock changes.

use std::sync::Arc;

use cluster_types::{ContainerStatus, DesiredState, TaskStatus};
use proptest::prelude::*;

use super::*;
use crate::samples::assignment;
use crate::{Action, Outcome, step};

const START: Timestamp = Timestamp(1_000_000);

fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}

fn check(start_period: u64) -> HealthCheck {
    HealthCheck {
        command: vec!["/probe".to_owned()],
        interval: seconds(30),
        timeout: seconds(30),
        retries: 3,
        start_period: seconds(start_period),
        start_interval: seconds(5),
    }
}

/// A running container, its state machine and a clock.
#[derive(Clone)]
struct World {
    observed: ObservedContainer,
    memory: TaskMemory,
    now: Timestamp,
    wanted: DesiredState,
    under_way: Option<CheckKind>,
    changed: bool,
    reported: Vec<TaskStatus>,
    stops: u32,
}

impl World {
    fn new(health: Option<HealthCheck>, readiness: Option<HealthCheck>) -> Self {
        let checks = Arc::new(Checks { health, readiness, keeps_unhealthy: false });
        let observed = ObservedContainer { phase: ContainerPhase::Running, at: START, checks, ..ObservedContainer::default() };
        let memory = TaskMemory::default();
        let wanted = DesiredState::Running;
        let mut world = Self { observed, memory, now: START, wanted, under_way: None, changed: false, reported: Vec::new(), stops: 0 };
        world.settle();
        world
    }

    /// Steps until there is nothing to do. Returns the next wake-up time.
    fn settle(&mut self) -> Option<Timestamp> {
        let assignment = assignment(self.wanted);
        loop {
            let step = step(Some(&assignment), &self.observed, &self.memory, self.now);
            self.memory = step.memory;
            self.changed |= step.status.is_some();
            if let Some(check) = step.probe {
                assert_eq!(self.under_way.replace(check), None, "two probes at once");
            }
            if step.action == Some(Action::Stop) {
                self.stops += 1;
                self.memory.record(Action::Stop, Outcome::Done, self.now);
            }
            if step.wake_at.is_none_or(|at| at > self.now) {
                let changed = std::mem::take(&mut self.changed);
                self.reported.extend(changed.then(|| self.memory.status.clone()));
                return step.wake_at;
            }
        }
    }

    /// Waits for the next probe. Returns its check and the time that passed.
    fn probe(&mut self) -> (CheckKind, Duration) {
        let before = self.now;
        if self.under_way.is_none() {
            self.now = self.settle().expect("no probe is scheduled");
            self.settle();
        }
        (self.under_way.expect("no probe"), self.now.since(before))
    }

    fn answer(&mut self, verdict: &ProbeResult) {
        let check = self.under_way.take().expect("no probe");
        self.changed |= self.memory.record_probe(check, verdict, self.now);
        self.settle();
    }

    fn fail(&mut self) -> Duration {
        let (_, after) = self.probe();
        self.answer(&ProbeResult::Failed("it said\nno".to_owned()));
        after
    }

    fn pass(&mut self) -> Duration {
        let (_, after) = self.probe();
        self.answer(&ProbeResult::Passed("it said yes".to_owned()));
        after
    }

    fn end(&mut self) {
        self.observed.phase = ContainerPhase::Exited;
        self.observed.container = ContainerStatus { exit_code: Some(143), ..ContainerStatus::default() };
        self.settle();
    }

    /// Simulates a restart of the agent. Only the persisted memory survives, which is saved with
    /// every status change.
    fn restart(&mut self) {
        self.memory.probing = ProbeState::default();
        self.memory.attempt = None;
        self.under_way = None;
        self.settle();
    }

    fn status(&self) -> &TaskStatus {
        &self.memory.status
    }

    fn health(&self) -> (HealthState, bool) {
        self.status().health.as_ref().map(|health| (health.state, health.ready)).unwrap()
    }
}

#[test]
fn a_task_runs_once_it_is_healthy() {
    let mut world = World::new(Some(check(0)), None);
    assert_eq!((world.status().state, world.health()), (TaskState::Starting, (HealthState::Starting, false)));
    assert_eq!(world.fail(), seconds(5));
    assert_eq!(world.pass(), seconds(5));
    assert_eq!((world.status().state, world.health()), (TaskState::Running, (HealthState::Healthy, true)));
    assert_eq!(world.status().health.as_ref().unwrap().output, "it said yes");
    let reported = world.reported.len();
    assert_eq!(world.pass(), seconds(30));
    assert_eq!(world.fail(), seconds(30));
    assert_eq!(world.reported.len(), reported, "an unchanged status is not reported");
}

#[test]
fn a_new_port_brings_the_next_probe_forward_until_the_check_has_passed() {
    let mut world = World::new(Some(check(0)), None);
    assert_eq!(world.fail(), seconds(5));
    world.observed.open_ports = 1;
    assert_eq!([(); 5].map(|()| world.fail().as_millis()), [10, 50, 50, 55, 82]);
    world.observed.open_ports = 2;
    assert_eq!([(); 2].map(|()| world.fail().as_millis()), [61, 154]);
    world.pass();
    world.observed.open_ports = 3;
    assert_eq!(world.pass(), seconds(30));
}

#[test]
fn a_container_that_keeps_opening_ports_is_probed_less_and_less_often() {
    let mut world = World::new(Some(check(0)), None);
    let mut elapsed = Duration::ZERO;
    for open_ports in 1..=25 {
        world.observed.open_ports = open_ports;
        elapsed += world.fail();
    }
    assert!(elapsed > seconds(15), "{elapsed:?}");
}

#[test]
fn an_early_success_is_confirmed_once_or_else_revoked() {
    for (health, readiness) in [(Some(check(0)), None), (None, Some(check(0)))] {
        let mut world = World::new(health, readiness);
        world.observed.open_ports = 1;
        world.pass();
        assert!(world.status().is_serving());
        let mut confirmed = world.clone();
        assert_eq!([confirmed.pass(), confirmed.fail()], [Duration::from_millis(4_500), seconds(30)]);
        assert!(confirmed.status().is_serving());
        world.fail();
        assert!(!world.reported.last().unwrap().is_serving());
        assert!(world.pass() < seconds(5) && world.status().is_serving());
    }
}

#[test]
fn probes_for_a_new_port_do_not_make_a_container_unhealthy_earlier() {
    let [without_port, with_port] = [0, 1].map(|open_ports| {
        let (mut world, mut probes) = (World::new(Some(check(0)), None), 0);
        world.observed.open_ports = open_ports;
        while !world.memory.is_unhealthy() {
            world.fail();
            probes += 1;
        }
        (world.now, probes)
    });
    assert!(with_port.0 >= without_port.0 && with_port.1 <= without_port.1 + 15, "{with_port:?}, {without_port:?}");
}

#[test]
fn consecutive_failures_stop_the_container_and_the_task_fails_on_exit() {
    let mut world = World::new(Some(check(0)), None);
    world.pass();
    for verdict in [false, false, true, false, false] {
        if verdict {
            world.pass()
        } else {
            world.fail()
        };
    }
    assert_eq!((world.health(), world.stops), ((HealthState::Healthy, true), 0));
    world.fail();
    assert_eq!((world.status().state, world.health(), world.stops), (TaskState::Running, (HealthState::Unhealthy, false), 1));
    world.end();
    assert_eq!((world.status().state, world.status().error.as_deref()), (TaskState::Failed, Some("unhealthy: no")));
    assert_eq!(world.status().health.as_ref().unwrap().output, "it said\nno");
}

#[test]
fn a_container_that_never_becomes_healthy_is_stopped_with_dockers_timing() {
    let mut world = World::new(Some(check(0)), None);
    while world.stops == 0 {
        world.fail();
    }
    assert_eq!(world.now.since(START), seconds(90));
    world.end();
    assert_eq!(world.status().state, TaskState::Failed);
    let mut slow = World::new(Some(check(100)), None);
    while slow.stops == 0 {
        slow.fail();
    }
    assert_eq!(slow.now.since(START), seconds(100 + 60));
}

#[test]
fn a_first_success_ends_the_start_period() {
    let mut world = World::new(Some(check(1000)), None);
    world.pass();
    for _ in 0..3 {
        assert_eq!(world.fail(), seconds(30));
    }
    assert_eq!(world.stops, 1);
}

#[test]
fn readiness_changes_never_stop_the_container() {
    let mut world = World::new(None, Some(check(0)));
    assert_eq!((world.status().state, world.health()), (TaskState::Running, (HealthState::Healthy, false)));
    world.pass();
    assert_eq!(world.health(), (HealthState::Healthy, true));
    for _ in 0..2 {
        world.fail();
        assert!(world.health().1);
    }
    world.fail();
    assert_eq!(world.health(), (HealthState::Healthy, false));
    for _ in 0..10 {
        world.fail();
    }
    world.pass();
    assert_eq!((world.health(), world.stops, world.reported.len()), ((HealthState::Healthy, true), 0, 4));
}

#[test]
fn a_readiness_check_that_never_passes_reports_its_output_once() {
    let mut world = World::new(None, Some(check(0)));
    for _ in 0..20 {
        world.fail();
    }
    assert_eq!((world.status().health.as_ref().unwrap().output.as_str(), world.reported.len()), ("it said\nno", 2));
}

#[test]
fn health_and_readiness_checks_are_independent() {
    let mut world = World::new(Some(check(0)), Some(HealthCheck { start_interval: seconds(2), ..check(0) }));
    assert_eq!(world.probe(), (CheckKind::Readiness, seconds(2)));
    world.answer(&ProbeResult::Passed(String::new()));
    assert_eq!((world.status().state, world.health()), (TaskState::Starting, (HealthState::Starting, true)));
    assert!(!world.status().is_serving());
    assert_eq!(world.probe(), (CheckKind::Health, seconds(3)));
    world.answer(&ProbeResult::Passed(String::new()));
    assert!(world.status().is_serving());
}

#[test]
fn a_restarted_agent_keeps_the_health_status_and_probes_at_once() {
    let mut world = World::new(Some(check(10)), None);
    world.pass();
    world.fail();
    world.now = world.now.plus(seconds(12));
    world.restart();
    assert_eq!((world.status().state, world.health()), (TaskState::Running, (HealthState::Healthy, true)));
    assert_eq!(world.probe(), (CheckKind::Health, seconds(0)));
    // The container's start period has ended, regardless of when the agent started.
    for _ in 0..3 {
        world.fail();
    }
    assert_eq!(world.stops, 1);
    // The reason for stopping the container also survives a restart.
    world.restart();
    world.end();
    assert_eq!((world.status().state, world.status().error.as_deref()), (TaskState::Failed, Some("unhealthy: no")));
}

#[test]
fn a_stopping_container_is_not_probed() {
    let mut world = World::new(Some(check(0)), None);
    world.pass();
    world.probe();
    world.wanted = DesiredState::Shutdown;
    world.settle();
    for _ in 0..5 {
        if world.under_way.is_some() {
            world.answer(&ProbeResult::Failed("gone".to_owned()));
        }
        world.now = world.now.plus(seconds(100));
        world.settle();
        assert_eq!(world.under_way, None);
    }
    world.end();
    assert_eq!((world.status().state, world.health()), (TaskState::Shutdown, (HealthState::Healthy, true)));
}

#[test]
fn only_a_failed_task_reports_its_last_log_lines() {
    for (code, lines) in [(1, Some("panic!".to_owned())), (0, None)] {
        let mut world = World::new(None, None);
        world.memory.last_lines = Some("panic!".to_owned());
        world.observed.container.exit_code = Some(code);
        world.observed.phase = ContainerPhase::Exited;
        world.settle();
        assert_eq!(world.status().output, lines);
    }
}

#[derive(Debug, Clone, Copy)]
enum ScriptEvent {
    Pass,
    Fail,
    Unknown,
    Restart,
    Clock(i32),
}

fn any_event() -> impl Strategy<Value = ScriptEvent> {
    prop_oneof![
        4 => Just(ScriptEvent::Pass),
        6 => Just(ScriptEvent::Fail),
        1 => Just(ScriptEvent::Unknown),
        1 => Just(ScriptEvent::Restart),
        1 => (-500_000..50_000).prop_map(ScriptEvent::Clock),
    ]
}

fn any_check() -> impl Strategy<Value = HealthCheck> {
    (0..40_u64, 0..100_u64, 0..10_u64, 1..4_u32).prop_map(|(interval, start_period, start_interval, retries)| HealthCheck {
        interval: seconds(interval),
        start_interval: seconds(start_interval),
        retries,
        ..check(start_period)
    })
}

proptest! {
    #[test]
    fn probing_continues_until_the_container_stops(
        health in prop::option::of(any_check()),
        readiness in prop::option::of(any_check()),
        script in prop::collection::vec(any_event(), 0..60),
    ) {
        prop_assume!(health.is_some() || readiness.is_some());
        let mut world = World::new(health.clone(), readiness);
        let (mut passed, mut clock_turned) = (health.is_none(), false);
        for event in script {
            match event {
                ScriptEvent::Restart => world.restart(),
                ScriptEvent::Clock(by) => {
                    clock_turned = true;
                    world.now = Timestamp(world.now.0.saturating_add_signed(by.into()));
                    world.settle();
                }
                ScriptEvent::Pass | ScriptEvent::Fail | ScriptEvent::Unknown => {
                    let asked_at = (world.now, world.probe());
                    // The next probe is always due soon, even after the clock was set back.
                    prop_assert!(asked_at.1.1 <= seconds(40));
                    passed |= matches!(event, ScriptEvent::Pass) && asked_at.1.0 == CheckKind::Health;
                    let in_time = health.as_ref().is_some_and(|health| world.now < START.plus(health.start_period));
                    world.answer(&match event {
                        ScriptEvent::Pass => ProbeResult::Passed(String::new()),
                        ScriptEvent::Fail => ProbeResult::Failed(String::new()),
                        _ => ProbeResult::Unknown,
                    });
                    prop_assert!(passed || clock_turned || !in_time || world.stops == 0, "killed in the start period");
                }
            }
            prop_assert_eq!(world.status().state >= TaskState::Running, passed, "the task is running if and only if it has ever been healthy");
            if world.stops > 0 {
                prop_assert!(health.is_some() && world.memory.is_unhealthy() && world.under_way.is_none());
                break;
            }
            prop_assert!(world.under_way.is_some() || world.settle().is_some(), "no probe is running or scheduled");
        }
        world.end();
        prop_assert!(world.status().state.is_terminal());
        for pair in world.reported.windows(2) {
            prop_assert_ne!(&pair[0], &pair[1], "the same status was reported twice");
        }
    }
}

#[test]
fn an_unhealthy_container_from_a_compose_file_keeps_running_and_can_recover() {
    let mut world = World::new(Some(HealthCheck { retries: 1, ..check(0) }), None);
    Arc::make_mut(&mut world.observed.checks).keeps_unhealthy = true;
    world.pass();
    world.fail();
    let reports = world.reported.len();
    world.fail();
    assert!(world.memory.status.is_unhealthy() && !world.memory.status.is_serving());
    assert_eq!((world.stops, world.reported.len()), (0, reports));
    world.pass();
    assert!(world.memory.status.is_serving());
}

#[test]
fn a_start_interval_of_the_spec_or_the_image_turns_the_early_probes_off() {
    use cluster_types::{ContainerSpec, HealthSpec, HealthTest};
    let check = |seconds: Option<u64>| HealthSpec {
        test: HealthTest::CmdShell("true".to_owned()),
        start_interval: seconds.map(Duration::from_secs),
        ..HealthSpec::default()
    };
    let cases = [
        (check(None), None, None, true),
        (HealthSpec::default(), None, Some(check(None)), true),
        (HealthSpec::default(), Some(check(None)), None, true),
        (HealthSpec::default(), None, None, false),
        (check(Some(5)), None, None, false),
        (check(None), Some(check(Some(1))), None, false),
        (HealthSpec::default(), None, Some(check(Some(30))), false),
    ];
    for (health, readiness, image, expected) in cases {
        let spec = ContainerSpec { health, readiness, ..ContainerSpec::default() };
        assert_eq!(Checks::of(&spec, image.as_ref()).start_when_listening(&spec), expected, "{spec:?} {image:?}");
    }
}
