//! Tests of the decisions about sets, with nodes that complete each stage at once.

mod departures;
mod migrations;
mod recoveries;

use cluster_types::standby::{Direction, Freshness, Pair, Phase};
use cluster_types::*;

use super::*;
use crate::queries::standbys::active_sets;
use crate::storage::backup::problems;
use crate::storage::volume::generations::required_by;
use crate::testbed::{Testbed, node_id, service_id, with_volume};

struct Leader {
    bed: Testbed,
    facts: Facts,
    /// The errors with which the nodes fail their orders.
    errors: BTreeMap<NodeId, String>,
    /// A node whose disk is full.
    full: Option<NodeId>,
    /// A node whose volumes are not in the set.
    emptied: Option<NodeId>,
    /// The records of the nodes that have gone further than their orders.
    later: BTreeMap<NodeId, Pair>,
}

impl Leader {
    /// Returns four nodes, of which the first has the volumes `data` and `logs`, and the service `db` with a standby.
    fn new() -> Self {
        let mut bed = Testbed::new(4);
        let describe = |it: &NodeDescription| NodeDescription { registry: Some(1), ..it.clone() };
        bed.apply(bed.view().nodes().map(|node| Change::Node(node.id, NodeStep::Describe(describe(&node.description)))).collect());
        for (number, name) in [(1, "data"), (2, "logs")] {
            bed.create_volume(number, name, 1);
            bed.apply(vec![step(NamedId::from_bits(3_000_000 + number), VolumeStep::Identify(Some(Generation::from_bits(number))))]);
        }
        let mut spec = with_volume("db", "data");
        spec.settings.standbys.insert("data".to_owned(), Duration::from_secs(60));
        bed.create(1, spec);
        Self { bed, facts: Facts::default(), errors: BTreeMap::new(), full: None, emptied: None, later: BTreeMap::new() }
    }

    /// Also makes node 2 a current standby.
    fn protected() -> Self {
        let mut leader = Self::new();
        leader.run();
        leader.lease_step(Step::Mark(Freshness::Current));
        assert_eq!(leader.pair(), (1, Some(2)));
        leader
    }

    fn record(&self) -> Arc<Named> {
        active_sets(&self.bed.view()).next().map(|(named, _)| Arc::clone(named)).unwrap()
    }

    fn set(&self) -> StandbySet {
        self.record().content.standby().unwrap().clone()
    }

    fn pair(&self) -> (u128, Option<u128>) {
        (self.set().pair.owner.bits(), self.set().pair.standby.map(NodeId::bits))
    }

    fn facts(&self, named: &Named) -> Facts {
        let view = self.bed.view();
        let ready = view.nodes().filter(|node| node.status.state == NodeState::Ready);
        let report = |order: standby::Order| {
            let (set, error) = (&order.set, self.errors.get(&order.node).cloned());
            let is_done = error.is_none() && !order.must_wait;
            (
                order.node,
                NodeReport {
                    id: order.id,
                    pair: self.later.get(&order.node).copied().filter(|_| !set.has_ended()).unwrap_or(set.pair),
                    round: set.round,
                    is_done,
                    has_caught_up: is_done && set.is_leaving,
                    lacks_volumes: self.emptied == Some(order.node),
                    is_full: self.full == Some(order.node),
                    error,
                    container: None,
                    hears_owner: false,
                    lag: None,
                    copy_age: None,
                    latest: Some((set.pair.pairing, 40)),
                },
            )
        };
        let reports = ready.flat_map(|node| orders_for(&view, node.id)).filter(|order| order.id == named.id).map(report).collect();
        Facts { reports, lag: Some((Duration::from_secs(3), Duration::ZERO)), ..self.facts.clone() }
    }

    /// Applies one decision, and returns whether there was any.
    fn decide(&mut self) -> bool {
        let (view, now) = (self.bed.view(), self.bed.now);
        let steps = view.standby_sets().map(|(named, _)| next(&view, now, named, &self.facts(named)));
        let changes = steps.chain(new_sets(&view, now, view.index().0.into())).find(|changes| !changes.is_empty());
        changes.map(|changes| self.bed.apply(changes)).is_some()
    }

