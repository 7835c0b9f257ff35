//! Tests of the warnings about data that a volume has lost, and of the backups that are kept for it.

use super::*;

fn identify(bed: &mut Testbed, generation: u128) {
    bed.apply(vec![crate::queries::volumes::step(volume(bed).id, VolumeStep::Identify(Some(Generation::from_bits(generation))))]);
}

/// Gives the volume a directory on another node, by a move or by a restore.
fn relocate(bed: &mut Testbed, generation: u128, is_restore: bool) {
    let (id, request) = (volume(bed).id, RequestId::from_bits(generation));
    let from = home(bed);
    let to = bed.view().nodes().find(|node| node.id != from && node.status.state == NodeState::Ready).unwrap().id;
    bed.apply(vec![crate::queries::volumes::step(id, VolumeStep::Leave(VolumeMove { id: request, to, is_restore }))]);
    bed.settle();
    let end = if is_restore { VolumeStep::Restored(request, "scratch".to_owned()) } else { VolumeStep::Arrive(request) };
    bed.apply([end, VolumeStep::Clear(from)].map(|it| crate::queries::volumes::step(id, it)).into());
    identify(bed, generation);
}

#[test]
fn a_shrunken_volume_is_reported_after_a_move_but_not_after_a_restore() {
    let (mut bed, _) = cluster(|_| {});
    let is_reported = |bed: &Testbed| problems(&bed.view()).iter().any(|problem| problem.what.contains("has shrunk"));
    identify(&mut bed, 1);
    assert_eq!([("a", 90_000), ("b", 100)].map(|(id, size)| store_size(&mut bed, id, size)), [None, Some("a".to_owned())]);
    relocate(&mut bed, 2, false);
    assert!(is_reported(&bed));
    relocate(&mut bed, 3, true);
    assert!(!is_reported(&bed));
}

/// Restores a backup to a node that is up, as the leader does, and gives the data a generation.
fn restore_backup(bed: &mut Testbed, id: &str, generation: u128) {
    let backup = select_backup(&bed.view(), &subject(), None, &BackupChoice::Id(id.to_owned())).unwrap().backup;
    let (owner, id) = (RequestId::from_bits(generation), volume(bed).id);
    let to = bed.view().nodes().find(|node| node.status.state == NodeState::Ready).unwrap().id;
    let content = NamedContent::Volume(Volume { node: Some(to), generation: Some(Generation::from_bits(generation)), ..Volume::default() });
    let scratch = Arc::new(Named { content, ..Named::clone(&scratch_volume(owner, 0, to)) });
    bed.apply(
        [Change::Create(Object::Named(Arc::clone(&scratch)))].into_iter().chain(begin_restore(&bed.view(), owner, to, &[id])).collect(),
    );
    bed.settle();
    bed.now = bed.now.plus(Duration::from_secs(1));
    let restored = RestoredVolume { name: "data".to_owned(), id: Some(id), scratch, backup: Some(backup.clone()) };
    bed.apply(commit_restore(&bed.view(), bed.now, owner, &[restored]).0);
    step(bed, RepositoryStep::Restored(backup));
    let next = |bed: &Testbed| {
        next_renames(&bed.view()).pop().map(|(named, _, it)| crate::queries::volumes::step(named.id, VolumeStep::Renamed(it.clone())))
    };
    while let Some(change) = next(bed) {
        bed.apply(vec![change]);
    }
}

/// Gives all nodes the newest format, and the cluster a predecessor.
fn upgrade(bed: &mut Testbed) {
    let cluster = Cluster { incarnation: 1, ..Cluster::clone(bed.view().cluster().unwrap()) };
    bed.apply(vec![Change::Update { expect: cluster.meta.version, object: Object::Cluster(Arc::new(cluster)) }]);
    let describe = |node: &Arc<Node>| NodeStep::Describe(NodeDescription { format: FormatVersion::CURRENT, ..node.description.clone() });
    bed.apply(bed.view().nodes().map(|node| Change::Node(node.id, describe(node))).collect());
}

