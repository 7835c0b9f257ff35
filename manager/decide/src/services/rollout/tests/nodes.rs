//! Tests of updates while nodes are paused, disconnect, return or change their labels.

use super::*;
use crate::testbed::node_id;

#[test]
fn a_paused_node_is_updated_when_it_becomes_active_again() {
    let mut bed = Testbed::new(2);
    let agent = bed.create(1, ServiceSpec { mode: ServiceMode::Global, ..spec("agent", 0) });
    bed.settle();
    bed.update_node(1, |node| node.availability = Availability::Pause);
    image(&mut bed, agent, "web:2");
    bed.settle();
    assert_eq!(bed.running(agent).len(), 2, "the paused node keeps its task");
    assert_eq!(status(&bed, agent).state, UpdateState::Completed);
    bed.update_node(1, |node| node.availability = Availability::Active);
    bed.settle();
    assert!(all_run(&bed, agent, "web:2", 2));
}

#[test]
fn a_prepared_task_starts_when_its_node_returns() {
    let mut bed = Testbed::new(1);
    let web = bed.create(1, spec("web", 1));
    bed.settle();
    image(&mut bed, web, "web:2");
    pass_until_one_stops(&mut bed, web);
    bed.agents();
    bed.set_node(1, NodeState::Down);
    bed.settle();
    assert_eq!(Vec::from_iter(bed.wanted(web).iter().map(|task| task.desired)), [DesiredState::Ready]);
    bed.set_node(1, NodeState::Ready);
    bed.settle();
    assert!(all_run(&bed, web, "web:2", 1));
}

#[test]
fn a_stopping_task_on_a_lost_node_does_not_block_the_update() {
    let mut bed = Testbed::new(2);
    let web = bed.create(1, spec("web", 2));
    bed.settle();
    image(&mut bed, web, "web:2");
    pass_until_one_stops(&mut bed, web);
    let stopping = bed.view().tasks_of_service(web).find(|task| !task.should_run()).cloned().unwrap();
    bed.set_node(stopping.node.unwrap().bits(), NodeState::Down);
    bed.settle();
    assert!(all_run(&bed, web, "web:2", 2));
}

/// Creates a global service whose update is superseded after node 1 has stopped its old task but
/// before it runs the new one. `close` makes that node unavailable.
fn superseded_update(change: impl FnOnce(&mut ServiceSpec), close: impl FnOnce(&mut Testbed)) -> (Testbed, ServiceId) {
    let mut bed = Testbed::new(4);
    let mut spec = ServiceSpec { mode: ServiceMode::Global, ..spec("agent", 0) };
    change(&mut spec);
    let agent = bed.create(1, spec);
    bed.settle();
    image(&mut bed, agent, "web:2");
    pass_until_one_stops(&mut bed, agent);
    let taken: Vec<_> = bed.wanted(agent).into_iter().filter(|task| image_of(&bed, task) == "web:2").filter_map(|task| task.node).collect();
    assert_eq!(taken, [node_id(1)]);
    close(&mut bed);
    image(&mut bed, agent, "web:3");
    (bed, agent)
}

#[test]
fn a_slot_stopped_by_a_superseded_update_stays_in_flight_while_its_node_is_away() {
    let (mut bed, agent) = superseded_update(|_| (), |bed| bed.set_node(1, NodeState::Disconnected));
    let until = bed.now.plus(Duration::from_secs(60));
    run_until(&mut bed, |bed| {
        assert_eq!(running(bed, agent, "web:1").len(), 3, "one slot at a time");
        bed.now > until
    });
    bed.set_node(1, NodeState::Ready);
    bed.settle();
    assert!(all_run(&bed, agent, "web:3", 4));
    assert_eq!(state(&bed, agent), Some(UpdateState::Completed));
}

