//! Tests of what the state makes of the nodes' inventories, on a cluster with one database.

use std::sync::Arc;

use cluster_types::volume::{Deletion, VolumeDirectory, VolumeInventory};
use cluster_types::*;

use super::inventory::reconcile;
use super::*;
use crate::nodes::assignment::for_node;
use crate::queries::volumes::{node_of, step};
use crate::storage::backup::swap::plan_swap;
use crate::storage::backup::{commit_restore, next_renames, problems};
use crate::testbed::{Testbed, node_id, with_volume};

/// Returns a cluster in which the service `db` runs on the volume `data`, whose generation is 1.
fn cluster(edit: impl FnOnce(&mut ServiceSpec)) -> (Testbed, ServiceId, NodeId, NodeId) {
    let (mut bed, mut spec) = (Testbed::new(3), with_volume("db", "data"));
    edit(&mut spec);
    let describe = |node: &Arc<Node>| NodeStep::Describe(NodeDescription { registry: Some(1), ..node.description.clone() });
    bed.apply(bed.view().nodes().map(|node| Change::Node(node.id, describe(node))).collect());
    let db = bed.create(1, spec);
    bed.settle();
    let home = bed.wanted(db)[0].node.unwrap();
    report(&mut bed, home, &[("data", 1)]);
    (bed, db, home, node_id(home.bits() % 3 + 1))
}

fn inventory(directories: &[(&str, u128)]) -> VolumeInventory {
    let entry = |(name, bits): &(&str, u128)| {
        ((*name).to_owned(), VolumeDirectory { generation: Some(Generation::from_bits(*bits)), ..VolumeDirectory::default() })
    };
    VolumeInventory { directories: directories.iter().map(entry).collect(), spare_bytes: 0 }
}

/// Applies what a node's inventory requires, and checks that nothing is left to do.
fn report(bed: &mut Testbed, node: NodeId, directories: &[(&str, u128)]) {
    let plan = |bed: &Testbed| reconcile(&bed.view(), bed.now, bed.view().index().0.into(), node, &inventory(directories));
    plan(bed).into_iter().for_each(|changes| bed.apply(changes));
    assert_eq!(plan(bed), Vec::<Vec<Change>>::new());
    bed.settle();
}

fn finish_renames(bed: &mut Testbed) {
    while let Some((named, _, pending)) = next_renames(&bed.view()).pop() {
        bed.apply(vec![step(named.id, VolumeStep::Renamed(pending.clone()))]);
    }
    bed.settle();
}

fn named(bed: &Testbed, name: &str) -> Arc<Named> {
    Arc::clone(bed.view().volumes_named(name).next().unwrap())
}

fn names(bed: &Testbed) -> Vec<String> {
    bed.view().named_of(NamedKind::Volume, "").map(|named| named.name.clone()).collect()
}

/// Returns the advice for each problem, except that the cluster has no backups.
fn advice(bed: &Testbed) -> Vec<String> {
    problems(&bed.view()).into_iter().map(|problem| problem.fix).filter(|fix| !fix.contains("backup-target")).collect()
}

fn crash(bed: &mut Testbed, db: ServiceId) {
    bed.end(bed.wanted(db)[0].id, TaskState::Failed);
    bed.settle();
}

/// Returns the generation that the running task of `db` requires.
fn required_generation(bed: &Testbed, db: ServiceId) -> Option<u128> {
    let task = bed.wanted(db).pop().unwrap();
    assert_eq!(task.status.state, TaskState::Running);
    for_node(&bed.view(), task.node.unwrap(), &[].into())[&task.id].generations.get("data").map(|generation| generation.unwrap().bits())
}

#[test]
fn a_task_waits_while_its_directory_is_missing_and_starts_when_it_is_back() {
    let (mut bed, db, home, _) = cluster(|_| {});
    assert_eq!((required_generation(&bed, db), advice(&bed).len()), (Some(1), 0));
    report(&mut bed, home, &[]);
    crash(&mut bed, db);
    assert!(bed.wanted(db)[0].unschedulable_reason().unwrap().starts_with("the data of volume data is missing on node-"));
    assert!(advice(&bed)[0].contains("is not mounted"));
    let alerts = bed.problems(bed.now);
    assert!(alerts.iter().any(|problem| problem.rule == alert::Rule::VolumeData));
    report(&mut bed, home, &[("data", 1)]);
    assert_eq!((required_generation(&bed, db), advice(&bed).len()), (Some(1), 0));
}

