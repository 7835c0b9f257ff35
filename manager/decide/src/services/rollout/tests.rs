//! Tests of updates on the simulated cluster: order, parallelism, delay, and which changes need a
//! restart.

mod canary;
mod deadline;
mod failures;
mod leaders;
mod nodes;
mod sleep;
mod user_actions;

use std::sync::Arc;
use std::time::Duration;

use cluster_types::*;
use proptest::prelude::*;

use crate::Dirty;
use crate::testbed::{Testbed, host_port, spec};

fn image(bed: &mut Testbed, service: ServiceId, image: &str) {
    bed.update(service, |spec| spec.task.container.image = image.to_owned());
}

fn status(bed: &Testbed, service: ServiceId) -> UpdateStatus {
    bed.view().service(service).unwrap().update.clone().unwrap()
}

/// Alternates passes and agents in small time steps until the condition holds, for at most 20
/// simulated minutes.
fn run_until(bed: &mut Testbed, what: impl Fn(&Testbed) -> bool) {
    for _ in 0..12_000 {
        if what(bed) {
            return;
        }
        bed.pass();
        bed.agents();
        bed.advance(Duration::from_millis(100));
    }
    panic!("the condition never holds");
}

/// Runs until an old task is told to stop, but before its node has acted on that.
fn pass_until_one_stops(bed: &mut Testbed, service: ServiceId) {
    for _ in 0..20 {
        bed.pass();
        if bed.view().tasks_of_service(service).any(|task| !task.should_run()) {
            return;
        }
        bed.agents();
        bed.advance(Duration::from_millis(100));
    }
    panic!("no old task stops");
}

fn state(bed: &Testbed, service: ServiceId) -> Option<UpdateState> {
    bed.view().service(service).unwrap().update.as_ref().map(|update| update.state)
}

/// Creates a converged service that runs `web:1`.
fn settled(nodes: u128, replicas: u64, change: impl FnOnce(&mut ServiceSpec)) -> (Testbed, ServiceId) {
    let mut bed = Testbed::new(nodes);
    let mut spec = spec("web", replicas);
    change(&mut spec);
    let web = bed.create(1, spec);
    bed.settle();
    (bed, web)
}

/// Returns the running tasks of an image.
fn running(bed: &Testbed, service: ServiceId, image: &str) -> Vec<Arc<Task>> {
    let runs = |task: &Arc<Task>| task.status.state == TaskState::Running && image_of(bed, task) == image;
    bed.wanted(service).into_iter().filter(runs).collect()
}

/// Pauses, resumes or promotes the update, as a user would.
fn control_update(bed: &mut Testbed, service: ServiceId, rollout_action: RolloutAction) {
    let target = bed.view().service(service).unwrap().spec_version;
    bed.apply(vec![Change::Service(service, ServiceStep::Control(target, rollout_action))]);
}

fn image_of(bed: &Testbed, task: &Task) -> String {
    bed.view().spec_of(task).unwrap().task.container.image.clone()
}

/// Returns the number of slots that are being updated and do not run the target yet.
fn in_flight(bed: &Testbed, service: ServiceId, target: &str) -> usize {
    let view = bed.view();
    let replaces = |task: &Task| view.tasks_of_slot(service, task.slot).any(|other| image_of(bed, other) != target);
    let new = |task: &Task| image_of(bed, task) == target && task.status.state != TaskState::Running;
    bed.wanted(service).iter().filter(|task| new(task) && replaces(task)).count()
}

fn all_run(bed: &Testbed, service: ServiceId, target: &str, replicas: usize) -> bool {
    let wanted = bed.wanted(service);
    wanted.len() == replicas && wanted.iter().all(|task| image_of(bed, task) == target && task.status.state == TaskState::Running)
}