#[test]
fn a_slot_stopped_by_a_superseded_update_times_out_at_the_deadline() {
    // The new task does not fit until the old one has stopped, and a paused node does not accept
    // it.
    let (mut bed, agent) = superseded_update(
        |spec| {
            spec.update.failure_action = FailureAction::Continue;
            spec.task.reservation.nano_cpus = 4_000_000_000;
        },
        |bed| bed.update_node(1, |node| node.availability = Availability::Pause),
    );
    bed.settle();
    assert_eq!(running(&bed, agent, "web:3").len(), 3);
    let message = status(&bed, agent).message;
    assert!(message.starts_with("update completed, but 1 of 4 tasks are not running the target version, such as agent."), "{message}");
    bed.update_node(1, |node| node.availability = Availability::Active);
    bed.settle();
    assert!(all_run(&bed, agent, "web:3", 4));
}

#[test]
fn the_next_update_removes_a_start_first_replacement_on_a_paused_node() {
    let mut bed = Testbed::new(2);
    let mut spec = ServiceSpec { mode: ServiceMode::Global, ..spec("agent", 0) };
    spec.update.order = UpdateOrder::StartFirst;
    let agent = bed.create(1, spec);
    bed.settle();
    image(&mut bed, agent, "web:2");
    bed.pass();
    assert_eq!(bed.wanted(agent).len(), 3);
    bed.update_node(1, |node| node.availability = Availability::Pause);
    image(&mut bed, agent, "web:3");
    bed.pass();
    bed.settle();
    assert_eq!((running(&bed, agent, "web:1").len(), running(&bed, agent, "web:3").len()), (1, 1));
    assert_eq!((bed.wanted(agent).len(), state(&bed, agent)), (2, Some(UpdateState::Completed)));
    bed.update_node(1, |node| node.availability = Availability::Active);
    bed.settle();
    assert!(all_run(&bed, agent, "web:3", 2));
}

#[test]
fn an_update_does_not_wait_for_a_never_started_slot_on_a_disconnected_node() {
    let mut bed = Testbed::new(3);
    let agent = bed.create(1, ServiceSpec { mode: ServiceMode::Global, ..spec("agent", 0) });
    bed.pass();
    bed.set_node(1, NodeState::Disconnected);
    bed.settle();
    image(&mut bed, agent, "web:2");
    let began = bed.now;
    bed.settle();
    assert_eq!((running(&bed, agent, "web:2").len(), state(&bed, agent)), (2, Some(UpdateState::Completed)));
    assert!(bed.now.since(began) < Duration::from_secs(60));
}

#[test]
fn a_rollback_waits_for_the_in_flight_slot_even_without_capacity() {
    let (mut bed, web) = settled(3, 3, |spec| spec.task.reservation.nano_cpus = 4_000_000_000);
    image(&mut bed, web, "web:2");
    let last = |bed: &Testbed| bed.wanted(web).into_iter().rfind(|task| task.slot == 3).unwrap();
    run_until(&mut bed, |bed| bed.view().tasks_of_slot(web, 3).any(|task| !task.should_run()));
    let node = bed.view().tasks_of_slot(web, 3).find_map(|task| task.node).unwrap().bits();
    bed.update_node(node, |node| node.availability = Availability::Pause);
    run_until(&mut bed, |bed| last(bed).desired == DesiredState::Running);
    let view = bed.view();
    let service = view.service(web).unwrap();
    let to = service.history[0].spec_version;
    bed.roll_back(web, to, &Author::default());
    let until = bed.now.plus(Duration::from_secs(60));
    run_until(&mut bed, |bed| {
        assert_eq!(bed.running(web).len(), 2, "one slot at a time");
        bed.now > until
    });
    bed.update_node(node, |node| node.availability = Availability::Active);
    bed.settle();
    assert!(all_run(&bed, web, "web:1", 3));
}

/// Tasks of an older spec stay on their node for as long as it satisfies a constraint that was
/// added later.
#[test]
fn a_node_that_stops_meeting_a_constraint_added_later_loses_its_tasks() {
    let (mut bed, web) = settled(3, 3, |_| ());
    bed.update(web, |spec| spec.task.placement.constraints.push("node.labels.zone!=b".parse().unwrap()));
    bed.settle();
    assert_eq!(bed.running(web).len(), 3);
    bed.update_node(2, |node| drop(node.labels.insert("zone".to_owned(), "b".to_owned())));
    bed.settle();
    assert_eq!(bed.running(web).into_keys().collect::<Vec<_>>(), [1, 3]);
    assert_eq!(state(&bed, web), Some(UpdateState::Completed));
}