fn is_offered(bed: &Testbed, id: &str) -> bool {
    problems(&bed.view()).iter().any(|problem| problem.fix.ends_with(&format!("restore --at {id} data")))
}

#[test]
fn the_last_backup_of_lost_data_is_kept_and_offered_until_it_is_restored() {
    let (mut bed, _) = cluster(|_| {});
    identify(&mut bed, 1);
    store_size(&mut bed, "older", 10);
    store_size(&mut bed, "precious", 10);
    bed.set_node(home(&bed).bits(), NodeState::Down);
    restore_backup(&mut bed, "older", 2);
    restore_backup(&mut bed, "older", 3);
    store_size(&mut bed, "second", 10);
    relocate(&mut bed, 4, false);
    store_size(&mut bed, "third", 10);
    bed.set_node(home(&bed).bits(), NodeState::Down);
    restore_backup(&mut bed, "third", 5);
    store_size(&mut bed, "fourth", 10);
    assert_eq!((is_offered(&bed, "precious"), expired(&bed)), (true, ["older", "second", "third"].map(str::to_owned).to_vec()));
    restore_backup(&mut bed, "precious", 6);
    assert_eq!((is_offered(&bed, "precious"), expired(&bed).contains(&"precious".to_owned())), (false, true));
}

#[test]
fn each_empty_start_keeps_the_backup_before_it() {
    let (mut bed, _) = cluster(|spec| spec.task.on_node_lost = "fresh=1m".parse().unwrap());
    for (generation, id) in [(1, "first"), (2, "second")] {
        identify(&mut bed, generation);
        store_size(&mut bed, id, 10);
        bed.set_node(home(&bed).bits(), NodeState::Down);
        bed.now = bed.now.plus(HOUR);
        bed.settle();
    }
    identify(&mut bed, 3);
    store_size(&mut bed, "third", 10);
    assert_eq!((is_offered(&bed, "first"), is_offered(&bed, "second"), expired(&bed)), (true, true, Vec::new()));
}

#[test]
fn a_shrink_that_a_recovery_finds_is_reported_even_after_the_small_backup_is_restored() {
    let (mut bed, _) = cluster(|_| {});
    identify(&mut bed, 1);
    store_size(&mut bed, "large", 90_000);
    let (large, before) = (newest(&bed).backup, fingerprint(&bed.view(), &Subject::State));
    bed.now = bed.now.plus(HOUR);
    let listed = vec![BackupRecord { id: "small".to_owned(), at: bed.now, size: 4, ..large.clone() }, large];
    let found = detect_missed_shrink(repository(&bed.view(), TARGET, &subject()).unwrap(), &volume(&bed), &listed).unwrap();
    step(&mut bed, RepositoryStep::Opened(vec![1].into(), listed));
    step(&mut bed, found);
    assert_ne!(fingerprint(&bed.view(), &Subject::State), before);
    restore_backup(&mut bed, "small", 2);
    assert!(is_offered(&bed, "large"));
    assert_eq!((store_size(&mut bed, "later", 4).as_deref(), expired(&bed)), (Some("large"), vec!["small".to_owned()]));
    restore_backup(&mut bed, "large", 3);
    assert_eq!((is_offered(&bed, "large"), store_size(&mut bed, "repaired", 90_000)), (false, None));
}

