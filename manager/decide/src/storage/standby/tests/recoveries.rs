//! Tests of records from before a recovery.

use super::*;

impl Leader {
    /// Makes the state a recovered one, which the nodes `away` have not joined.
    fn recover(&mut self, away: &[u128]) {
        self.bed.advance(Duration::from_secs(10));
        let cluster = Cluster { incarnation: self.bed.now.0, ..Cluster::clone(self.bed.view().cluster().unwrap()) };
        self.bed.apply(vec![Change::Update { expect: cluster.meta.version, object: Object::Cluster(Arc::new(cluster)) }]);
        let status = NodeStatus { state: NodeState::Ready, address: "10.0.0.1".to_owned(), ..NodeStatus::default() };
        self.bed.apply(self.bed.view().nodes().map(|node| Change::Node(node.id, NodeStep::Status(status.clone()))).collect());
        away.iter().for_each(|node| self.bed.set_node(*node, NodeState::Down));
    }

    fn is_waiting(&self) -> bool {
        is_unconfirmed(&self.bed.view(), &self.set())
    }
}

fn after(pair: Pair, steps: &[Step]) -> Pair {
    steps.iter().fold(pair, |pair, step| pair.after(pair.epoch, *step).unwrap())
}

#[test]
fn the_removal_of_a_volume_does_not_confirm_a_record() {
    let mut leader = Leader::protected();
    let logs = Mount { target: "/logs".to_owned(), ..with_volume("", "logs").task.container.mounts[0].clone() };
    leader.bed.update(service_id(1), |spec| spec.task.container.mounts.push(logs));
    leader.run();
    leader.bed.update(service_id(1), |spec| spec.task.container.mounts.truncate(1));
    leader.run();
    leader.recover(&[2]);
    leader.bed.remove(ObjectKey::Named(NamedId::from_bits(3_000_002)));
    leader.run();
    assert_eq!((leader.set().volumes.len(), leader.is_waiting()), (1, true));
    leader.bed.set_node(2, NodeState::Ready);
    leader.run();
    assert_eq!((leader.is_waiting(), leader.endings()), (false, vec![]));
}

#[test]
fn a_standby_that_may_have_been_replaced_takes_over_only_on_request() {
    let mut leader = Leader::protected();
    leader.recover(&[1]);
    leader.lease_step(Step::Enter(Phase::Revoked { is_forced: false }));
    assert_eq!(state(&leader.bed.view(), &leader.set()), "blocked");
    assert!(leader.problems().contains("accept the loss of its last writes: cluster volume takeover data"), "{}", leader.problems());
    let facts = Facts { has_copy: Some(true), ..leader.facts(&leader.record()) };
    leader.bed.apply(force_takeover(&leader.bed.view(), leader.bed.now, &leader.record(), &facts).unwrap().0);
    leader.lease_step(Step::Promote);
    assert_eq!(leader.node_of_db(), [2]);
}

#[test]
fn the_removal_of_the_owner_does_not_vouch_for_the_standby() {
    let mut leader = Leader::protected();
    leader.facts.has_copy = Some(true);
    leader.recover(&[1]);
    leader.bed.remove(ObjectKey::Node(node_id(1)));
    leader.run();
    assert_eq!((leader.is_waiting(), leader.set().state()), (false, "behind"));
    let problems = leader.problems();
    assert!(problems.contains("is on a node that was removed; its") && problems.contains("cluster volume takeover data"), "{problems}");
    leader.bed.apply(force_takeover(&leader.bed.view(), leader.bed.now, &leader.record(), &leader.facts(&leader.record())).unwrap().0);
    leader.lease_step(Step::Promote);
    assert_eq!(leader.node_of_db(), [2]);
}

#[test]
fn a_record_waits_for_the_standby_that_only_the_owner_knows() {
    let mut leader = Leader::protected();
    let replaced = after(leader.set().pair, &[Step::Assign(Some(node_id(3)))]);
    leader.later.insert(node_id(1), replaced);
    leader.recover(&[3]);
    leader.run();
    assert!(leader.is_waiting() && leader.problems().contains("node-3 may have taken it over"), "{}", leader.problems());
    leader.later.insert(node_id(3), after(replaced, &[Step::Enter(Phase::Revoked { is_forced: false }), Step::Promote]));
    leader.bed.set_node(3, NodeState::Ready);
    leader.decide();
    let view = leader.bed.view();
    let (_, set) = view.standby_sets().next().unwrap();
    assert_eq!((set.stage, set.pair.owner), (Stage::Ended { keeps_copies: true }, node_id(3)));
}