#[test]
fn a_canary_update_completes_when_the_other_nodes_start_meeting_the_constraint() {
    let (mut bed, web) = settled(4, 4, |spec| spec.update.canary = 1);
    let zone = |bed: &mut Testbed, number, zone: &str| {
        bed.update_node(number, |node| drop(node.labels.insert("zone".to_owned(), zone.to_owned())));
    };
    zone(&mut bed, 1, "a");
    bed.update(web, |spec| spec.task.placement.constraints.push("node.labels.zone==a".parse().unwrap()));
    bed.settle();
    assert_eq!(state(&bed, web), Some(UpdateState::Canary));
    (2..=4).for_each(|number| zone(&mut bed, number, "a"));
    bed.settle();
    assert_eq!(state(&bed, web), Some(UpdateState::Completed));
}

#[test]
fn a_replica_without_a_node_does_not_hold_up_the_others() {
    for (lost, order) in [1, 2, 3].into_iter().flat_map(|lost| [UpdateOrder::StopFirst, UpdateOrder::StartFirst].map(|order| (lost, order)))
    {
        let (mut bed, mut spec) = (Testbed::new(3), spec("web", 3));
        (spec.task.placement.max_per_node, spec.update.order, spec.update.failure_action) = (1, order, FailureAction::Rollback);
        let web = bed.create(1, spec);
        bed.settle();
        bed.set_node(lost, NodeState::Down);
        bed.pass();
        image(&mut bed, web, "web:2");
        let serving = |bed: &Testbed| bed.wanted(web).iter().filter(|task| task.status.is_serving()).count();
        run_until(&mut bed, |bed| {
            assert!(serving(bed) >= 1, "one replica at a time");
            bed.view().service(web).unwrap().update.as_ref().is_some_and(|update| update.state != UpdateState::Updating)
        });
        assert_eq!((status(&bed, web).state, running(&bed, web, "web:2").len()), (UpdateState::Completed, 2), "node {lost}, {order:?}");
        bed.set_node(lost, NodeState::Ready);
        bed.settle();
        assert!(all_run(&bed, web, "web:2", 3));
    }
}

#[test]
fn a_replica_with_a_volume_on_a_drained_node_does_not_hold_up_the_others() {
    for (drained, order) in
        [1, 2, 3].into_iter().flat_map(|node| [UpdateOrder::StopFirst, UpdateOrder::StartFirst].map(|order| (node, order)))
    {
        let (mut bed, mut spec) = (Testbed::new(3), crate::testbed::with_volume("web", "data-{{.Task.Slot}}"));
        (spec.mode, spec.update.order, spec.update.failure_action) =
            (ServiceMode::Replicated { replicas: 3 }, order, FailureAction::Rollback);
        let web = bed.create(1, spec);
        bed.settle();
        bed.update_node(drained, |node| node.availability = Availability::Drain);
        bed.pass();
        image(&mut bed, web, "web:2");
        run_until(&mut bed, |bed| {
            assert!(bed.wanted(web).iter().filter(|task| task.status.is_serving()).count() >= 2, "one replica at a time");
            bed.view().service(web).unwrap().update.as_ref().is_some_and(|update| update.state != UpdateState::Updating)
        });
        assert_eq!((status(&bed, web).state, running(&bed, web, "web:2").len()), (UpdateState::Completed, 2), "node {drained}, {order:?}");
        bed.update_node(drained, |node| node.availability = Availability::Active);
        bed.settle();
        assert!(all_run(&bed, web, "web:2", 3));
    }
}

