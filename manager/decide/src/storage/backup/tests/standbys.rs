//! Tests of restores while a standby has a copy.

use super::*;

#[test]
fn a_copy_on_a_former_standby_prevents_an_automatic_restore_while_its_node_is_up() {
    let (mut bed, _) = cluster(|spec| spec.task.on_node_lost = "restore=1h".parse().unwrap());
    let describe = |node: &Arc<Node>| NodeStep::Describe(NodeDescription { format: FormatVersion::CURRENT, ..node.description.clone() });
    bed.apply(bed.view().nodes().map(|node| Change::Node(node.id, describe(node))).collect());
    store(&mut bed, "a");
    let (owner, id, record) = (home(&bed), volume(&bed).id, NamedId::from_bits(9));
    let holder = bed.view().nodes().map(|node| node.id).find(|node| *node != owner).unwrap();
    let volumes = [("data".to_owned(), standby::Member { id, generation: Generation::from_bits(1) })].into();
    let set = standby::StandbySet { former: [holder].into(), ..standby::StandbySet::new(volumes, standby::Pair::new(owner), bed.now) };
    bed.apply(vec![create(record, record.to_string(), NamedContent::Standby(Box::new(set)))]);
    bed.set_node(owner.bits(), NodeState::Down);
    assert_eq!(due_in(&bed, &Job::Restore(id)), None);

    let known = Arc::clone(bed.view().named(TARGET).unwrap());
    let target = BackupTarget { recovery: Some(Recovery::RestoringVolumes), ..known.content.backup_target().unwrap().clone() };
    let object = Object::Named(Arc::new(Named { content: NamedContent::BackupTarget(Box::new(target)), ..Named::clone(&known) }));
    bed.apply(vec![Change::Update { object, expect: known.meta.version }]);
    for (address, awaited) in [("", Some("volume data")), ("10.0.0.1", None)] {
        let status = NodeStatus { state: NodeState::Ready, address: address.to_owned(), ..NodeStatus::default() };
        bed.apply(vec![Change::Node(holder, NodeStep::Status(status))]);
        assert_eq!(unfinished_recovery(&bed.view()).as_deref(), awaited, "a recovery does not wait for a restore that never begins");
    }
    bed.set_node(holder.bits(), NodeState::Down);
    assert!(due_in(&bed, &Job::Restore(id)).is_some());
}