#[test]
fn an_update_replaces_one_slot_at_a_time_and_reports_completion() {
    let mut bed = Testbed::new(3);
    let web = bed.create(1, spec("web", 3));
    bed.settle();
    image(&mut bed, web, "web:2");
    bed.settle_checked(|bed| assert!(in_flight(bed, web, "web:2") <= 1));
    assert!(all_run(&bed, web, "web:2", 3));
    let status = status(&bed, web);
    assert_eq!(status.state, UpdateState::Completed);
    assert!(status.completed.is_some());
}

#[test]
fn stop_first_prepares_the_new_task_then_stops_the_old_one_and_waits_for_its_exit() {
    let mut bed = Testbed::new(2);
    let web = bed.create(1, spec("web", 2));
    bed.settle();
    image(&mut bed, web, "web:2");
    bed.settle_checked(|bed| {
        for task in bed.wanted(web) {
            let others = bed.view().tasks_of_slot(web, task.slot).filter(|other| other.id != task.id && other.holds_resources()).count();
            assert!(others == 0 || task.desired == DesiredState::Ready || task.status.state == TaskState::Running);
        }
        assert!(bed.wanted(web).iter().filter(|task| task.desired == DesiredState::Running).count() <= 2);
        let stopped = |task: &&Arc<Task>| !task.should_run() && image_of(bed, task) == "web:1" && !task.status.state.is_terminal();
        for old in bed.view().tasks_of_service(web).filter(stopped) {
            let is_there = |task: &Arc<Task>| task.slot == old.slot && task.status.state >= TaskState::Ready;
            assert!(bed.wanted(web).iter().any(is_there), "{old:?} stops, and its successor is not prepared");
        }
    });
    assert!(all_run(&bed, web, "web:2", 2));
}

#[test]
fn an_update_leaves_a_service_as_evenly_spread_as_it_was() {
    for order in [UpdateOrder::StopFirst, UpdateOrder::StartFirst] {
        let (mut bed, web) = settled(4, 8, |spec| spec.update.order = order);
        image(&mut bed, web, "web:2");
        bed.settle();
        assert_eq!(bed.running(web).into_values().collect::<Vec<_>>(), [2; 4], "{order:?}");
    }
}

/// With all of the node's CPUs reserved, or the host port taken, the new task does not fit
/// alongside the old one.
#[test]
fn an_old_task_holding_resources_its_replacement_needs_stops_first() {
    let (mut bed, web) = settled(1, 2, |spec| spec.task.reservation.nano_cpus = 2_000_000_000);
    image(&mut bed, web, "web:2");
    bed.settle_checked(|bed| assert!(bed.running(web).values().sum::<usize>() >= 1));
    assert!(all_run(&bed, web, "web:2", 2));
    let mut bed = Testbed::new(2);
    let mut agent = ServiceSpec { mode: ServiceMode::Global, ..spec("agent", 0) };
    agent.ports.push(host_port(80));
    let agent = bed.create(1, agent);
    bed.settle();
    image(&mut bed, agent, "web:2");
    bed.settle_checked(|bed| assert!(bed.running(agent).values().sum::<usize>() >= 1));
    assert!(all_run(&bed, agent, "web:2", 2));
}

/// The update needs capacity that only another service can free.
#[test]
fn an_update_continues_when_another_service_frees_capacity() {
    let mut bed = Testbed::new(1);
    let reserving = |name: &str, cpus: u64| {
        let mut spec = spec(name, 1);
        spec.task.reservation.nano_cpus = cpus * 1_000_000_000;
        spec
    };
    let (web, other) = (bed.create(1, reserving("web", 2)), bed.create(2, reserving("other", 2)));
    bed.settle();
    bed.update(web, |spec| spec.task.reservation.nano_cpus = 3_000_000_000);
    run_until(&mut bed, |bed| bed.now.since(crate::testbed::START) > Duration::from_secs(60));
    assert_eq!(bed.running(web).len(), 1, "stopping the old task would not free enough capacity");
    bed.remove(ObjectKey::Service(other));
    bed.settle();
    assert_eq!((bed.running(web).len(), state(&bed, web)), (1, Some(UpdateState::Completed)));
}