#[test]
fn old_replicas_move_and_restart_while_the_update_waits_for_a_migration() {
    let (mut bed, web) = settled(4, 3, |_| ());
    bed.update(web, |spec| {
        spec.task.container.image = "web:2".to_owned();
        spec.depends_on = vec![Dependency { service: "migrate".to_owned(), condition: DependencyCondition::Completed }];
    });
    run_until(&mut bed, |bed| !bed.view().service(web).unwrap().unplaced.is_empty());
    let [moved, crashed] = [2, 3].map(|slot| bed.wanted(web).into_iter().find(|task| task.slot == slot).unwrap());
    bed.update_node(moved.node.unwrap().bits(), |node| node.availability = Availability::Drain);
    bed.end(crashed.id, TaskState::Failed);
    let is_replaced = |task: &Arc<Task>| task.node != moved.node && task.id != crashed.id;
    run_until(&mut bed, |bed| running(bed, web, "web:1").iter().filter(|task| is_replaced(task)).count() == 3);
    assert_eq!(state(&bed, web), Some(UpdateState::Updating), "the progress deadline has not ended the wait");
}

#[test]
fn a_replacement_that_a_canceled_drain_has_stopped_does_not_block_the_next_update() {
    let (mut bed, web) = settled(2, 1, |_| ());
    let old = bed.wanted(web).remove(0);
    bed.update_node(old.node.unwrap().bits(), |node| node.availability = Availability::Drain);
    run_until(&mut bed, |bed| running(bed, web, &image_of(bed, &old)).len() == 2);
    let replacement = bed.wanted(web).into_iter().find(|task| task.id != old.id).unwrap();
    bed.update_node(old.node.unwrap().bits(), |node| node.availability = Availability::Active);
    bed.apply(vec![cluster_types::Change::Task(replacement.id, cluster_types::TaskStep::Desire(DesiredState::Shutdown))]);
    bed.settle();
    assert_eq!(bed.wanted(web)[0].id, old.id);
    image(&mut bed, web, "web:2");
    bed.settle();
    assert!(all_run(&bed, web, "web:2", 1));
}

#[test]
fn an_old_replica_restarts_beside_a_successor_that_waits_for_a_migration() {
    for order in [UpdateOrder::StopFirst, UpdateOrder::StartFirst] {
        let (mut bed, web) = settled(2, 1, |spec| spec.update.order = order);
        let old = bed.wanted(web).remove(0);
        bed.update(web, |spec| {
            spec.task.container.image = "web:2".to_owned();
            spec.depends_on = vec![Dependency { service: "db".to_owned(), condition: DependencyCondition::Started }];
        });
        run_until(&mut bed, |bed| !bed.view().service(web).unwrap().unplaced.is_empty());
        bed.end(old.id, TaskState::Failed);
        run_until(&mut bed, |bed| running(bed, web, "web:1").len() == 1);
        assert_eq!(state(&bed, web), Some(UpdateState::Updating), "the progress deadline has not ended the wait");
        bed.create(2, spec("db", 1));
        bed.settle_checked(|bed| {
            let count = bed.view().tasks_of_service(web).filter(|task| task.status.state == TaskState::Running).count();
            assert!(count <= 1 || order == UpdateOrder::StartFirst);
        });
        assert!(all_run(&bed, web, "web:2", 1));
        assert_eq!(state(&bed, web), Some(UpdateState::Completed));
    }
}

#[test]
fn a_slot_whose_old_replica_has_restarted_counts_against_the_parallelism() {
    let (mut bed, web) = settled(2, 2, |spec| spec.update.failure_action = FailureAction::Continue);
    let old = bed.wanted(web).into_iter().find(|task| task.slot == 1).unwrap();
    bed.update(web, |spec| {
        spec.task.container.image = "web:2".to_owned();
        spec.depends_on = vec![Dependency { service: "db".to_owned(), condition: DependencyCondition::Started }];
    });
    run_until(&mut bed, |bed| bed.wanted(web).len() == 4);
    bed.end(old.id, TaskState::Failed);
    run_until(&mut bed, |bed| running(bed, web, "web:1").len() == 2);
    bed.create(2, spec("db", 1));
    run_until(&mut bed, |bed| {
        assert!(bed.wanted(web).iter().any(|task| task.status.is_serving()), "one slot at a time");
        all_run(bed, web, "web:2", 2)
    });
}