#[test]
fn a_service_that_allows_a_fresh_volume_starts_without_its_directory() {
    let (mut bed, db, home, _) = cluster(|spec| spec.task.on_node_lost = "fresh=1m".parse().unwrap());
    report(&mut bed, home, &[]);
    crash(&mut bed, db);
    assert_eq!((required_generation(&bed, db), advice(&bed).len()), (None, 0));
}

#[test]
fn a_volume_that_may_start_empty_is_missing_only_while_no_task_creates_it() {
    let (mut bed, db, home, _) = cluster(|spec| spec.task.on_node_lost = "fresh=1m".parse().unwrap());
    report(&mut bed, home, &[]);
    bed.update(db, |spec| spec.mode = ServiceMode::Replicated { replicas: 0 });
    bed.settle();
    report(&mut bed, home, &[]);
    assert!(advice(&bed)[0].contains("is not mounted"));
    bed.update(db, |spec| spec.mode = ServiceMode::Replicated { replicas: 1 });
    bed.settle();
    report(&mut bed, home, &[("data", 2)]);
    assert_eq!((required_generation(&bed, db), advice(&bed).len()), (None, 0));
}

#[test]
fn a_volume_follows_only_its_own_directory_to_a_host_that_has_joined_again() {
    for (generation, is_own) in [(1, true), (2, false)] {
        let (mut bed, db, home, other) = cluster(|_| {});
        bed.remove(ObjectKey::Node(home));
        bed.settle();
        report(&mut bed, other, &[("data", generation)]);
        assert_eq!((bed.wanted(db)[0].node, names(&bed).len()), if is_own { (Some(other), 1) } else { (None, 2) });
        assert_eq!(advice(&bed).iter().filter(|fix| fix.contains("restore --from data-replaced-")).count(), usize::from(!is_own));
    }
}

#[test]
fn other_data_under_the_name_of_a_volume_is_set_aside_and_can_be_swapped_in() {
    for (is_elsewhere, is_own_gone) in [(false, true), (true, true), (true, false)] {
        let (mut bed, db, home, other) = cluster(|_| {});
        let finder = if is_elsewhere { other } else { home };
        (is_own_gone && is_elsewhere).then(|| report(&mut bed, home, &[]));
        report(&mut bed, finder, &[("data", 2)]);
        finish_renames(&mut bed);
        let found = names(&bed).pop().unwrap();
        report(&mut bed, finder, &[(&found, 2)]);
        let [fix] = &advice(&bed)[..] else { panic!("{:?}", advice(&bed)) };
        assert!(fix.ends_with(&format!("cluster volume restore --from {found} data")) && fix.contains("volume rm") != is_own_gone, "{fix}");

        let (owner, volume) = (RequestId::from_bits(7), named(&bed, "data"));
        let plan = plan_swap(&bed.view(), bed.now, &volume, &named(&bed, &found), false).unwrap();
        bed.apply(vec![step(volume.id, VolumeStep::Leave(VolumeMove { id: owner, to: plan.node, is_restore: true }))]);
        bed.settle();
        bed.apply(commit_restore(&bed.view(), bed.now, owner, &plan.volumes).0);
        finish_renames(&mut bed);
        assert_eq!((bed.wanted(db)[0].node, required_generation(&bed, db)), (Some(finder), Some(2)));
        assert_eq!(names(&bed).len(), if is_own_gone { 1 } else { 2 }, "the replaced data is kept if there is any");
    }
}

#[test]
fn a_volume_of_a_service_cannot_be_given_away() {
    let (mut bed, ..) = cluster(|_| {});
    bed.create(2, with_volume("other", "more"));
    bed.settle();
    let refusal = |source| plan_swap(&bed.view(), bed.now, &named(&bed, "data"), &named(&bed, source), false).unwrap_err();
    assert!(refusal("more").contains("belongs to service other") && refusal("data").contains("from itself"));
}