#[test]
fn a_record_waits_for_the_standby_of_a_later_owner_even_if_that_owner_fails() {
    let mut leader = Leader::protected();
    let takeover = [Step::Enter(Phase::Revoked { is_forced: false }), Step::Promote, Step::Assign(Some(node_id(3)))];
    leader.later.insert(node_id(2), after(leader.set().pair, &takeover));
    leader.recover(&[3]);
    leader.run();
    for down in [None, Some(1)] {
        down.into_iter().for_each(|node| leader.bed.set_node(node, NodeState::Down));
        let problems = leader.problems();
        assert!(problems.contains("node-3 may have taken it over") && !problems.contains("volume takeover"), "{problems}");
    }
    leader.bed.set_node(2, NodeState::Down);
    leader.bed.set_node(1, NodeState::Ready);
    leader.bed.remove(ObjectKey::Node(node_id(3)));
    leader.run();
    assert!(leader.is_waiting() && leader.problems().contains("node-2 may have taken it over"), "{}", leader.problems());
    leader.bed.remove(ObjectKey::Node(node_id(2)));
    leader.run();
    assert_eq!(leader.endings(), [true], "the data of the recorded owner is known to be outdated");
}

#[test]
fn an_outdated_directory_is_not_converted_before_its_node_has_set_it_aside() {
    let mut leader = Leader::protected();
    leader.later.insert(node_id(2), after(leader.set().pair, &[Step::Enter(Phase::Revoked { is_forced: false }), Step::Promote]));
    leader.errors.insert(node_id(1), "a container on the volume does not exit".to_owned());
    leader.recover(&[]);
    leader.run();
    assert_eq!(Vec::from_iter(leader.bed.view().standby_sets().map(|(_, set)| set.has_ended())), [true]);
}

#[test]
fn the_status_names_an_owner_that_has_not_joined() {
    let mut leader = Leader::protected();
    leader.recover(&[]);
    leader.bed.apply(vec![Change::Node(node_id(1), NodeStep::Status(NodeStatus { state: NodeState::Ready, ..NodeStatus::default() }))]);
    assert!(leader.problems().contains("node-1 has not joined since the recovery"), "{}", leader.problems());
}

#[test]
fn a_set_that_the_owner_has_given_up_since_the_recovered_state_ends() {
    let mut leader = Leader::protected();
    leader.emptied = Some(node_id(1));
    leader.run();
    assert_eq!(leader.endings(), [] as [bool; 0], "without a recovery, the standby takes over");
    leader.recover(&[]);
    leader.run();
    assert_eq!((leader.endings(), leader.set().state()), (vec![true], "behind"));
}

#[test]
fn without_the_owner_nothing_takes_over_until_all_other_nodes_have_joined() {
    let mut leader = Leader::protected();
    leader.recover(&[1]);
    let unjoined = NodeStatus { state: NodeState::Down, ..NodeStatus::default() };
    leader.bed.apply(vec![Change::Node(node_id(4), NodeStep::Status(unjoined))]);
    leader.facts.has_copy = Some(true);
    let refusal = force_takeover(&leader.bed.view(), leader.bed.now, &leader.record(), &leader.facts(&leader.record())).unwrap_err();
    assert!(
        refusal.1.ends_with(&format!("node rm --force {}", node_id(4))) && leader.problems().contains(&refusal.1),
        "{}",
        leader.problems()
    );
    leader.bed.remove(ObjectKey::Node(node_id(1)));
    leader.run();
    assert!(leader.is_waiting() && leader.problems().contains(&refusal.1), "{}", leader.problems());
    leader.bed.set_node(4, NodeState::Ready);
    leader.run();
    assert!(!leader.is_waiting());
}

#[test]
fn a_standby_that_returns_with_an_older_disk_takes_over_only_on_request() {
    let mut leader = Leader::protected();
    (leader.facts.has_copy, leader.facts.has_older_copy) = (Some(true), true);
    leader.bed.set_node(1, NodeState::Down);
    leader.lease_step(Step::Enter(Phase::Revoked { is_forced: false }));
    let problems = leader.problems();
    assert!(problems.contains("node-2 has returned with an older copy") && problems.contains("volume takeover data"), "{problems}");
    assert_eq!(leader.set().pair.phase, Phase::Serving);
}

#[test]
fn a_standby_that_was_replaced_while_it_was_down_learns_what_the_owner_has() {
    let mut leader = Leader::protected();
    let pairing = leader.set().pair.pairing;
    leader.bed.set_node(2, NodeState::Down);
    leader.bed.advance(Duration::from_secs(31));
    leader.facts.is_standby_silent = true;
    leader.run();
    assert_eq!([39, 41, 42].map(|number| leader.set().lacks(node_id(2), (pairing, number))), [false, false, true]);
    leader.bed.update_node(3, |spec| spec.availability = Availability::Drain);
    leader.run();
    assert_eq!((leader.pair(), leader.set().lacks(node_id(3), (u64::MAX, 0))), ((1, Some(4)), false));
}