#[test]
fn an_empty_start_by_policy_is_reported_and_keeps_the_last_backup_until_it_is_accepted() {
    let (mut bed, _) = cluster(|spec| spec.task.on_node_lost = "fresh=1m".parse().unwrap());
    let identify = |bed: &mut Testbed, bits| {
        let generation = Some(Generation::from_bits(bits));
        identify(bed, bits);
        let backup = BackupRecord { id: format!("g{bits}"), at: bed.now, generation, ..BackupRecord::default() };
        step(bed, RepositoryStep::Stored(backup));
    };
    identify(&mut bed, 1);
    let lost = home(&bed);
    bed.set_node(lost.bits(), NodeState::Down);
    bed.now = bed.now.plus(HOUR);
    bed.settle();
    assert_ne!(home(&bed), lost);
    identify(&mut bed, 2);
    let [problem] = &problems(&bed.view())[..] else { panic!("{:?}", problems(&bed.view())) };
    assert!(problem.what.contains("its policy lets it start empty") && problem.fix.ends_with("restore --at g1 data"), "{problem:?}");
    assert_eq!(expired(&bed).len(), 0);
    bed.apply(crate::storage::backup::reverts::accept_revert(&volume(&bed)));
    assert_eq!((problems(&bed.view()), expired(&bed)), (Vec::new(), vec!["g1".to_owned()]));
}

#[test]
fn a_newer_backup_that_another_target_lists_after_the_restore_is_offered() {
    let (mut bed, _) = cluster(|spec| spec.task.on_node_lost = "fresh=1m".parse().unwrap());
    upgrade(&mut bed);
    store(&mut bed, "older");
    let restored = RepositoryStep::Restored(newest(&bed).backup);
    step(&mut bed, restored);
    bed.apply(vec![crate::queries::volumes::step(volume(&bed).id, VolumeStep::Identify(Some(Generation::from_bits(1))))]);
    bed.now = bed.now.plus(HOUR);
    let (bucket, newer) = (NamedId::from_bits(3), vec![BackupRecord { id: "newer".to_owned(), at: bed.now, ..BackupRecord::default() }]);
    let report =
        crate::storage::backup::reverts::notice_newer_backups(&bed.view(), &Repository::new(bucket, subject()), &[(0, newer[0].clone())])
            .remove(0);
    let record = NamedContent::BackupRepository(Box::new(Repository { backups: newer, ..Repository::new(bucket, subject()) }));
    let target = bed.view().named(TARGET).unwrap().content.clone();
    bed.apply(vec![
        create(bucket, "offsite".to_owned(), target),
        create(NamedId::from_bits(4), subject().record_name(bucket), record),
        report,
    ]);
    assert_eq!(problems(&bed.view())[0].what, "volume data was restored from an older backup than newer");
}

#[test]
fn the_last_backup_of_a_recovered_cluster_is_offered_to_the_one_that_takes_the_bucket_back() {
    let (mut bed, _) = cluster(|_| {});
    upgrade(&mut bed);
    identify(&mut bed, 1);
    let own = bed.view().cluster().unwrap().incarnation;
    let listed = [(own, "own", 1), (own + 1, "first", 2), (own + 1, "last", 2), (own, "newest", 1)].map(|(incarnation, id, generation)| {
        bed.now = bed.now.plus(HOUR);
        (
            incarnation,
            BackupRecord { id: id.to_owned(), at: bed.now, generation: Some(Generation::from_bits(generation)), ..BackupRecord::default() },
        )
    });
    let changes = crate::storage::backup::reverts::notice_newer_backups(&bed.view(), &Repository::new(TARGET, subject()), &listed);
    step(&mut bed, RepositoryStep::Opened(vec![1].into(), listed.map(|(_, backup)| backup).into()));
    bed.apply(changes);
    assert_eq!((is_offered(&bed, "last"), expired(&bed)), (true, vec!["first".to_owned(), "own".to_owned()]));
}

#[test]
fn the_backup_before_a_second_shrink_is_kept_and_named_too() {
    let (mut bed, _) = cluster(|_| {});
    for (id, size) in [("a", 100_000), ("b", 4), ("c", 30_000), ("d", 4), ("e", 20_000), ("f", 20_000)] {
        store_size(&mut bed, id, size);
        let expire = RepositoryStep::Expire(expired(&bed).into_iter().collect());
        step(&mut bed, expire);
    }
    let view = bed.view();
    assert_eq!(Vec::from_iter(repository(&view, TARGET, &subject()).unwrap().backups.iter().map(|it| &it.id)), ["a", "c", "d", "f"]);
    assert!(problems(&view)[0].what.ends_with(", and again after backup c"), "{:?}", problems(&view));
}