#[test]
fn a_directory_with_a_free_name_is_listed_and_attracts_the_service_that_mounts_it() {
    let (mut bed, _, home, _) = cluster(|_| {});
    report(&mut bed, home, &[("data", 1), ("orders", 5)]);
    assert!(advice(&bed)[0].ends_with(&format!("cluster volume create --node node-{} orders", home.bits())));
    let shop = bed.create(2, with_volume("shop", "orders"));
    bed.settle();
    assert_eq!(bed.wanted(shop)[0].node, Some(home));
    report(&mut bed, home, &[("data", 1), ("orders", 5)]);
    assert_eq!((advice(&bed).len(), bed.view().node(home).unwrap().found_volumes.len()), (0, 0));
}

#[test]
fn the_directories_of_moves_and_of_standalone_containers_are_left_alone() {
    let (mut bed, _, home, other) = cluster(|_| {});
    let mut standalone = inventory(&[("data", 2), ("notes", 3)]);
    standalone.directories.values_mut().for_each(|directory| directory.is_standalone = true);
    assert!(reconcile(&bed.view(), bed.now, 1, other, &standalone).is_empty());
    let (id, volume) = (RequestId::from_bits(7), named(&bed, "data").id);
    for next in [VolumeStep::Leave(VolumeMove { id, to: other, is_restore: false }), VolumeStep::Arrive(id)] {
        bed.apply(vec![step(volume, next)]);
        report(&mut bed, other, &[("data", 2)]);
        report(&mut bed, home, &[("data", 1)]);
    }
    assert_eq!((names(&bed).len(), advice(&bed).len()), (1, 0));
}

#[test]
fn a_node_cannot_fill_the_state_with_found_directories() {
    let (mut bed, _, _, other) = cluster(|_| {});
    let many: Vec<String> = (0..1_000).map(|number| format!("v{number}")).chain(["../x".to_owned()]).collect();
    report(&mut bed, other, &many.iter().map(|name| (name.as_str(), 2)).collect::<Vec<_>>());
    let found = bed.view().node(other).unwrap().found_volumes.clone();
    assert!(found.len() == 100 && !found.contains("../x"));
}

#[test]
fn the_volume_of_a_stopped_service_on_a_drained_node_is_a_problem() {
    let (mut bed, db, home, _) = cluster(|_| {});
    bed.update(db, |spec| spec.mode = ServiceMode::Replicated { replicas: 0 });
    bed.update_node(home.bits(), |spec| spec.availability = Availability::Drain);
    bed.settle();
    assert!(advice(&bed)[0].ends_with("cluster volume move --to NODE data"));
}

#[test]
fn a_restore_whose_new_directory_is_lost_before_its_rename_leaves_a_missing_volume() {
    for (directories, is_lost) in [(&[][..], true), (&[("scratch", 2)], false), (&[("data", 2)], false)] {
        let (mut bed, _, home, _) = cluster(|_| {});
        let (owner, volume) = (RequestId::from_bits(7), named(&bed, "data").id);
        bed.apply(vec![step(volume, VolumeStep::Leave(VolumeMove { id: owner, to: home, is_restore: true }))]);
        bed.settle();
        let commit = [VolumeStep::Restored(owner, "scratch".to_owned()), VolumeStep::Identify(Some(Generation::from_bits(2)))];
        bed.apply(commit.map(|next| step(volume, next)).into());
        report(&mut bed, home, directories);
        let state = named(&bed, "data").content.volume().map(|volume| (volume.is_missing, volume.pending.is_none()));
        assert_eq!(state, Some((is_lost, is_lost)), "{directories:?}");
        assert_eq!(advice(&bed).iter().any(|fix| fix.contains("is not mounted")), is_lost);
    }
}

#[test]
fn the_advice_for_data_on_a_drained_node_ends_the_drain_first() {
    let (mut bed, _, home, other) = cluster(|_| {});
    report(&mut bed, home, &[]);
    report(&mut bed, other, &[("data", 2)]);
    finish_renames(&mut bed);
    bed.update_node(other.bits(), |spec| spec.availability = Availability::Drain);
    let activate = format!("cluster node update --availability active node-{}; then run: cluster volume restore --from", other.bits());
    assert!(advice(&bed)[0].contains(&activate), "{:?}", advice(&bed));
}

