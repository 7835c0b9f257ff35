//! Tests of schedules, retention, restores and trials, on a cluster with one database.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cluster_types::backup::*;
use cluster_types::*;

use super::*;
use crate::queries::backup_policy::parse_policy;
use crate::queries::backups::repository;
use crate::storage::volume::renames::set_aside;
use crate::testbed::{Testbed, node_id, spec};

mod copies;
mod future_dates;
mod given_up_data;
mod marks;
mod standbys;

const HOUR: Duration = Duration::from_secs(3_600);
const TARGET: NamedId = NamedId::from_bits(1);
const RECORD: NamedId = NamedId::from_bits(2);

fn subject() -> Subject {
    Subject::Volume("data".to_owned())
}

fn create(id: NamedId, name: String, content: NamedContent) -> Change {
    Change::Create(Object::Named(Arc::new(Named {
        meta: Meta::default(),
        id,
        name,
        labels: [].into(),
        author: Author::default(),
        content,
    })))
}

/// Returns a cluster with a target, and with the service `db` whose volume `data` has no backup yet.
fn cluster(edit: impl FnOnce(&mut ServiceSpec)) -> (Testbed, ServiceId) {
    let (mut bed, mut spec) = (Testbed::new(3), spec("db", 1));
    let volume = VolumeMount { name: "data".to_owned(), ..VolumeMount::default() };
    spec.task.container.mounts =
        vec![Mount { kind: MountKind::Volume(volume), target: "/data".to_owned(), read_only: false, sharing: Default::default() }];
    edit(&mut spec);
    let describe = |node: &Arc<Node>| NodeStep::Describe(NodeDescription { format: FormatVersion::CURRENT, ..node.description.clone() });
    bed.apply(bed.view().nodes().map(|node| Change::Node(node.id, describe(node))).collect());
    let db = bed.create(1, spec);
    let target = BackupTarget { bucket: None, passphrase: vec![1].into(), defaults: BackupPolicy::default(), recovery: None };
    let record = NamedContent::BackupRepository(Box::new(Repository::new(TARGET, subject())));
    bed.apply(vec![
        create(TARGET, "peers".to_owned(), NamedContent::BackupTarget(Box::new(target))),
        create(RECORD, subject().record_name(TARGET), record),
    ]);
    bed.settle();
    (bed, db)
}

fn step(bed: &mut Testbed, step: RepositoryStep) {
    bed.apply(vec![Change::Named(RECORD, NamedStep::Repository(step))]);
}

fn store(bed: &mut Testbed, id: &str) {
    let backup = BackupRecord { id: id.to_owned(), at: bed.now, ..BackupRecord::default() };
    step(bed, RepositoryStep::Stored(backup));
}

fn due_in(bed: &Testbed, job: &Job) -> Option<Duration> {
    agenda(&bed.view()).into_iter().find(|(_, found)| found == job).map(|(at, _)| at.since(bed.now))
}

fn volume(bed: &Testbed) -> Arc<Named> {
    Arc::clone(bed.view().volumes_named("data").next().unwrap())
}

fn home(bed: &Testbed) -> NodeId {
    volume(bed).content.volume().unwrap().node.unwrap()
}

fn newest(bed: &Testbed) -> SelectedBackup {
    select_backup(&bed.view(), &subject(), None, &BackupChoice::Newest).unwrap()
}

#[test]
fn backups_are_hourly_and_failures_are_retried_with_a_growing_delay() {
    let (mut bed, _) = cluster(|_| {});
    let [back_up, verify, overdue] = [Job::BackUp, Job::Verify, Job::MarkOverdue].map(|job| job(TARGET, subject()));
    assert!(problems(&bed.view())[0].what.contains("volume data has no backup"));
    store(&mut bed, "a");
    assert_eq!([&back_up, &verify, &overdue].map(|job| due_in(&bed, job)), [Some(HOUR), Some(Duration::ZERO), Some(2 * HOUR)]);
    assert_eq!(problems(&bed.view()), []);
    bed.now = bed.now.plus(HOUR);
    for seconds in [30, 60, 120] {
        step(&mut bed, RepositoryStep::Failed(Operation::Backup, "the bucket is full".into()));
        assert_eq!(due_in(&bed, &back_up), Some(Duration::from_secs(seconds)));
    }
    assert!(problems(&bed.view())[0].what.ends_with("failed: the bucket is full"));
}