#[test]
fn a_kept_backup_keeps_that_of_the_log_from_the_same_instant() {
    let mut bed = cluster_with_log();
    for (id, size) in [("large", 90_000), ("small", 4), ("last", 4)] {
        store_size(&mut bed, id, size);
        let log = RepositoryStep::Stored(BackupRecord { id: format!("log-{id}"), at: bed.now, ..BackupRecord::default() });
        bed.apply(vec![Change::Named(NamedId::from_bits(3), NamedStep::Repository(log))]);
    }
    let expired_logs = |bed: &Testbed| {
        let view = bed.view();
        Vec::from_iter(expired_backups(
            &view,
            repository(&view, TARGET, &Subject::Volume("wal".to_owned())).unwrap(),
            "last=1".parse().unwrap(),
        ))
    };
    assert_eq!(expired_logs(&bed), ["log-small", "w1"]);
    bed.apply(vec![crate::queries::volumes::step(volume(&bed).id, VolumeStep::Hold("small".to_owned()))]);
    assert_eq!(expired_logs(&bed), ["w1"]);
}

#[test]
fn the_last_verified_backup_keeps_that_of_the_log_from_the_same_instant() {
    let mut bed = cluster_with_log();
    for id in ["good", "damaged"] {
        store_size(&mut bed, id, 10);
        let log = RepositoryStep::Stored(BackupRecord { id: format!("log-{id}"), at: bed.now, ..BackupRecord::default() });
        bed.apply(vec![Change::Named(NamedId::from_bits(3), NamedStep::Repository(log))]);
    }
    let test = Verification { at: bed.now, summary: String::new() };
    step(&mut bed, RepositoryStep::Verified("good".to_owned(), test));
    let view = bed.view();
    let log = repository(&view, TARGET, &Subject::Volume("wal".to_owned())).unwrap();
    assert_eq!(Vec::from_iter(expired_backups(&view, log, "last=1".parse().unwrap())), ["w1"]);
}

/// Returns a recovered cluster whose volume has generation 1, and which has found backups of these generations.
fn recovered_with(later: &[(&str, u128)]) -> Testbed {
    let (mut bed, _) = cluster(|_| {});
    upgrade(&mut bed);
    identify(&mut bed, 1);
    let listed = Vec::from_iter(later.iter().map(|(id, generation)| {
        bed.now = bed.now.plus(HOUR);
        let generation = Some(Generation::from_bits(*generation));
        (0, BackupRecord { id: (*id).to_owned(), at: bed.now, generation, ..BackupRecord::default() })
    }));
    let changes = crate::storage::backup::reverts::notice_newer_backups(&bed.view(), &Repository::new(TARGET, subject()), &listed);
    step(&mut bed, RepositoryStep::Opened(vec![1].into(), listed.into_iter().map(|(_, backup)| backup).collect()));
    bed.apply(changes);
    bed
}

#[test]
fn a_recovered_volume_is_offered_the_last_backup_of_each_later_directory() {
    let mut bed = recovered_with(&[("a", 1), ("b", 2), ("c", 2), ("d", 3), ("e", 1)]);
    store_size(&mut bed, "own", 10);
    assert_eq!(["a", "b", "c", "d", "e"].map(|id| is_offered(&bed, id)), [false, false, true, true, false]);
    assert_eq!(expired(&bed), ["a", "b", "e"]);
}