    fn run(&mut self) {
        for _ in 0..100 {
            self.bed.settle();
            assert_eq!(self.bed.state.check(), [] as [String; 0]);
            if !self.decide() {
                return;
            }
        }
        panic!("the sets do not settle");
    }

    fn lease_step(&mut self, step: Step) {
        self.facts.step = Some(step);
        self.decide();
        self.facts.step = None;
        self.run();
    }

    fn node_of_db(&self) -> Vec<u128> {
        self.bed.running(service_id(1)).into_keys().collect()
    }

    fn problems(&self) -> String {
        problems(&self.bed.view()).iter().map(|problem| format!("{}: {}\n", problem.what, problem.fix)).collect()
    }

    /// Returns whether each set that has ended had its nodes keep their copies.
    fn endings(&self) -> Vec<bool> {
        let removed = self.bed.events.iter().filter(|event| event.kind == EventKind::Removed);
        removed.filter_map(|event| Some(event.object.object()?.content.standby()?.stage == Stage::Ended { keeps_copies: true })).collect()
    }
}

#[test]
fn a_first_task_waits_for_the_conversion_unless_that_fails() {
    let mut leader = Leader::new();
    leader.errors.insert(node_id(1), "the disk is full".to_owned());
    let waits = |leader: &Leader| required_by(&leader.bed.view(), &leader.bed.wanted(service_id(1))[0])["data"].is_none();
    leader.bed.pass();
    assert!(waits(&leader));
    leader.decide();
    assert!(waits(&leader));
    leader.decide();
    assert!(!waits(&leader));
    assert!(leader.problems().contains("no standby until node-1 has converted it: node-1: the disk is full"), "{}", leader.problems());
    leader.errors.clear();
    leader.decide();
    assert!(leader.set().holds_tasks() && waits(&leader), "the task must not start just before it is told to stop");
}

#[test]
fn a_failed_switch_releases_the_tasks_and_is_not_repeated_at_once() {
    let mut leader = Leader::new();
    leader.bed.settle();
    while leader.decide() && leader.set().stage != Stage::Switching(Direction::IntoPool) {}
    leader.bed.settle();
    assert_eq!(leader.node_of_db(), []);
    leader.errors.insert(node_id(1), "cp failed".to_owned());
    leader.decide();
    leader.errors.clear();
    leader.run();
    assert_eq!((leader.set().state(), leader.node_of_db()), ("converting", vec![1]));
    assert!(leader.problems().contains("cp failed"));
    leader.bed.advance(RETRY_DELAY);
    leader.run();
    assert_eq!((leader.set().stage, leader.set().error, leader.node_of_db()), (Stage::Ready, None, vec![1]));
}

#[test]
fn a_standby_obeys_the_constraints_prefers_another_zone_and_is_replaced_when_its_node_is_gone() {
    let mut leader = Leader::new();
    for (node, zone) in [(1, "a"), (2, "a"), (3, "b"), (4, "b")] {
        leader.bed.update_node(node, |spec| drop(spec.labels.insert("zone".to_owned(), zone.to_owned())));
    }
    leader.bed.update(service_id(1), |spec| spec.task.placement.constraints = vec!["node.hostname!=node-3".parse().unwrap()]);
    leader.run();
    assert_eq!(leader.pair(), (1, Some(4)));
    leader.bed.set_node(4, NodeState::Down);
    leader.facts.is_standby_silent = true;
    leader.run();
    assert_eq!(leader.pair(), (1, Some(4)), "the node may be rebooting");
    leader.bed.advance(Duration::from_secs(30));
    leader.run();
    assert_eq!((leader.pair(), leader.set().former), ((1, Some(2)), [node_id(4)].into()));
}