#[test]
fn a_volume_that_opts_out_is_neither_backed_up_nor_reported() {
    let (bed, _) = cluster(|spec| spec.settings.backups = [("data".to_owned(), parse_policy("false").unwrap())].into());
    assert_eq!((due_in(&bed, &Job::BackUp(TARGET, subject())), problems(&bed.view())), (None, Vec::new()));
    assert!(due_in(&bed, &Job::Inherit(volume(&bed).id)).is_some());
}

#[test]
fn retention_keeps_the_newest_backup_of_each_period_and_the_last_verified_one() {
    let mut stored = Repository::new(TARGET, subject());
    stored.backups =
        (0..72).map(|hour| BackupRecord { id: hour.to_string(), at: Timestamp(hour * 3_600_000), ..BackupRecord::default() }).collect();
    stored.backups[5].verified = Some(Verification { at: Timestamp(0), summary: String::new() });
    let mut bed = Testbed::new(1);
    bed.advance(72 * HOUR);
    bed.apply(Vec::new());
    let expired = expired_backups(&bed.view(), &stored, "hourly=2,daily=3".parse().unwrap());
    let kept: Vec<&str> = stored.backups.iter().map(|backup| backup.id.as_str()).filter(|id| !expired.contains(*id)).collect();
    assert_eq!(kept, ["5", "23", "47", "70", "71"]);
}