#[test]
fn a_task_waits_for_the_generation_of_a_new_volume_only_if_one_will_be_recorded() {
    let (mut bed, _, home, _) = cluster(|_| {});
    let new = bed.create(2, with_volume("other", "new"));
    let unlisted = bed.create(3, with_volume("third", &"a".repeat(64)));
    bed.settle();
    let required = |bed: &Testbed, service| Vec::from_iter(generations::required_by(&bed.view(), &bed.wanted(service)[0]));
    assert_eq!((required(&bed, new), required(&bed, unlisted)), (vec![("new".to_owned(), None)], vec![]));
    let description = NodeDescription { registry: None, ..bed.view().node(home).unwrap().description.clone() };
    bed.apply(vec![Change::Node(bed.wanted(new)[0].node.unwrap(), NodeStep::Describe(description))]);
    assert_eq!(required(&bed, new), []);
}

#[test]
fn a_move_deletes_only_the_directory_that_it_has_copied() {
    let id = RequestId::from_bits(7);
    for (end, expected) in [(VolumeStep::Arrive(id), Deletion::Only(Generation::from_bits(1))), (VolumeStep::Stay(id), Deletion::Transfers)]
    {
        let (mut bed, _, _, to) = cluster(|_| {});
        for next in [VolumeStep::Leave(VolumeMove { id, to, is_restore: false }), end] {
            bed.apply(vec![step(named(&bed, "data").id, next)]);
            bed.settle();
        }
        let volume = named(&bed, "data");
        let holder = *volume.content.volume().unwrap().remains.first().unwrap();
        assert_eq!(generations::deletion(&bed.view(), &volume, holder), expected);
    }
}

#[test]
fn volumes_of_one_task_on_different_nodes_are_a_problem() {
    let (mut bed, db, home, other) = cluster(|_| {});
    let content = NamedContent::Volume(Volume { node: Some(other), ..Volume::default() });
    let logs =
        Named { meta: Meta::default(), id: NamedId::from_bits(9), name: "logs".into(), content, ..Named::clone(&named(&bed, "data")) };
    bed.apply(vec![Change::Create(Object::Named(Arc::new(logs)))]);
    let mount = Mount { target: "/logs".to_owned(), ..with_volume("db", "logs").task.container.mounts.remove(0) };
    bed.update(db, |spec| spec.task.container.mounts.push(mount));
    bed.settle();
    assert_eq!(advice(&bed), ["remove the one that has no data yet: cluster volume rm --force logs"]);
    report(&mut bed, other, &[("logs", 2)]);
    assert_eq!(advice(&bed), [format!("bring them together: cluster volume move --to node-{} logs", home.bits())]);
}

#[test]
fn all_nodes_are_searched_while_a_volume_is_on_a_removed_node() {
    let (mut bed, _, home, other) = cluster(|_| {});
    assert_eq!(surveys::nodes_with_data(&bed.view()), [home].into());
    bed.remove(ObjectKey::Node(home));
    assert!(surveys::nodes_with_data(&bed.view()).contains(&other));
}

#[test]
fn a_swap_names_the_service_that_runs_on_a_hidden_directory() {
    let (mut bed, _, home, _) = cluster(|_| {});
    report(&mut bed, home, &[("data", 2)]);
    let found = named(&bed, &names(&bed).pop().unwrap());
    assert!(plan_swap(&bed.view(), bed.now, &named(&bed, "data"), &found, false).unwrap_err().ends_with("cluster service scale db=0"));
    assert!(advice(&bed)[0].contains("cluster service scale db=0; then run: cluster volume restore --from"), "{:?}", advice(&bed));
}

#[test]
fn found_data_that_is_lost_at_once_is_not_offered() {
    let (mut bed, _, home, other) = cluster(|_| {});
    report(&mut bed, home, &[]);
    report(&mut bed, other, &[("data", 2)]);
    finish_renames(&mut bed);
    report(&mut bed, other, &[]);
    let advice = advice(&bed);
    assert!(advice.len() == 2 && advice.iter().all(|fix| !fix.contains("--from")), "{advice:?}");
}