#[test]
fn nothing_gives_up_the_standby_while_the_owner_is_away() {
    let mut leader = Leader::protected();
    leader.bed.set_node(1, NodeState::Down);
    leader.bed.update_node(2, |spec| spec.availability = Availability::Drain);
    leader.bed.update(service_id(1), |spec| spec.settings.standbys.clear());
    leader.lease_step(Step::Enter(Phase::Revoked { is_forced: false }));
    assert_eq!((leader.pair(), leader.set().state()), ((1, Some(2)), "current"));
    assert!(leader.problems().contains("its standby cannot take over, because the availability of node-2 is drain"));
}

#[test]
fn a_takeover_moves_all_volumes_of_the_task_and_keeps_their_generations() {
    let mut leader = Leader::protected();
    let logs = Mount { target: "/logs".to_owned(), ..with_volume("", "logs").task.container.mounts[0].clone() };
    leader.bed.update(service_id(1), |spec| spec.task.container.mounts.push(logs));
    leader.run();
    assert_eq!((leader.set().volumes.len(), leader.set().state()), (2, "behind"), "the earlier snapshots lack the new volume");
    leader.lease_step(Step::Mark(Freshness::Current));
    leader.bed.set_node(1, NodeState::Down);
    leader.lease_step(Step::Enter(Phase::Revoked { is_forced: false }));
    assert_eq!(leader.node_of_db(), [1]);
    leader.lease_step(Step::Promote);
    assert_eq!((leader.pair(), leader.node_of_db()), ((2, Some(3)), vec![2]));
    let required = required_by(&leader.bed.view(), &leader.bed.wanted(service_id(1))[0]);
    assert_eq!(Vec::from_iter(required.values().map(|it| it.map(Generation::bits))), [Some(1), Some(2)]);
}

#[test]
fn the_other_volumes_of_a_job_are_replicated_unless_it_is_a_one_off_container() {
    for (labels, count) in [([].into(), 2), ([(ONE_OFF_LABEL.to_owned(), "db".to_owned())].into(), 1)] {
        let mut leader = Leader::protected();
        let mode = ServiceMode::ReplicatedJob { max_concurrent: 1, total: 1 };
        let mut job = ServiceSpec { labels, mode, ..with_volume("dump", "data") };
        job.task.container.mounts.push(Mount { target: "/out".to_owned(), ..with_volume("", "logs").task.container.mounts[0].clone() });
        leader.bed.create(2, job);
        leader.run();
        assert_eq!((leader.set().volumes.len(), leader.set().state()), (1, "current"), "the volume is protected while the job runs");
        leader.bed.end(leader.bed.wanted(service_id(2))[0].id, TaskState::Complete);
        leader.run();
        assert_eq!(leader.set().volumes.len(), count);
    }
}

#[test]
fn the_advice_goes_beyond_a_takeover_if_the_standby_may_have_no_copy() {
    let mut leader = Leader::new();
    leader.run();
    let set = StandbySet { copied: None, ..leader.set() };
    let (view, record) = (leader.bed.view(), leader.record());
    leader.bed.apply(Case { view: &view, now: leader.bed.now, named: &record, set: &leader.set(), facts: &leader.facts }.update(set));
    leader.bed.set_node(1, NodeState::Down);
    assert!(leader.problems().contains("cluster volume takeover data; if it has no copy: "), "{}", leader.problems());
}

#[test]
fn a_handover_stops_the_tasks_only_when_the_owner_has_caught_up() {
    let mut leader = Leader::protected();
    leader.errors.insert(node_id(1), "still sending".to_owned());
    for (availability, is_leaving) in [(Availability::Drain, true), (Availability::Active, false), (Availability::Drain, true)] {
        leader.bed.update_node(1, |spec| spec.availability = availability);
        leader.run();
        assert_eq!((leader.set().is_leaving, leader.node_of_db()), (is_leaving, vec![1]));
    }
    leader.errors.clear();
    leader.run();
    assert_eq!((leader.set().is_leaving, leader.set().state(), leader.node_of_db()), (false, "handing-over", vec![]));
}