#[test]
fn invalid_policies_are_rejected_with_the_setting_named() {
    let cases = [
        (r#"{"schedule":"1s"}"#, "schedule"),
        (r#"{"verify":"often"}"#, "verify"),
        (r#"{"max_pause":"1h"}"#, "max_pause"),
        (r#"{"retention":{}}"#, "retention"),
        (r#"{"keep":1}"#, "keep"),
    ];
    for (text, setting) in cases {
        assert!(parse_policy(text).unwrap_err().contains(setting), "{text}");
    }
    assert!(parse_policy(r#"{"schedule":"0 3 * * *","verify":"7d"}"#).is_ok());
}

#[test]
fn only_a_service_that_asks_for_it_is_restored_automatically_and_only_from_a_backup() {
    for (policy, has_backup, expected) in [("restore=1h", true, Some(HOUR)), ("restore=1h", false, None), ("replace", true, None)] {
        let (mut bed, _) = cluster(|spec| spec.task.on_node_lost = policy.parse().unwrap());
        has_backup.then(|| store(&mut bed, "a"));
        let restore = Job::Restore(volume(&bed).id);
        assert_eq!(due_in(&bed, &restore), None);
        bed.set_node(home(&bed).bits(), NodeState::Down);
        assert_eq!(due_in(&bed, &restore), expected, "{policy}");
    }
}

#[test]
fn a_restore_after_a_node_loss_starts_the_task_only_on_the_restored_data() {
    let (mut bed, db) = cluster(|_| {});
    store(&mut bed, "a");
    let (lost, id, owner) = (home(&bed), volume(&bed).id, RequestId::from_bits(7));
    assert_eq!(plan_restore(&bed.view(), bed.now, &newest(&bed), &RestoreOptions::default()).unwrap().node, lost);
    bed.set_node(lost.bits(), NodeState::Down);
    let to = plan_restore(&bed.view(), bed.now, &newest(&bed), &RestoreOptions::default()).unwrap().node;
    let (scratch, leave) = (scratch_volume(owner, 0, to), VolumeStep::Leave(VolumeMove { id: owner, to, is_restore: true }));
    bed.apply(vec![Change::Create(Object::Named(Arc::clone(&scratch))), Change::Named(id, NamedStep::Move(leave))]);
    bed.settle();
    let (changes, kept) =
        commit_restore(&bed.view(), bed.now, owner, &[RestoredVolume { name: "data".to_owned(), id: Some(id), scratch, backup: None }]);
    bed.apply(changes);
    bed.settle();
    assert!(!bed.running(db).contains_key(&to.bits()));

    let renames = |bed: &Testbed| {
        next_renames(&bed.view()).into_iter().map(|(named, node, pending)| (named.name.clone(), node, pending.clone())).collect::<Vec<_>>()
    };
    let (_, node, pending) = renames(&bed).pop().unwrap();
    bed.apply(vec![Change::Named(id, NamedStep::Move(VolumeStep::Renamed(pending)))]);
    bed.settle();
    assert_eq!((node, bed.wanted(db).pop().unwrap().node), (to, Some(to)));
    bed.set_node(lost.bits(), NodeState::Ready);
    assert_eq!(renames(&bed), [(kept[0].clone(), lost, PendingRename::SetAside("data".to_owned()))]);
}

#[test]
fn a_test_runs_on_another_node_without_a_network_or_real_data() {
    let bind = Mount {
        kind: MountKind::Bind { source: "/srv".to_owned() },
        target: "/srv".to_owned(),
        read_only: false,
        sharing: Default::default(),
    };
    let (mut bed, _) = cluster(|spec| spec.task.container.mounts.push(bind));
    store(&mut bed, "a");
    let plan = plan_test(&bed.view(), bed.now, &newest(&bed), &SpareBytes::new()).unwrap();
    assert_ne!(plan.node, home(&bed));
    let scratch = BTreeMap::from([("data".to_owned(), "scratch".to_owned())]);
    let spec = trial(&bed.view(), &plan.service.unwrap(), RequestId::from_bits(7), plan.node, &scratch).unwrap().spec;
    assert_eq!((spec.task.network, spec.task.container.mounts.len()), (NetworkMode::None, 1));
    assert_eq!(spec.task.container.volumes().next().unwrap().name, "scratch");
}

#[test]
fn scaling_and_node_labels_change_the_state_but_liveness_does_not() {
    let (mut bed, db) = cluster(|_| {});
    let mut last = fingerprint(&bed.view(), &Subject::State);
    let mut has_changed = |bed: &Testbed| std::mem::replace(&mut last, fingerprint(&bed.view(), &Subject::State)) != last;
    bed.update(db, |spec| spec.mode = ServiceMode::Replicated { replicas: 0 });
    assert!(has_changed(&bed));
    bed.update_node(1, |spec| spec.labels = [("zone".to_owned(), "a".to_owned())].into());
    assert!(has_changed(&bed));
    bed.set_node(1, NodeState::Down);
    assert!(!has_changed(&bed));
}

fn with_policy(name: &str, volume: &str, policy: &str) -> ServiceSpec {
    let mut spec = crate::testbed::with_volume(name, volume);
    spec.settings.backups.insert(volume.to_owned(), serde_json::from_str(policy).unwrap());
    spec
}

#[test]
fn a_cache_with_a_templated_name_turns_off_only_its_own_backups() {
    let (mut bed, _) = cluster(|_| {});
    bed.create(2, with_policy("cache", "{{.Service.Name}}-{{.Task.Slot}}", r#"{"enabled": false}"#));
    bed.settle();
    let is_due = |name: &str| due_in(&bed, &Job::BackUp(TARGET, Subject::Volume(name.to_owned()))).is_some();
    assert_eq!(["data", "cache-1"].map(is_due), [true, false]);
}

#[test]
fn a_templated_name_does_not_set_the_policy_of_a_volume_of_another_stack_or_of_an_unused_slot() {
    for (stack, name, is_due) in [("shop", "cache-1", false), ("other", "cache-1", true), ("shop", "cache-7", true)] {
        let (mut bed, _) = cluster(|db| {
            db.labels.insert(STACK_LABEL.to_owned(), "shop".to_owned());
            let volume = VolumeMount { name: name.to_owned(), labels: db.labels.clone(), ..VolumeMount::default() };
            db.task.container.mounts[0].kind = MountKind::Volume(volume);
        });
        let mut cache = with_policy("cache", "cache-{{.Task.Slot}}", r#"{"enabled": false}"#);
        cache.labels.insert(STACK_LABEL.to_owned(), stack.to_owned());
        bed.create(2, cache);
        bed.settle();
        assert_eq!(due_in(&bed, &Job::BackUp(TARGET, Subject::Volume(name.to_owned()))).is_some(), is_due, "{stack} {name}");
    }
}

#[test]
fn a_test_command_runs_only_in_the_service_that_has_it() {
    let (mut bed, db) = cluster(|_| {});
    store(&mut bed, "a");
    let mode = ServiceMode::ReplicatedJob { max_concurrent: 1, total: 1 };
    bed.create(2, ServiceSpec { mode, ..with_policy("a-job", "data", r#"{"verify_command": ["of-job"]}"#) });
    let command = |bed: &Testbed| format!("{:?}", plan_test(&bed.view(), bed.now, &newest(bed), &SpareBytes::new()).unwrap().command);
    assert!(!command(&bed).contains("of-job"), "{}", command(&bed));
    bed.update(db, |spec| spec.settings = with_policy("db", "data", r#"{"verify_command": ["of-db"]}"#).settings);
    assert!(command(&bed).contains("of-db"), "{}", command(&bed));
}

#[test]
fn an_alert_has_the_output_of_a_failed_command_only_in_its_output_field() {
    let (text, output) = ("h1: the dump failed: the command exited with code 1", "cannot connect: db://app:hunter2@db");
    for operation in [Operation::Backup, Operation::Verify] {
        let (mut bed, _) = cluster(|_| {});
        let reason = cluster_types::backup::FailureReason { text: text.to_owned(), output: output.to_owned() };
        step(&mut bed, RepositoryStep::Failed(operation, reason));
        let problems = bed.problems(bed.now);
        let problem = problems.iter().find(|problem| problem.rule == alert::Rule::BackupFailed).unwrap();
        assert_eq!((&problem.details[..], problem.output.as_str()), (&[text.to_owned()][..], output));
    }
}

/// Stores a backup one second after the last, and returns the one that shows that the volume has shrunk.
fn store_size(bed: &mut Testbed, id: &str, size: u64) -> Option<String> {
    bed.now = bed.now.plus(Duration::from_secs(1));
    let generation = volume(bed).content.volume().unwrap().generation;
    let (backup, view) = (BackupRecord { id: id.to_owned(), at: bed.now, size, generation, ..BackupRecord::default() }, bed.view());
    let larger = detect_shrink(repository(&view, TARGET, &subject()).unwrap(), &volume(bed), &backup).map(|larger| larger.id.clone());
    step(bed, RepositoryStep::Stored(backup));
    step(bed, RepositoryStep::ShrunkFrom(larger.clone()));
    larger
}

fn expired(bed: &Testbed) -> Vec<String> {
    let view = bed.view();
    Vec::from_iter(expired_backups(&view, repository(&view, TARGET, &subject()).unwrap(), "last=1".parse().unwrap()))
}

#[test]
fn the_backup_from_before_a_volume_shrank_is_kept_until_the_size_recovers() {
    let (mut bed, _) = cluster(|_| {});
    let found = [("a", 90_000), ("b", 50_000), ("c", 20_000), ("d", 21_000)].map(|(id, size)| store_size(&mut bed, id, size));
    assert_eq!(found.each_ref().map(Option::as_deref), [None, None, Some("b"), Some("b")]);
    assert_eq!(expired(&bed), ["a", "c"]);
    assert!(problems(&bed.view())[0].fix.ends_with("cluster volume restore --at b data"));
    assert_eq!((store_size(&mut bed, "e", 30_000), problems(&bed.view())), (None, Vec::new()));
}

#[test]
fn the_backups_of_a_removed_volume_neither_expire_nor_count_for_its_namesake() {
    let (mut bed, _) = cluster(|spec| spec.task.on_node_lost = "restore=1s".parse().unwrap());
    for id in ["old-1", "old-2"] {
        let at = Timestamp(volume(&bed).meta.created.0 - 1);
        step(&mut bed, RepositoryStep::Stored(BackupRecord { id: id.to_owned(), at, size: 90_000, ..BackupRecord::default() }));
    }
    assert!(problems(&bed.view())[0].what.contains("volume data has no backup"));
    let plan = plan_restore(&bed.view(), bed.now, &newest(&bed), &RestoreOptions::default()).unwrap();
    assert!(plan.warnings[0].ends_with("is that of a removed volume with the same name"));
    bed.set_node(home(&bed).bits(), NodeState::Down);
    assert_eq!(due_in(&bed, &Job::Restore(volume(&bed).id)), None);
    assert_eq!(["a", "b"].map(|id| store_size(&mut bed, id, 0)), [None, None]);
    assert_eq!(expired(&bed), ["a"]);
    let plan = plan_restore(&bed.view(), bed.now, &newest(&bed), &RestoreOptions::default()).unwrap();
    assert!(plan.warnings[0].starts_with("backup b of volume data is smaller than backup old-2"), "{:?}", plan.warnings);
}

#[test]
fn a_backup_that_has_failed_its_test_is_restored_only_on_request() {
    let (mut bed, _) = cluster(|_| {});
    let best = |bed: &Testbed| select_backup(&bed.view(), &subject(), None, &BackupChoice::Best).map(|best| best.backup.id).ok();
    assert_eq!(["a", "b"].map(|id| store_size(&mut bed, id, 1)), [None, None]);
    step(&mut bed, RepositoryStep::FailedTest("b".to_owned()));
    let plan = plan_restore(&bed.view(), bed.now, &newest(&bed), &RestoreOptions::default()).unwrap();
    assert_eq!((best(&bed).as_deref(), plan.warnings[0].contains("has failed its test")), (Some("a"), true));
    bed.set_node(home(&bed).bits(), NodeState::Down);
    assert!(problems(&bed.view())[0].fix.ends_with("cluster volume restore --at a data"));
    step(&mut bed, RepositoryStep::FailedTest("a".to_owned()));
    assert_eq!(best(&bed), None);
}

#[test]
fn restores_and_tests_prefer_a_node_with_enough_space() {
    let (mut bed, _) = cluster(|_| {});
    store_size(&mut bed, "a", 95);
    bed.set_node(home(&bed).bits(), NodeState::Down);
    let others: Vec<NodeId> = bed.view().nodes().map(|node| node.id).filter(|node| *node != home(&bed)).collect();
    for (large, small) in [(others[0], others[1]), (others[1], others[0])] {
        let options = RestoreOptions { spare: [(large, 100), (small, 60)].into(), ..RestoreOptions::default() };
        assert_eq!(plan_restore(&bed.view(), bed.now, &newest(&bed), &options).unwrap().node, large);
        assert_eq!(plan_test(&bed.view(), bed.now, &newest(&bed), &options.spare).unwrap().node, large);
    }
    let mut dump = newest(&bed);
    dump.backup.method = CaptureMethod::Dump;
    let spare = others.iter().map(|node| (*node, 60)).collect();
    assert!(plan_test(&bed.view(), bed.now, &dump, &spare).unwrap_err().contains("free space"));
}

#[test]
fn a_test_starts_a_service_that_writes_the_volume() {
    let (mut bed, db) = cluster(|_| {});
    store(&mut bed, "a");
    let mut admin = crate::testbed::with_volume("admin", "data");
    admin.task.container.mounts[0].read_only = true;
    bed.create(2, admin);
    assert_eq!(plan_test(&bed.view(), bed.now, &newest(&bed), &SpareBytes::new()).unwrap().service.unwrap().id, db);
}

#[test]
fn an_unconfirmed_recovery_is_an_alert_and_waits_for_its_restores() {
    let (mut bed, _) = cluster(|_| {});
    store(&mut bed, "a");
    let known = Arc::clone(bed.view().named(TARGET).unwrap());
    let target = BackupTarget { recovery: Some(Recovery::RestoringVolumes), ..known.content.backup_target().unwrap().clone() };
    let object = Object::Named(Arc::new(Named { content: NamedContent::BackupTarget(Box::new(target)), ..Named::clone(&known) }));
    bed.apply(vec![Change::Update { object, expect: known.meta.version }]);
    let alerts = bed.problems(bed.now);
    assert!(alerts.iter().any(|problem| problem.next == "cluster recover --confirm"));
    // The old nodes keep their states until the leader has waited for them.
    for (address, awaited) in [("10.0.0.1", None), ("", Some("volume data"))] {
        let status = NodeStatus { state: NodeState::Ready, address: address.to_owned(), ..NodeStatus::default() };
        bed.apply(vec![Change::Node(home(&bed), NodeStep::Status(status))]);
        assert_eq!(unfinished_recovery(&bed.view()).as_deref(), awaited);
    }

    // A node has an address only if it has connected since the recovery.
    for (address, is_restored) in [("", true), ("10.0.0.1", false)] {
        let status = NodeStatus { state: NodeState::Down, address: address.to_owned(), ..NodeStatus::default() };
        bed.apply(vec![Change::Node(home(&bed), NodeStep::Status(status))]);
        assert_eq!(due_in(&bed, &Job::Restore(volume(&bed).id)).is_some(), is_restored);
    }

    // A removed node has no address. Its volume is restored only if the recovered cluster has never seen it.
    let generation = Some(Generation::from_bits(1));
    let describe = |node: &Arc<Node>| NodeStep::Describe(NodeDescription { format: FormatVersion::CURRENT, ..node.description.clone() });
    bed.apply(bed.view().nodes().map(|node| Change::Node(node.id, describe(node))).collect());
    bed.apply(vec![crate::queries::volumes::step(volume(&bed).id, VolumeStep::Identify(generation))]);
    bed.now = bed.now.plus(HOUR);
    let cluster = Cluster { incarnation: bed.now.0, ..Cluster::clone(bed.view().cluster().unwrap()) };
    bed.apply(vec![Change::Update { expect: cluster.meta.version, object: Object::Cluster(Arc::new(cluster)) }]);
    let directory = cluster_types::volume::VolumeDirectory { generation, ..Default::default() };
    let inventory = cluster_types::volume::VolumeInventory { directories: [("data".to_owned(), directory)].into(), spare_bytes: 0 };
    let report = crate::storage::volume::inventory::reconcile(&bed.view(), bed.now, 1, home(&bed), &inventory);
    bed.remove(ObjectKey::Node(home(&bed)));
    assert!(due_in(&bed, &Job::Restore(volume(&bed).id)).is_some());
    bed.apply(report.concat());
    assert_eq!((due_in(&bed, &Job::Restore(volume(&bed).id)), unfinished_recovery(&bed.view())), (None, None));
}

#[test]
fn three_pauses_in_a_row_near_the_limit_are_a_problem() {
    let (mut bed, _) = cluster(|_| {});
    let counts = [900, 900, 500, 900, 700, 900].map(|milliseconds| {
        let (id, pause) = (bed.view().index().0.to_string(), Duration::from_millis(milliseconds));
        let backup = BackupRecord { id, at: bed.now, method: CaptureMethod::Pause, pause, ..BackupRecord::default() };
        step(&mut bed, RepositoryStep::Stored(backup));
        problems(&bed.view()).len()
    });
    assert_eq!(counts, [0, 0, 0, 0, 0, 1]);
    assert!(problems(&bed.view())[0].fix.ends_with("cluster volume update --max-pause 2s data"));
}

#[test]
fn backups_on_lost_hosts_are_chosen_last_and_those_on_the_own_node_protect_nothing() {
    let (mut bed, _) = cluster(|_| {});
    let (home, bucket) = (home(&bed), NamedId::from_bits(3));
    let other = (1..=3).map(node_id).find(|node| *node != home).unwrap();
    step(&mut bed, RepositoryStep::Holder(home, true));
    store(&mut bed, "newer");
    assert!(problems(&bed.view())[0].what.ends_with("no other host has a backup of it"));
    step(&mut bed, RepositoryStep::Holder(other, true));
    step(&mut bed, RepositoryStep::Holder(home, false));
    assert_eq!(problems(&bed.view()), []);

    let older = BackupRecord { id: "older".to_owned(), at: Timestamp(bed.now.0 - 1), ..BackupRecord::default() };
    let record = Repository { backups: vec![older], ..Repository::new(bucket, subject()) };
    let target = bed.view().named(TARGET).unwrap().content.clone();
    bed.apply(vec![
        create(bucket, "offsite".to_owned(), target),
        create(NamedId::from_bits(4), subject().record_name(bucket), NamedContent::BackupRepository(Box::new(record))),
    ]);
    assert_eq!(newest(&bed).backup.id, "newer");
    bed.set_node(other.bits(), NodeState::Down);
    assert_eq!(newest(&bed).backup.id, "older");
}

#[test]
fn the_advice_says_when_all_hosts_with_the_backups_were_removed() {
    let (mut bed, _) = cluster(|_| {});
    let (home, holder) = (home(&bed), node_id(home(&bed).bits() % 3 + 1));
    step(&mut bed, RepositoryStep::Holder(holder, true));
    store(&mut bed, "only");
    [home, holder].into_iter().for_each(|node| bed.remove(ObjectKey::Node(node)));
    bed.settle();
    let [problem] = &problems(&bed.view())[..] else { panic!("{:?}", problems(&bed.view())) };
    assert!(problem.fix.contains("are lost too: cluster volume rm --force data;"), "{problem:?}");
}

#[test]
fn the_advice_says_when_no_node_can_take_a_restore() {
    let (mut bed, db) = cluster(|_| {});
    store(&mut bed, "only");
    let (home, constraint) = (home(&bed), format!("node.id=={}", home(&bed)));
    bed.set_node(home.bits(), NodeState::Down);
    bed.settle();
    assert_eq!(problems(&bed.view())[0].fix, "if that node is gone for good: cluster volume restore data");
    bed.update(db, |spec| spec.task.placement.constraints = vec![constraint.parse().unwrap()]);
    bed.settle();
    assert!(problems(&bed.view())[0].fix.contains("does not satisfy the placement constraints of service db"));
    assert_eq!(bed.problems(bed.now)[0].next, "cluster why db");
}

#[test]
fn data_that_was_found_after_the_last_backup_prevents_an_automatic_restore() {
    let (mut bed, _) = cluster(|spec| spec.task.on_node_lost = "restore=1s".parse().unwrap());
    store(&mut bed, "older");
    bed.now = bed.now.plus(HOUR);
    bed.set_node(home(&bed).bits(), NodeState::Down);
    let (job, other) = (Job::Restore(volume(&bed).id), node_id(home(&bed).bits() % 3 + 1));
    assert!(due_in(&bed, &job).is_some());
    let mut found = Named::clone(&set_aside(&bed.view(), bed.now, NamedId::from_bits(9), ("data", other), &[].into()));
    found.labels.insert(cluster_types::volume::FOUND_LABEL.to_owned(), String::new());
    bed.apply(vec![Change::Create(Object::Named(Arc::new(found)))]);
    assert_eq!(due_in(&bed, &job), None);
    assert!(problems(&bed.view())[0].fix.contains("restore --from"));
    bed.now = bed.now.plus(HOUR);
    store(&mut bed, "newer");
    let [lost, found] = &problems(&bed.view())[..] else { panic!("{:?}", problems(&bed.view())) };
    assert!(due_in(&bed, &job).is_some() && lost.fix.ends_with("restore data") && found.what.contains("keeps other data"), "{lost:?}");
}

#[test]
fn the_state_is_backed_up_at_once_after_the_first_backup_of_a_volume() {
    let (mut bed, _) = cluster(|_| {});
    let state =
        Repository { backups: vec![BackupRecord { at: bed.now, ..BackupRecord::default() }], ..Repository::new(TARGET, Subject::State) };
    bed.apply(vec![create(NamedId::from_bits(3), Subject::State.record_name(TARGET), NamedContent::BackupRepository(Box::new(state)))]);
    bed.now = bed.now.plus(Duration::from_secs(1));
    let job = Job::BackUp(TARGET, Subject::State);
    assert_eq!(due_in(&bed, &job), Some(Duration::from_secs(59)));
    store(&mut bed, "first");
    assert_eq!(due_in(&bed, &job), Some(Duration::ZERO));
}

#[test]
fn other_data_than_that_of_the_last_backup_is_backed_up_within_a_minute() {
    let (mut bed, _) = cluster(|_| {});
    let describe = |node: &Arc<Node>| NodeStep::Describe(NodeDescription { format: FormatVersion::CURRENT, ..node.description.clone() });
    bed.apply(bed.view().nodes().map(|node| Change::Node(node.id, describe(node))).collect());
    let backup = BackupRecord { id: "a".to_owned(), at: bed.now, generation: Some(Generation::from_bits(1)), ..BackupRecord::default() };
    step(&mut bed, RepositoryStep::Stored(backup));
    for (generation, delay) in [(1, HOUR), (2, Duration::from_secs(60))] {
        bed.apply(vec![crate::queries::volumes::step(volume(&bed).id, VolumeStep::Identify(Some(Generation::from_bits(generation))))]);
        assert_eq!(due_in(&bed, &Job::BackUp(TARGET, subject())), Some(delay));
    }
}

#[test]
fn only_the_policy_of_a_writer_causes_an_automatic_restore() {
    for is_read_only in [false, true] {
        let (mut bed, _) = cluster(|_| {});
        let mut other = crate::testbed::with_volume("other", "data");
        (other.task.on_node_lost, other.task.container.mounts[0].read_only) = ("restore=1s".parse().unwrap(), is_read_only);
        bed.create(2, other);
        store(&mut bed, "a");
        bed.set_node(home(&bed).bits(), NodeState::Down);
        assert_eq!(due_in(&bed, &Job::Restore(volume(&bed).id)).is_none(), is_read_only);
    }
}

#[test]
fn the_backups_of_a_global_service_on_a_removed_node_are_reported() {
    let (mut bed, _) = cluster(|spec| spec.mode = ServiceMode::Global);
    let (node, key) = (home(&bed), volume(&bed).key());
    let (subject, record) = (Subject::Volume(key.clone()), NamedId::from_bits(3));
    bed.apply(vec![create(
        record,
        subject.record_name(TARGET),
        NamedContent::BackupRepository(Box::new(Repository::new(TARGET, subject))),
    )]);
    let backup = BackupRecord { id: "a".to_owned(), at: bed.now, ..BackupRecord::default() };
    bed.apply(vec![Change::Named(record, NamedStep::Repository(RepositoryStep::Stored(backup)))]);
    let is_reported = |bed: &Testbed| problems(&bed.view()).iter().any(|problem| problem.fix.ends_with(&format!("--as NEW-NAME {key}")));
    assert!(!is_reported(&bed));
    bed.remove(ObjectKey::Node(node));
    assert!(is_reported(&bed));
}

/// Returns a cluster whose database also writes the volume `wal`, which has the backup `w1` of now.
fn cluster_with_log() -> Testbed {
    let wal = Mount {
        kind: MountKind::Volume(VolumeMount { name: "wal".into(), ..VolumeMount::default() }),
        target: "/wal".into(),
        read_only: false,
        sharing: Default::default(),
    };
    let (mut bed, _) = cluster(|spec| spec.task.container.mounts.push(wal));
    let (subject, backup) =
        (Subject::Volume("wal".to_owned()), BackupRecord { id: "w1".to_owned(), at: bed.now, ..BackupRecord::default() });
    let record = Repository { backups: vec![backup], ..Repository::new(TARGET, subject.clone()) };
    bed.apply(vec![create(NamedId::from_bits(3), subject.record_name(TARGET), NamedContent::BackupRepository(Box::new(record)))]);
    bed
}

fn planned_backups(bed: &Testbed, name: &str, choice: BackupChoice) -> Vec<String> {
    let selected = select_backup(&bed.view(), &Subject::Volume(name.to_owned()), None, &choice).unwrap();
    let plan = plan_restore(&bed.view(), bed.now, &selected, &RestoreOptions { choice, ..RestoreOptions::default() }).unwrap();
    let mut ids: Vec<String> = plan.volumes.into_iter().map(|volume| volume.source.backup.id).collect();
    ids.sort();
    ids
}

#[test]
fn a_part_of_an_interrupted_backup_is_restored_only_by_its_id() {
    let mut bed = cluster_with_log();
    store(&mut bed, "d1");
    bed.now = bed.now.plus(HOUR);
    store(&mut bed, "d2");
    for state in [NodeState::Ready, NodeState::Down] {
        bed.set_node(home(&bed).bits(), state);
        for (name, choice) in ["data", "wal"].into_iter().flat_map(|name| [(name, BackupChoice::Best), (name, BackupChoice::Newest)]) {
            assert_eq!(planned_backups(&bed, name, choice.clone()), ["d1", "w1"], "{name} {choice:?} {state:?}");
        }
        assert_eq!(planned_backups(&bed, "data", BackupChoice::Id("d2".to_owned()))[0], "d2");
    }
}

#[test]
fn a_failed_test_of_one_volume_takes_both_back_to_the_same_instant() {
    let mut bed = cluster_with_log();
    store(&mut bed, "d1");
    bed.now = bed.now.plus(HOUR);
    store(&mut bed, "d2");
    let newer = RepositoryStep::Stored(BackupRecord { id: "w2".to_owned(), at: bed.now, ..BackupRecord::default() });
    bed.apply(vec![Change::Named(NamedId::from_bits(3), NamedStep::Repository(newer))]);
    step(&mut bed, RepositoryStep::FailedTest("d2".to_owned()));
    bed.set_node(home(&bed).bits(), NodeState::Down);
    assert_eq!(["data", "wal"].map(|name| planned_backups(&bed, name, BackupChoice::Best)), [["d1", "w1"]; 2]);
}