#[test]
fn start_first_keeps_every_replica_until_its_replacement_runs() {
    let mut bed = Testbed::new(2);
    let mut spec = spec("web", 3);
    spec.update.order = UpdateOrder::StartFirst;
    let web = bed.create(1, spec);
    bed.settle();
    image(&mut bed, web, "web:2");
    bed.settle_checked(|bed| {
        assert!(bed.running(web).values().sum::<usize>() >= 3);
        assert!(bed.wanted(web).len() <= 4);
    });
    assert!(all_run(&bed, web, "web:2", 3));
}

#[test]
fn superseding_a_start_first_update_leaves_at_most_two_tasks_per_slot() {
    let mut bed = Testbed::new(2);
    let mut spec = spec("web", 1);
    spec.update.order = UpdateOrder::StartFirst;
    let web = bed.create(1, spec);
    bed.settle();
    for next in ["web:2", "web:3", "web:4"] {
        image(&mut bed, web, next);
        bed.pass();
        let states: Vec<TaskState> = bed.wanted(web).iter().map(|task| task.status.state).collect();
        assert_eq!((states.len(), states.contains(&TaskState::Running)), (2, true), "{states:?}");
    }
    bed.settle();
    assert!(all_run(&bed, web, "web:4", 1));
}

#[test]
fn start_first_falls_back_to_stop_first_on_a_host_port_conflict() {
    let mut bed = Testbed::new(1);
    let mut spec = spec("web", 1);
    spec.update.order = UpdateOrder::StartFirst;
    spec.ports.push(host_port(80));
    let web = bed.create(1, spec);
    bed.settle();
    image(&mut bed, web, "web:2");
    bed.settle();
    assert!(all_run(&bed, web, "web:2", 1));
}

#[test]
fn start_first_falls_back_to_stop_first_when_every_node_is_full() {
    let mut bed = Testbed::new(2);
    let mut spec = spec("web", 2);
    spec.update.order = UpdateOrder::StartFirst;
    spec.task.placement.max_per_node = 1;
    let web = bed.create(1, spec);
    bed.settle();
    image(&mut bed, web, "web:2");
    bed.settle();
    assert!(all_run(&bed, web, "web:2", 2));
}

#[test]
fn the_update_delay_applies_only_between_batches() {
    let mut bed = Testbed::new(2);
    let mut spec = spec("web", 4);
    spec.update = UpdateConfig { parallelism: 2, delay: Duration::from_secs(30), order: UpdateOrder::StopFirst, ..UpdateConfig::default() };
    let web = bed.create(1, spec);
    bed.settle();
    image(&mut bed, web, "web:2");
    let began = bed.now;
    bed.settle_checked(|bed| assert!(in_flight(bed, web, "web:2") <= 2));
    assert!(all_run(&bed, web, "web:2", 4));
    let took = bed.now.since(began);
    assert!(took >= Duration::from_secs(30) && took < Duration::from_secs(40), "{took:?}");
}

#[test]
fn a_change_that_needs_no_restart_restarts_nothing() {
    let mut bed = Testbed::new(2);
    let web = bed.create(1, spec("web", 2));
    bed.settle();
    let before: Vec<_> = bed.wanted(web).iter().map(|task| task.id).collect();
    bed.update(web, |spec| {
        spec.task.placement.constraints.push("node.role==worker".parse().unwrap());
        spec.update.parallelism = 7;
        spec.task.restart.delay = Duration::ZERO;
    });
    bed.settle();
    assert_eq!(bed.wanted(web).iter().map(|task| task.id).collect::<Vec<_>>(), before);
    assert!(bed.view().service(web).unwrap().update.is_none());
}