#[test]
fn a_user_can_have_the_standby_replace_data_that_is_missing_on_a_working_owner() {
    let mut leader = Leader::protected();
    leader.facts.has_copy = Some(true);
    let is_allowed =
        |leader: &Leader| force_takeover(&leader.bed.view(), leader.bed.now, &leader.record(), &leader.facts(&leader.record())).is_ok();
    assert!(!is_allowed(&leader));
    leader.bed.apply(vec![step(NamedId::from_bits(3_000_001), VolumeStep::Missing)]);
    assert!(is_allowed(&leader) && leader.problems().contains("cluster volume takeover data"), "{}", leader.problems());
}

#[test]
fn a_standby_without_a_copy_is_not_called_current() {
    let mut leader = Leader::protected();
    leader.facts.has_copy = Some(false);
    leader.run();
    assert_eq!(state(&leader.bed.view(), &leader.set()), "blocked");
    assert!(leader.problems().contains("node-2 has no complete copy"), "{}", leader.problems());
}

#[test]
fn a_handover_that_hangs_is_canceled_and_the_task_returns_to_the_drained_node() {
    let mut leader = Leader::protected();
    leader.bed.update_node(1, |spec| spec.availability = Availability::Drain);
    leader.run();
    assert_eq!((leader.set().state(), leader.node_of_db()), ("handing-over", vec![]));
    leader.bed.advance(Duration::from_secs(200));
    leader.run();
    assert_eq!((leader.set().state(), leader.node_of_db()), ("current", vec![1]));
    assert!(leader.problems().contains("to try again now: cluster volume move --to node-2 data"), "{}", leader.problems());
    leader.bed.advance(RETRY_DELAY);
    leader.run();
    leader.lease_step(Step::Promote);
    assert_eq!((leader.node_of_db(), leader.set().succession.unwrap().is_handover), (vec![2], true));
}

#[test]
fn the_copies_are_deleted_only_if_the_owner_is_known_to_have_the_data() {
    let mut leader = Leader::protected();
    leader.bed.update(service_id(1), |spec| spec.settings.standbys.clear());
    leader.run();
    assert_eq!((leader.endings(), leader.node_of_db()), (vec![false], vec![1]));

    let mut leader = Leader::protected();
    leader.bed.remove(ObjectKey::Node(node_id(1)));
    leader.run();
    assert_eq!(leader.endings(), [] as [bool; 0], "the standby can still take over");
    leader.facts.has_copy = Some(false);
    leader.run();
    assert_eq!(leader.endings(), [true]);

    // After a recovery, a node obeys a later record.
    let mut leader = Leader::protected();
    let mut facts = leader.facts(&leader.record());
    facts.reports.get_mut(&node_id(2)).unwrap().pair.epoch += 1;
    leader.bed.apply(next(&leader.bed.view(), leader.bed.now, &leader.record(), &facts));
    leader.run();
    assert_eq!((leader.endings(), leader.node_of_db()), (vec![true], vec![1]));
}

#[test]
fn a_stopping_standby_does_not_suspend_the_takeover_from_an_absent_owner() {
    let mut leader = Leader::protected();
    let suspends = |it: &Leader| suspend(&it.bed.view(), it.bed.now, &it.record(), &it.facts(&it.record())).is_some();
    assert!(suspends(&leader));
    leader.bed.set_node(1, NodeState::Down);
    assert!(!suspends(&leader));
}

#[test]
fn a_changed_file_that_is_only_on_the_owner_blocks_the_takeover() {
    let mut leader = Leader::protected();
    let labels = [(compose::upload::COPY_LABEL.to_owned(), compose::upload::COPY_UNCHANGED.to_owned())].into();
    let kind = MountKind::Volume(VolumeMount { name: "app.copy".to_owned(), labels, ..VolumeMount::default() });
    let mount = Mount { kind, target: "/app.ini".to_owned(), read_only: false, sharing: Default::default() };
    leader.bed.update(service_id(1), |spec| spec.task.container.mounts.push(mount));
    leader.run();
    assert_eq!(state(&leader.bed.view(), &leader.set()), "current");
    let copy = Arc::clone(leader.bed.view().volumes_named("app.copy").next().unwrap());
    let object = Object::Named(Arc::new(crate::queries::file_copies::with_data(&copy)));
    leader.bed.apply(vec![Change::Update { object, expect: copy.meta.version }]);
    assert_eq!(state(&leader.bed.view(), &leader.set()), "blocked");
    assert!(leader.problems().contains("db also needs the changed file in volume app.copy, which is only on node-1"));
    leader.bed.set_node(1, NodeState::Down);
    leader.lease_step(Step::Enter(Phase::Revoked { is_forced: false }));
    assert_eq!(leader.set().pair.phase, Phase::Serving);
}

