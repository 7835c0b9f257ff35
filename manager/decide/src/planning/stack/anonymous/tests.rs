//! Tests of which paths get an anonymous volume, under which name and on which node.

use cluster_types::*;

use crate::planning::stack::{StackService, StackSpec, plan};
use crate::testbed::{Testbed, node_id, spec};

fn stack_spec(name: &str, image_volumes: Option<&[&str]>, mounts: Vec<Mount>) -> StackSpec {
    let mut spec = spec(name, 2);
    spec.labels.insert(STACK_LABEL.to_owned(), "shop".to_owned());
    spec.task.container.mounts = mounts;
    let image_volumes = image_volumes.map(|paths| paths.iter().map(ToString::to_string).collect());
    StackSpec {
        name: "shop".to_owned(),
        services: vec![StackService { spec, image_volumes, ..StackService::default() }],
        ..StackSpec::default()
    }
}

fn volume(name: &str, target: &str, read_only: bool) -> Mount {
    Mount {
        kind: MountKind::Volume(VolumeMount { name: name.to_owned(), ..VolumeMount::default() }),
        target: target.to_owned(),
        read_only,
        sharing: Default::default(),
    }
}

fn bed() -> Testbed {
    Testbed::new(3)
}

/// Deploys and lets the cluster settle. Returns the warnings and the number of changes.
fn deploy(bed: &mut Testbed, mut desired: StackSpec) -> (Vec<String>, usize) {
    let warnings = desired.name_volumes(&bed.view());
    let changes = plan(&bed.view(), &desired, &Author::default(), u128::from(bed.view().index().0)).unwrap().changes;
    let count = changes.len();
    bed.apply(changes);
    bed.settle();
    (warnings, count)
}

fn mounts(bed: &Testbed, service: &str) -> Vec<String> {
    let view = bed.view();
    let describe = |mount: &Mount| match &mount.kind {
        MountKind::Volume(volume) => format!("{}={}", mount.target, volume.name),
        _ => mount.target.clone(),
    };
    view.service_by_name(service).unwrap().spec.task.container.mounts.iter().map(describe).collect()
}

/// Returns each replica's slot, node and number of volumes.
fn replicas(bed: &Testbed) -> Vec<(u64, Option<NodeId>, usize)> {
    let tasks = bed.wanted(bed.view().service_by_name("db").unwrap().id);
    let mut replicas: Vec<_> = tasks.iter().map(|task| (task.slot, task.node, task.volumes.len())).collect();
    replicas.sort();
    replicas
}

#[test]
fn unnamed_mounts_and_uncovered_image_volumes_get_a_stable_name() {
    let mut bed = bed();
    let tmpfs = Mount {
        kind: MountKind::Tmpfs { size: None, mode: None },
        target: "/tmp".to_owned(),
        read_only: false,
        sharing: Default::default(),
    };
    let given = vec![volume("", "/spool", false), volume("", "/site", true), volume("own", "/own", false), tmpfs];
    let declared = ["/data/", "/data", "/own/.", "/tmp", "/spool", "relative", "/", "/proc/x", "/a/../b"];
    let (warnings, _) = deploy(&mut bed, stack_spec("db", Some(&declared), given.clone()));
    assert!(warnings.len() == 1 && warnings[0].contains("db keeps /data, /spool in"), "{warnings:?}");
    let names = ["/spool=db_spool-0ac83c0b-{{.Task.Slot}}", "/site=", "/own=own", "/tmp", "/data=db_data-d94c21a4-{{.Task.Slot}}"];
    assert_eq!(mounts(&bed, "db"), names);
    assert_eq!(deploy(&mut bed, stack_spec("db", Some(&declared), given.clone())), (Vec::new(), 0));
    assert_eq!(deploy(&mut bed, stack_spec("db", None, given)), (Vec::new(), 0), "an image that cannot be inspected changes nothing");
}

#[test]
fn long_and_similar_names_are_valid_and_distinct() {
    let (mut bed, name) = (bed(), "s".repeat(63));
    let paths = [format!("/a/{}", "d".repeat(200)), format!("/b/{}", "d".repeat(200)), "/größe und mehr".to_owned()];
    deploy(&mut bed, stack_spec(&name, Some(&paths.each_ref().map(String::as_str)), Vec::new()));
    assert_eq!(bed.view().named_of(NamedKind::Volume, "").count(), 6);
}

#[test]
fn replicas_that_already_run_get_their_volumes_on_their_own_nodes() {
    let mut bed = bed();
    // The replicas are not where the scheduler would put new ones.
    bed.update_node(1, |spec| spec.availability = Availability::Pause);
    deploy(&mut bed, stack_spec("db", Some(&[]), Vec::new()));
    bed.update_node(1, |spec| spec.availability = Availability::Active);
    let before = replicas(&bed);
    assert_eq!(deploy(&mut bed, stack_spec("db", Some(&["/data"]), Vec::new())).1, 3, "two volumes and the service");
    assert_eq!(replicas(&bed), before.into_iter().map(|(slot, node, _)| (slot, node, 1)).collect::<Vec<_>>());
}

#[test]
fn a_service_that_is_created_again_gets_new_volumes_and_the_old_ones_remain() {
    let mut bed = bed();
    let desired = || stack_spec("db", Some(&["/data"]), Vec::new());
    deploy(&mut bed, desired());
    let first = mounts(&bed, "db");
    deploy(&mut bed, StackSpec { name: "shop".to_owned(), ..StackSpec::default() });
    let (warnings, _) = deploy(&mut bed, desired());
    assert!(warnings[1].contains("mount the external volume db_data-d94c21a4-1"), "{warnings:?}");
    assert_ne!(mounts(&bed, "db"), first);
    assert_eq!((bed.view().named_of(NamedKind::Volume, "").count(), deploy(&mut bed, desired()).1), (4, 0));
}

#[test]
fn a_restored_volume_is_used_only_if_no_other_may_have_newer_data() {
    let desired = || stack_spec("db", Some(&["/data"]), Vec::new());
    let restore = |bed: &mut Testbed| {
        let scratch = crate::storage::backup::scratch_volume(RequestId::from_bits(1), 0, node_id(1));
        let volume = Named { name: "db_data-d94c21a4-1".to_owned(), labels: [].into(), ..Named::clone(&scratch) };
        bed.apply(vec![Change::Create(Object::Named(volume.into()))]);
    };
    let mut bed = bed();
    restore(&mut bed);
    assert_eq!(deploy(&mut bed, desired()).0[1], "db starts with the restored volume db_data-d94c21a4-1 at /data");
    let restored = mounts(&bed, "db");

    let mut bed = self::bed();
    for _ in 0..2 {
        deploy(&mut bed, desired());
        deploy(&mut bed, StackSpec { name: "shop".to_owned(), ..StackSpec::default() });
    }
    let oldest = bed.view().named_of(NamedKind::Volume, "").filter(|it| it.name.contains("d94c21a4")).map(|it| it.id).collect::<Vec<_>>();
    bed.apply(oldest.into_iter().map(|id| Change::Remove { key: ObjectKey::Named(id), expect: None }).collect());
    let newer = bed.view().named_of(NamedKind::Volume, "").next().unwrap().name.clone();
    restore(&mut bed);
    let (warnings, _) = deploy(&mut bed, desired());
    assert!(warnings[1].contains(&format!("mount the external volume db_data-d94c21a4-1 or {newer} there")), "{warnings:?}");
    assert_ne!(mounts(&bed, "db"), restored);
}