#[test]
fn a_new_constraint_moves_only_the_tasks_that_break_it() {
    let mut bed = Testbed::new(3);
    let web = bed.create(1, spec("web", 3));
    bed.settle();
    bed.update(web, |spec| spec.task.placement.constraints.push("node.hostname!=node-2".parse().unwrap()));
    bed.settle();
    assert_eq!(bed.running(web).into_keys().collect::<Vec<_>>(), [1, 3]);
    assert_eq!(bed.view().tasks_of_service(web).filter(|task| !task.should_run()).count(), 1);
    assert_eq!(status(&bed, web).state, UpdateState::Completed);
}

#[test]
fn an_unschedulable_slot_does_not_block_the_others() {
    let mut bed = Testbed::new(2);
    let mut spec = spec("web", 3);
    spec.task.placement.max_per_node = 1;
    let web = bed.create(1, spec);
    bed.settle();
    image(&mut bed, web, "web:2");
    bed.settle();
    assert_eq!(bed.running(web).len(), 2);
    assert!(bed.wanted(web).iter().all(|task| image_of(&bed, task) == "web:2"));
    assert_eq!(status(&bed, web).state, UpdateState::Completed);
}

#[test]
fn a_global_service_is_updated_node_by_node() {
    let mut bed = Testbed::new(3);
    let agent = bed.create(1, ServiceSpec { mode: ServiceMode::Global, ..spec("agent", 0) });
    bed.settle();
    image(&mut bed, agent, "web:2");
    bed.settle_checked(|bed| {
        let new = bed.wanted(agent).into_iter().filter(|task| image_of(bed, task) == "web:2" && task.status.state != TaskState::Running);
        assert!(new.count() <= 1);
    });
    assert!(all_run(&bed, agent, "web:2", 3));
    assert_eq!(bed.running(agent).len(), 3);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    /// For any order, size and leader changes, at most `parallelism` slots are in flight, the surge
    /// limit holds, and all tasks end up on the new spec.
    #[test]
    fn updates_respect_their_parallelism_and_complete(
        nodes in 1_u128..5, replicas in 1_usize..9, parallelism in 0_usize..4, delay in 0_u64..3, start_first: bool, elections in any::<u16>(),
    ) {
        let mut bed = Testbed::new(nodes);
        let mut spec = spec("web", replicas as u64);
        let order = if start_first { UpdateOrder::StartFirst } else { UpdateOrder::StopFirst };
        spec.update = UpdateConfig { parallelism: parallelism as u64, delay: Duration::from_secs(delay), order, ..UpdateConfig::default() };
        let web = bed.create(1, spec);
        bed.settle();
        image(&mut bed, web, "web:2");
        let most = if parallelism == 0 { replicas } else { parallelism.min(replicas) };
        let most_tasks = replicas + most;
        let mut passes = 0;
        bed.settle_checked(|bed| {
            passes += 1;
            assert!(in_flight(bed, web, "web:2") <= most, "after pass {passes}");
            assert!(bed.wanted(web).len() <= most_tasks, "after pass {passes}");
            let least = if start_first { replicas } else { replicas - most };
            assert!(bed.running(web).values().sum::<usize>() >= least, "after pass {passes}");
        });
        prop_assert!(all_run(&bed, web, "web:2", replicas));

        // Repeat with leader changes after some passes. A new leader has only the view.
        image(&mut bed, web, "web:3");
        for round in 0..2_000_u32 {
            if elections >> (round % 16) & 1 == 1 {
                bed.dirty = Dirty::all();
            }
            let plan = bed.pass();
            prop_assert!(in_flight(&bed, web, "web:3") <= most);
            if !bed.agents() && plan.changes.is_empty() {
                let Some(at) = bed.wake_at else { break };
                bed.now = at;
            }
        }
        prop_assert!(all_run(&bed, web, "web:3", replicas));
        prop_assert_eq!(status(&bed, web).state, UpdateState::Completed);
    }
}