#[test]
fn no_copy_of_a_removed_volume_is_kept_although_its_replication_was_failing() {
    let mut leader = Leader::new();
    leader.errors.insert(node_id(2), "the disk is full".to_owned());
    leader.run();
    assert!(leader.set().error.is_some());
    leader.bed.remove(ObjectKey::Service(service_id(1)));
    leader.bed.settle();
    leader.bed.remove(ObjectKey::Named(NamedId::from_bits(3_000_001)));
    leader.errors.clear();
    leader.run();
    assert_eq!(leader.endings(), [false]);
}

#[test]
fn a_rename_waits_until_a_returning_owner_has_given_up_its_set() {
    let mut leader = Leader::protected();
    let waits = |it: &Leader| [1, 2].map(|node| crate::queries::standbys::awaits_release(&it.bed.view(), "data", node_id(node)));
    assert_eq!(waits(&leader), [false; 2]);
    leader.bed.set_node(1, NodeState::Down);
    let data = NamedId::from_bits(3_000_001);
    leader.bed.apply([None, Some(Generation::from_bits(9))].map(|it| step(data, VolumeStep::Identify(it))).into());
    leader.run();
    assert_eq!(waits(&leader), [true, false]);
    leader.bed.set_node(1, NodeState::Ready);
    leader.run();
    assert_eq!(waits(&leader), [false; 2]);
}

#[test]
fn a_change_is_in_progress_while_a_takeover_is_due() {
    let outcome = |leader: &Leader| {
        let view = leader.bed.view();
        let service = view.service(service_id(1)).unwrap();
        crate::planning::rollout_report::of(&view, service, &RolloutScope::latest(service, leader.bed.now)).0.outcome
    };
    let mut leader = Leader::protected();
    leader.bed.set_node(1, NodeState::Down);
    leader.bed.update(service_id(1), |spec| spec.task.force_update += 1);
    for _ in 0..4 {
        leader.bed.pass();
    }
    assert_eq!(outcome(&leader), RolloutOutcome::InProgress);
    leader.bed.set_node(2, NodeState::Down);
    assert_eq!(outcome(&leader), RolloutOutcome::Unschedulable);
}

#[test]
fn a_takeover_repeats_a_job_but_not_a_one_off_command() {
    for (labels, count) in [([].into(), 1), ([(ONE_OFF_LABEL.to_owned(), "db".to_owned())].into(), 0)] {
        let mut leader = Leader::protected();
        let mode = ServiceMode::ReplicatedJob { max_concurrent: 1, total: 1 };
        leader.bed.create(2, ServiceSpec { labels, mode, ..with_volume("migrate", "data") });
        leader.run();
        leader.bed.set_node(1, NodeState::Down);
        leader.lease_step(Step::Enter(Phase::Revoked { is_forced: false }));
        leader.lease_step(Step::Promote);
        leader.bed.advance(Duration::from_secs(600));
        leader.run();
        assert_eq!(leader.bed.wanted(service_id(2)).len(), count);
    }
}

#[test]
fn a_drain_does_not_hand_over_to_a_full_disk() {
    let mut leader = Leader::protected();
    leader.full = Some(node_id(2));
    leader.bed.update_node(1, |spec| spec.availability = Availability::Drain);
    leader.run();
    assert_eq!((state(&leader.bed.view(), &leader.set()), leader.node_of_db()), ("blocked", vec![1]));
    assert!(leader.problems().contains("could not start on its standby's node: the disk of node-2 is full"), "{}", leader.problems());
    leader.full = None;
    leader.run();
    assert_eq!(leader.set().state(), "handing-over");
}