#[test]
fn a_recovered_volume_on_a_lost_node_keeps_its_last_backup_beside_later_ones_of_other_data() {
    let mut bed = recovered_with(&[("precious", 1), ("other", 2)]);
    bed.set_node(home(&bed).bits(), NodeState::Down);
    restore_backup(&mut bed, "other", 3);
    store_size(&mut bed, "own", 10);
    assert_eq!((is_offered(&bed, "precious"), expired(&bed)), (true, vec!["other".to_owned()]));
}

#[test]
fn a_recovered_cluster_reads_its_lists_without_waiting_for_a_backup() {
    let (mut bed, _) = cluster(|_| {});
    upgrade(&mut bed);
    let opened = RepositoryStep::Opened(vec![1].into(), vec![BackupRecord::default()]);
    step(&mut bed, opened.clone());
    bed.apply(forget_lists(&bed.view(), |_| true));
    assert_eq!(due_in(&bed, &Job::ReadLists(TARGET)), Some(Duration::ZERO));
    step(&mut bed, opened);
    assert_eq!(due_in(&bed, &Job::ReadLists(TARGET)), None);
}

#[test]
fn a_restore_needs_the_list_of_the_log_too() {
    let bed = cluster_with_log();
    assert_eq!(restored_with(&bed.view(), &subject(), Some(volume(&bed).id)), [Subject::Volume("wal".to_owned())].into());
}

#[test]
fn an_outdated_copy_does_not_drop_the_later_backups_of_a_host_that_is_down() {
    let (mut bed, _) = cluster(|_| {});
    for id in ["pruned", "shared", "later"] {
        store_size(&mut bed, id, 10);
    }
    step(&mut bed, RepositoryStep::Holder(node_id(2), true));
    let recorded = |bed: &Testbed| {
        let view = bed.view();
        let stored = repository(&view, TARGET, &subject()).unwrap();
        Vec::from_iter(complete_list(&view, stored, vec![stored.backups[1].clone()]).into_iter().map(|backup| backup.id))
    };
    assert_eq!(recorded(&bed), ["shared"]);
    bed.set_node(node_id(2).bits(), NodeState::Down);
    assert_eq!(recorded(&bed), ["shared", "later"]);
}

#[test]
fn a_failed_test_also_counts_against_the_same_backup_in_another_target() {
    let (mut bed, _) = cluster(|_| {});
    let backups = Vec::from(["good", "damaged"].map(|id| {
        bed.now = bed.now.plus(HOUR);
        store(&mut bed, id);
        BackupRecord { id: format!("other-{id}"), at: bed.now.plus(Duration::from_secs(5)), ..BackupRecord::default() }
    }));
    let (bucket, target) = (NamedId::from_bits(3), bed.view().named(TARGET).unwrap().content.clone());
    let record = NamedContent::BackupRepository(Box::new(Repository { backups, ..Repository::new(bucket, subject()) }));
    bed.apply(vec![create(bucket, "offsite".to_owned(), target), create(NamedId::from_bits(4), subject().record_name(bucket), record)]);
    let best = |bed: &Testbed| select_backup(&bed.view(), &subject(), None, &BackupChoice::Best).unwrap().backup.id;
    assert_eq!(best(&bed), "other-damaged");
    step(&mut bed, RepositoryStep::FailedTest("damaged".to_owned()));
    assert_eq!(best(&bed), "other-good");
}

#[test]
fn a_copy_that_adds_backups_to_a_current_list_drops_none() {
    let (bed, _) = cluster(|_| {});
    let backups = |ids: [&str; 2]| Vec::from(ids.map(|id| BackupRecord { id: id.to_owned(), ..BackupRecord::default() }));
    let (key, holders) = (Some(vec![1].into()), [node_id(2)].into());
    let stored = Repository { key, holders, backups: backups(["shared", "own"]), ..Repository::new(TARGET, subject()) };
    let recorded = complete_list(&bed.view(), &stored, backups(["shared", "found"]));
    assert_eq!(Vec::from_iter(recorded.iter().map(|backup| &backup.id)), ["found", "shared", "own"]);
}