#[test]
fn found_data_is_a_problem_until_a_new_volume_with_its_name_has_a_node() {
    let (mut bed, _, _, other) = cluster(|_| {});
    report(&mut bed, other, &[("orders", 5)]);
    let (id, content) = (NamedId::from_bits(9), NamedContent::Volume(Volume::default()));
    let orders = Named { meta: Meta::default(), id, name: "orders".into(), content, ..Named::clone(&named(&bed, "data")) };
    bed.apply(vec![Change::Create(Object::Named(Arc::new(orders)))]);
    assert!(advice(&bed)[0].ends_with(&format!("cluster volume create --node node-{} orders", other.bits())));
    bed.apply(vec![Change::Named(id, NamedStep::Place(other))]);
    assert_eq!(advice(&bed).len(), 0);
}

#[test]
fn a_reader_that_may_start_empty_does_not_give_up_the_data_of_a_stopped_writer() {
    for is_node_lost in [false, true] {
        let (mut bed, db, home, _) = cluster(|_| {});
        let mut spec = with_volume("reader", "data");
        (spec.task.on_node_lost, spec.task.container.mounts[0].read_only) = ("fresh=1s".parse().unwrap(), true);
        let reader = bed.create(2, spec);
        bed.update(db, |spec| spec.mode = ServiceMode::Replicated { replicas: 0 });
        bed.settle();
        assert_eq!(required_generation(&bed, reader), Some(1));
        if is_node_lost {
            bed.set_node(home.bits(), NodeState::Down);
        } else {
            report(&mut bed, home, &[]);
            crash(&mut bed, reader);
        }
        bed.settle();
        bed.advance(std::time::Duration::from_secs(60));
        bed.settle();
        assert_eq!((node_of(&named(&bed, "data")), bed.wanted(reader)[0].node, advice(&bed).len()), (Some(home), None, 1));
    }
}

#[test]
fn a_service_stays_on_one_of_the_copies_that_a_global_service_has_left() {
    let (mut bed, global, ..) = cluster(|spec| spec.mode = ServiceMode::Global);
    assert_eq!((names(&bed).len(), advice(&bed).len()), (3, 0));
    bed.remove(ObjectKey::Service(global));
    bed.settle();
    let db = bed.create(2, with_volume("db", "data"));
    bed.settle();
    let first = bed.wanted(db)[0].node.unwrap();
    assert!(matches!(&advice(&bed)[..], [only] if only.contains("data@HOST")));
    bed.update_node(first.bits(), |spec| spec.availability = Availability::Pause);
    crash(&mut bed, db);
    assert_eq!(bed.wanted(db)[0].node, None);
    bed.update_node(first.bits(), |spec| spec.availability = Availability::Active);
    bed.settle();
    assert_eq!(bed.wanted(db)[0].node, Some(first));
}

#[test]
fn a_reader_follows_a_writer_that_has_started_empty() {
    let (mut bed, db, home, _) = cluster(|spec| spec.task.on_node_lost = "fresh=1m".parse().unwrap());
    let mut spec = with_volume("reader", "data");
    spec.task.container.mounts[0].read_only = true;
    let reader = bed.create(2, spec);
    bed.settle();
    crash(&mut bed, db);
    report(&mut bed, home, &[("data", 2)]);
    assert_eq!((names(&bed).len(), required_generation(&bed, reader), advice(&bed).len()), (1, Some(2), 0));
}

#[test]
fn a_rollback_keeps_a_volume_from_a_prune_and_warns_after_its_removal() {
    for (text, name) in [("data", "data"), ("data-{{.Task.Slot}}", "data-1")] {
        let mut bed = Testbed::new(1);
        let (first, db) = (with_volume("db", text), bed.create(1, with_volume("db", text)));
        let mount = |bed: &mut Testbed, name: &str| {
            bed.update(db, |spec| spec.task.container.mounts = with_volume("db", name).task.container.mounts);
            bed.settle();
        };
        let observe = |bed: &Testbed| {
            let view = bed.view();
            (
                rollbacks::former_services(&view, name).len(),
                rollbacks::removal_warnings(&view, Some(view.service(db).unwrap()), &first).len(),
            )
        };
        bed.settle();
        assert_eq!(observe(&bed), (0, 0));
        for (other, expected) in [("b", (1, 0)), ("c", (1, 0)), ("d", (0, 0))] {
            mount(&mut bed, other);
            assert_eq!(observe(&bed), expected);
        }
        bed.remove(ObjectKey::Named(named(&bed, name).id));
        assert_eq!(observe(&bed), (0, 1));
    }
}