#[test]
fn the_replacement_does_not_wait_until_the_former_owner_counts_as_down() {
    let mut leader = Leader::protected();
    leader.bed.set_node(1, NodeState::Disconnected);
    for step in [Some(Step::Enter(Phase::Revoked { is_forced: false })), Some(Step::Promote), None, None] {
        leader.facts.step = step;
        leader.decide();
        leader.bed.pass();
        leader.bed.pass();
    }
    let wanted = leader.bed.wanted(service_id(1));
    assert_eq!(Vec::from_iter(wanted.iter().map(|task| (task.node, task.desired))), [(Some(node_id(2)), DesiredState::Running)]);
}

#[test]
fn a_handover_is_canceled_if_the_disk_of_the_standby_has_just_filled_up() {
    let mut leader = Leader::protected();
    leader.bed.update_node(1, |spec| spec.availability = Availability::Drain);
    leader.run();
    leader.full = Some(node_id(2));
    leader.lease_step(Step::Promote);
    assert_eq!((leader.pair(), leader.node_of_db()), ((1, Some(2)), vec![1]));
}

#[test]
fn the_copy_of_a_former_standby_is_offered_before_a_backup() {
    let mut leader = Leader::protected();
    leader.bed.update(service_id(1), |spec| spec.settings.standbys.clear());
    leader.decide();
    leader.bed.set_node(1, NodeState::Down);
    assert!(leader.problems().contains("node-2 may have a copy that is newer than the backups"), "{}", leader.problems());
}

#[test]
fn a_change_does_not_wait_for_a_conversion_on_a_node_that_is_down() {
    let mut leader = Leader::new();
    leader.bed.settle();
    while leader.decide() && leader.set().stage != Stage::Switching(Direction::IntoPool) {}
    let waits = |it: &Leader| awaits_change_over(&it.bed.view(), it.bed.view().service(service_id(1)).unwrap());
    assert!(waits(&leader));
    leader.bed.set_node(1, NodeState::Down);
    assert!(!waits(&leader));
    leader.bed.settle();
    let tasks = leader.bed.wanted(service_id(1));
    assert_eq!(Vec::from_iter(tasks.iter().map(|task| task.status.error.as_deref())), [Some("volume data is on node-1, which is down")]);
}

#[test]
fn a_removed_owner_that_still_has_a_lease_is_revoked_only_for_a_current_copy() {
    for (freshness, has_copy, state) in
        [(Freshness::Current, Some(true), "taking-over"), (Freshness::Current, None, "current"), (Freshness::Behind, Some(true), "behind")]
    {
        let mut leader = Leader::protected();
        leader.lease_step(Step::Mark(freshness));
        leader.facts.has_copy = has_copy;
        leader.bed.remove(ObjectKey::Node(node_id(1)));
        leader.run();
        assert_eq!(leader.set().state(), state);
    }
}

#[test]
fn a_standby_on_a_full_disk_takes_over_when_it_has_space() {
    let mut leader = Leader::protected();
    leader.full = Some(node_id(2));
    leader.bed.set_node(1, NodeState::Down);
    leader.lease_step(Step::Enter(Phase::Revoked { is_forced: false }));
    assert_eq!(state(&leader.bed.view(), &leader.set()), "blocked");
    assert!(leader.problems().contains("does not take over by itself, because the disk of node-2 is full"), "{}", leader.problems());
    leader.full = None;
    leader.lease_step(Step::Enter(Phase::Revoked { is_forced: false }));
    leader.lease_step(Step::Promote);
    assert_eq!(leader.node_of_db(), [2]);
}

#[test]
fn a_handover_that_does_not_begin_is_reported() {
    let mut leader = Leader::protected();
    leader.bed.update_node(1, |spec| spec.availability = Availability::Drain);
    assert!(leader.problems().contains("stop any standalone container that uses it on node-1"), "{}", leader.problems());
}
