//! Tests of the results of releases, of their undoing, and of rollbacks.

mod outages;
mod overlap;
mod verdicts;

use std::sync::Arc;
use std::time::Duration;

use cluster_types::release::ReleaseState::{self, Failed, Succeeded, Superseded, UndoFailed, Undone};
use cluster_types::*;

use super::rollback::{self, Rollback};
use super::variables::{self, VariableChange};
use super::{NewRelease, PlannedRelease, of_deploy, promotion, record};
use crate::planning::stack::{self, StackService, StackSpec};
use crate::testbed::{Testbed, node, spec, with_volume};

/// Returns a cluster that can store releases, and in which the image `broken` crashes.
pub(crate) fn cluster() -> Testbed {
    let mut bed = Testbed::new(0);
    let mut node = node(1);
    node.description.format = FormatVersion::CURRENT;
    bed.apply(vec![Change::Create(Object::Node(Arc::new(node)))]);
    bed.broken.insert("broken".to_owned());
    bed
}

/// Returns a stack with a service for each name and image. `db` has a volume.
pub(crate) fn stack_of_images(stack: &str, images: &[(&str, &str)]) -> StackSpec {
    let service = |(key, image): &(&str, &str)| {
        let name = format!("{stack}-{key}");
        let mut spec = if *key == "db" { with_volume(&name, &format!("{stack}_data")) } else { spec(&name, 1) };
        spec.labels.insert(STACK_LABEL.to_owned(), stack.to_owned());
        (*image).clone_into(&mut spec.task.container.image);
        let networks = vec![NamedAttachment { network: format!("{stack}-default"), aliases: Vec::new(), address: None }];
        spec.release_policy_mut();
        StackService { spec, networks, ..StackService::default() }
    };
    let labels = [(STACK_LABEL.to_owned(), stack.to_owned())].into();
    let networks = vec![NetworkSpec { name: format!("{stack}-default"), labels, ..NetworkSpec::default() }];
    StackSpec { name: stack.to_owned(), networks, services: images.iter().map(service).collect(), ..StackSpec::default() }
}

pub(crate) fn seed(bed: &Testbed) -> u128 {
    u128::from(bed.view().index().0) << 64
}

fn begin(bed: &mut Testbed, stack: &str, mut planned: PlannedRelease) {
    record(&bed.view(), stack, &mut planned.plan, &planned.release, &Author::default(), seed(bed));
    bed.apply(planned.plan.changes);
}

pub(crate) fn begin_deploy(bed: &mut Testbed, desired: &StackSpec) {
    let (view, mut desired) = (bed.view(), desired.clone());
    desired.complete_services(&view).unwrap();
    let plan = stack::plan(&view, &desired, &Author::default(), seed(bed)).unwrap();
    let release = NewRelease { traits: of_deploy(&view, &desired, [].into()), may_undo: true, ..NewRelease::default() };
    begin(bed, &desired.name, PlannedRelease { plan, release, ..PlannedRelease::default() });
}

/// Runs the cluster until no release is open.
pub(crate) fn finish(bed: &mut Testbed) {
    for _ in 0..2_000 {
        bed.pass();
        bed.agents();
        if bed.view().releases().all(|(_, release)| !release.result.state.is_open()) {
            return;
        }
        bed.advance(Duration::from_millis(250));
    }
    panic!("a release has no result");
}

fn deploy(bed: &mut Testbed, images: &[(&str, &str)]) {
    begin_deploy(bed, &stack_of_images("shop", images));
    finish(bed);
}

fn roll_back(bed: &mut Testbed, to: Option<u64>) -> Result<(), String> {
    let wanted = Rollback { to, ..Rollback::default() };
    let planned = rollback::plan(&bed.view(), "shop", &wanted, &Author::default(), seed(bed)).map_err(|refusal| refusal.what)?;
    begin(bed, "shop", planned);
    finish(bed);
    Ok(())
}

fn results(bed: &Testbed) -> Vec<ReleaseState> {
    bed.view().releases_of("shop").map(|(_, release)| release.result.state).collect()
}

/// Returns the images of the services, in the order of their names.
fn images(bed: &Testbed) -> String {
    let view = bed.view();
    let all = std::collections::BTreeMap::from_iter(view.services().map(|it| (&it.spec.name, it.spec.task.container.image.as_str())));
    Vec::from_iter(all.into_values()).join(" ")
}

#[test]
fn an_undoing_returns_changed_services_removes_new_ones_and_creates_removed_ones() {
    let mut bed = cluster();
    deploy(&mut bed, &[("a", "a:1"), ("b", "b:1"), ("c", "c:1")]);
    deploy(&mut bed, &[("a", "a:2"), ("b", "broken"), ("d", "d:2")]);
    assert_eq!((results(&bed), images(&bed).as_str()), (vec![Succeeded, Undone], "a:1 b:1 c:1"));
    roll_back(&mut bed, None).unwrap();
    assert_eq!(results(&bed).len(), 2, "a rollback after an undoing must not go back further");
}

#[test]
fn crashes_that_are_reported_after_the_update_still_undo_the_release() {
    let mut bed = cluster();
    deploy(&mut bed, &[("a", "a:1")]);
    deploy(&mut bed, &[("a", "a:2")]);
    bed.broken.insert("a:2".to_owned());
    run_for(&mut bed, 30);
    assert_eq!((results(&bed), images(&bed).as_str()), (vec![Succeeded, Undone], "a:1"));
}

#[test]
fn a_first_release_and_a_service_with_its_own_settings_stay_failed() {
    let mut bed = cluster();
    deploy(&mut bed, &[("a", "broken")]);
    deploy(&mut bed, &[("a", "a:1"), ("b", "b:1")]);
    let mut next = stack_of_images("shop", &[("a", "broken"), ("b", "b:2")]);
    (next.services[0].spec.update.failure_action, next.services[0].spec.update.monitor) = (FailureAction::Pause, Duration::from_secs(5));
    begin_deploy(&mut bed, &next);
    finish(&mut bed);
    assert_eq!((results(&bed), images(&bed).as_str()), (vec![Failed, Succeeded, Failed], "broken b:2"));
}

#[test]
fn an_undoing_skips_a_release_that_never_had_a_result() {
    let mut bed = cluster();
    deploy(&mut bed, &[("a", "a:1"), ("b", "b:1")]);
    begin_deploy(&mut bed, &stack_of_images("shop", &[("a", "a:2"), ("b", "b:1")]));
    deploy(&mut bed, &[("a", "a:2"), ("b", "broken")]);
    assert_eq!((results(&bed), images(&bed).as_str()), (vec![Succeeded, Superseded, Undone], "a:1 b:1"));
}

#[test]
fn an_undoing_that_does_not_work_says_so() {
    let mut bed = cluster();
    deploy(&mut bed, &[("a", "a:1"), ("b", "b:1")]);
    bed.broken.insert("b:1".to_owned());
    deploy(&mut bed, &[("a", "broken")]);
    assert_eq!(results(&bed), [Succeeded, UndoFailed]);
}

#[test]
fn a_database_that_has_run_a_new_image_keeps_it() {
    let mut bed = cluster();
    deploy(&mut bed, &[("db", "postgres:15"), ("web", "web:1")]);
    let mut next = stack_of_images("shop", &[("db", "postgres:16"), ("web", "broken")]);
    next.services[1].spec.depends_on.push(Dependency { service: "shop-db".to_owned(), condition: DependencyCondition::Healthy });
    begin_deploy(&mut bed, &next);
    finish(&mut bed);
    assert_eq!((results(&bed), images(&bed).as_str()), (vec![Succeeded, Undone], "postgres:16 web:1"));
}

#[test]
fn old_releases_expire_but_the_last_good_one_stays_and_comes_back() {
    let mut bed = cluster();
    deploy(&mut bed, &[("a", "a:1")]);
    deploy(&mut bed, &[("a", "a:2"), ("b", "b:2")]);
    (0..12).for_each(|_| deploy(&mut bed, &[("a", "broken"), ("b", "b:3")]));
    let numbers = Vec::from_iter(bed.view().releases_of("shop").map(|(_, release)| release.number));
    assert_eq!(numbers, Vec::from_iter([2].into_iter().chain(5..=14)));
    assert_eq!(roll_back(&mut bed, Some(1)), Err("stack shop has no release 1".to_owned()));
    deploy(&mut bed, &[("a", "a:4")]);
    roll_back(&mut bed, Some(2)).unwrap();
    assert_eq!(images(&bed), "a:2 b:2");
    deploy(&mut bed, &[]);
    assert_eq!(results(&bed), []);
}

#[test]
fn a_promotion_takes_the_images_of_a_good_release_but_upgrades_no_database() {
    let mut bed = cluster();
    deploy(&mut bed, &[("db", "postgres:15"), ("web", "web:1")]);
    for web in ["web:2", "broken"] {
        begin_deploy(&mut bed, &stack_of_images("test", &[("db", "postgres:16"), ("web", web)]));
        finish(&mut bed);
    }
    let view = bed.view();
    assert!(promotion::source(&view, "test", 2).is_err());
    begin(&mut bed, "shop", promotion::plan(&view, "shop", promotion::source(&view, "test", 0).unwrap(), &Author::default()).unwrap());
    assert_eq!(images(&bed), "postgres:15 web:2 postgres:16 web:2");
}

#[test]
fn the_dashboard_is_not_rolled_back() {
    let mut bed = cluster();
    for image in ["dashboard:1", "dashboard:2"] {
        begin_deploy(&mut bed, &stack_of_images(privileges::DASHBOARD_STACK, &[("web", image)]));
        finish(&mut bed);
    }
    let planned = rollback::plan(&bed.view(), privileges::DASHBOARD_STACK, &Rollback::default(), &Author::default(), seed(&bed));
    assert!(planned.err().is_some_and(|refusal| refusal.what.contains("revokes")));
}

#[test]
fn the_service_of_the_dashboard_does_not_get_earlier_settings() {
    let is_allowed = |name: &str, number: u64| {
        let [current, earlier] = [2, number].map(|number| {
            let (mut spec, object) = (crate::testbed::spec(name, 1), cluster_types::NamedId::from_bits(1));
            let (kind, name, target) = (cluster_types::FileKind::Secret, String::new(), String::new());
            spec.task.container.values.push(cluster_types::FileMount {
                kind,
                object,
                name,
                number,
                target,
                uid: 0,
                gid: 0,
                mode: 0,
                fills: false,
            });
            spec
        });
        rollback::check_service(&current, &earlier).is_ok()
    };
    assert_eq!([is_allowed("cluster-dashboard-web", 1), is_allowed("cluster-dashboard-web", 2), is_allowed("web", 1)], [false, true, true]);
}

#[test]
fn variables_have_limits_and_no_refusal_repeats_a_value() {
    let bed = cluster();
    let plan = |name: &str, value: String| {
        let change = VariableChange { values: [(name.to_owned(), value)].into(), ..VariableChange::default() };
        variables::plan(&bed.view(), "shop", &change, &Author::default(), 1).map(|it| it.plan.changes.len()).map_err(|it| format!("{it:?}"))
    };
    assert_eq!(plan("KEY", "hunter2".to_owned()), Ok(2));
    for refusal in [plan("1 KEY", "hunter2".to_owned()), plan("KEY", "hunter2\0".to_owned()), plan("KEY", "hunter2".repeat(100_000))] {
        assert!(!refusal.unwrap_err().contains("hunter2"));
    }
}

#[test]
fn a_manual_update_of_one_service_does_not_save_a_release_whose_other_service_fails() {
    let mut bed = cluster();
    deploy(&mut bed, &[("a", "a:1"), ("b", "b:1")]);
    begin_deploy(&mut bed, &stack_of_images("shop", &[("a", "broken"), ("b", "b:2")]));
    bed.update(bed.view().service_by_name("shop-b").unwrap().id, |spec| spec.task.container.env.push("X=1".to_owned()));
    finish(&mut bed);
    assert_eq!((results(&bed), images(&bed).as_str()), (vec![Succeeded, Undone], "a:1 b:1"));
}

#[test]
fn the_volume_of_a_removed_service_stays_for_an_undoing_and_a_rollback() {
    use crate::storage::volume::rollbacks::{former_services, release_needing};
    let mut bed = cluster();
    deploy(&mut bed, &[("a", "a:1"), ("db", "db:1")]);
    begin_deploy(&mut bed, &stack_of_images("shop", &[("a", "a:2")]));
    assert_eq!(release_needing(&bed.view(), "shop_data").map(|release| release.number), Some(2));
    finish(&mut bed);
    assert_eq!(release_needing(&bed.view(), "shop_data"), None);
    assert_eq!(Vec::from_iter(former_services(&bed.view(), "shop_data")), ["shop-db"]);
}

#[test]
fn an_undoing_starts_no_database_whose_volume_is_gone() {
    let mut bed = cluster();
    deploy(&mut bed, &[("a", "a:1"), ("db", "db:1")]);
    begin_deploy(&mut bed, &stack_of_images("shop", &[("a", "broken")]));
    let volume = bed.view().volumes_named("shop_data").next().unwrap().id;
    while bed.view().volume_user(volume).is_some() {
        bed.pass();
        bed.agents();
        bed.advance(Duration::from_millis(250));
    }
    bed.apply(vec![Change::Remove { key: ObjectKey::Named(volume), expect: None }]);
    finish(&mut bed);
    assert_eq!(results(&bed), [Succeeded, Failed]);
    assert!(bed.view().service_by_name("shop-db").is_none());
}

/// Returns a cluster of two nodes in which release 2 runs its migration, with the migration's ID and node.
fn migrating() -> (Testbed, ServiceId, u128) {
    let mut bed = cluster();
    let mut second = node(2);
    second.description.format = FormatVersion::CURRENT;
    bed.apply(vec![Change::Create(Object::Node(Arc::new(second)))]);
    deploy(&mut bed, &[("web", "web:1")]);
    let mut next = stack_of_images("shop", &[("migrate", "web:2"), ("web", "web:2")]);
    next.services[0].spec.mode = ServiceMode::ReplicatedJob { max_concurrent: 1, total: 1 };
    next.services[1].spec.depends_on.push(Dependency { service: "shop-migrate".to_owned(), condition: DependencyCondition::Completed });
    begin_deploy(&mut bed, &next);
    run_for(&mut bed, 5);
    let job = bed.view().service_by_name("shop-migrate").unwrap().id;
    let home = *bed.running(job).keys().next().unwrap();
    (bed, job, home)
}

fn run_for(bed: &mut Testbed, seconds: u32) {
    for _ in 0..seconds * 4 {
        bed.pass();
        bed.agents();
        bed.advance(Duration::from_millis(250));
    }
}

#[test]
fn a_migration_on_a_lost_node_starts_elsewhere_only_after_five_minutes() {
    let (mut bed, job, home) = migrating();
    let first = bed.wanted(job)[0].id;
    bed.set_node(home, NodeState::Down);
    run_for(&mut bed, 290);
    assert_eq!(Vec::from_iter(bed.wanted(job).iter().map(|task| task.id)), [first]);
    run_for(&mut bed, 20);
    assert_eq!(Vec::from_iter(bed.running(job).into_keys()), [3 - home]);
    bed.end(bed.wanted(job)[0].id, TaskState::Complete);
    run_for(&mut bed, 30);
    assert_eq!(results(&bed), [Succeeded, Succeeded]);
}

#[test]
fn a_migration_finishes_on_a_drained_node() {
    let (mut bed, job, home) = migrating();
    let first = bed.wanted(job)[0].id;
    bed.update_node(home, |spec| spec.availability = Availability::Drain);
    run_for(&mut bed, 60);
    bed.end(first, TaskState::Complete);
    finish(&mut bed);
    assert_eq!((results(&bed), bed.view().tasks_of_service(job).count()), (vec![Succeeded, Succeeded], 1));
}

#[test]
fn a_release_that_waits_for_the_node_of_its_database_says_so_and_is_not_undone() {
    let (mut bed, job, _) = migrating();
    bed.end(bed.wanted(job)[0].id, TaskState::Complete);
    finish(&mut bed);
    deploy(&mut bed, &[("db", "db:1"), ("web", "web:3")]);
    let home = *bed.running(bed.view().service_by_name("shop-db").unwrap().id).keys().next().unwrap();
    bed.set_node(home, NodeState::Down);
    begin_deploy(&mut bed, &stack_of_images("shop", &[("db", "db:2"), ("web", "web:4")]));
    run_for(&mut bed, 21 * 60);
    assert_eq!((results(&bed).pop(), images(&bed).as_str()), (Some(Failed), "db:2 web:4"));
    bed.set_node(home, NodeState::Ready);
    run_for(&mut bed, 60);
    assert_eq!(results(&bed).pop(), Some(Succeeded));
}

#[test]
fn a_rollback_warns_about_a_return_to_another_volume() {
    let mut bed = cluster();
    deploy(&mut bed, &[("db", "db:1")]);
    let mut next = stack_of_images("shop", &[("db", "db:1")]);
    next.services[0].spec.task.container.mounts = with_volume("shop-db", "shop_new").task.container.mounts;
    begin_deploy(&mut bed, &next);
    finish(&mut bed);
    let warnings = rollback::plan(&bed.view(), "shop", &Rollback::default(), &Author::default(), seed(&bed)).unwrap().warnings;
    assert!(
        matches!(&warnings[..], [it] if it.contains("gets the volume shop_data") && it.ends_with("written to shop_new")),
        "{warnings:?}"
    );
}

/// Returns a stack whose site and migration have this version.
fn with_migration(version: u8, is_autoscaled: bool) -> StackSpec {
    let image = format!("web:{version}");
    let mut stack = stack_of_images("shop", &[("migrate", &image), ("web", &image)]);
    stack.services.iter_mut().for_each(|service| service.spec.task.container.compose = Some(Default::default()));
    stack.services[0].spec.mode = ServiceMode::ReplicatedJob { max_concurrent: 1, total: 1 };
    let site = &mut stack.services[1].spec;
    site.depends_on.push(Dependency { service: "shop-migrate".to_owned(), condition: DependencyCondition::Completed });
    site.labels.extend(is_autoscaled.then(|| (scaling::AUTOSCALE_LABEL.to_owned(), "1..2".to_owned())));
    stack
}

/// Checks that the site keeps its image until the migration has completed.
fn complete_migration(bed: &mut Testbed, earlier: Option<&str>) {
    run_for(bed, 10);
    let view = bed.view();
    let [job, site] = ["shop-migrate", "shop-web"].map(|name| view.service_by_name(name).unwrap().id);
    let running = view.tasks_of_service(site).filter(|task| task.status.state == TaskState::Running);
    assert_eq!(Vec::from_iter(running.map(|task| view.spec_of(task).unwrap().task.container.image.as_str())), Vec::from_iter(earlier));
    let task = view.tasks_of_service(job).find(|task| task.status.state == TaskState::Running).unwrap();
    bed.end(task.id, TaskState::Complete);
    finish(bed);
}

#[test]
fn a_version_that_returns_waits_for_its_migration_again() {
    for is_autoscaled in [false, true] {
        let mut bed = cluster();
        for (version, earlier) in [(1, None), (2, Some("web:1")), (1, Some("web:2")), (2, Some("web:1"))] {
            begin_deploy(&mut bed, &with_migration(version, is_autoscaled));
            complete_migration(&mut bed, earlier);
        }
        roll_back(&mut bed, None).unwrap();
        begin_deploy(&mut bed, &with_migration(2, is_autoscaled));
        complete_migration(&mut bed, Some("web:1"));
        assert_eq!((results(&bed), images(&bed).as_str()), (vec![Succeeded; 6], "web:2 web:2"));
    }
}

#[test]
fn a_rollback_that_runs_the_migration_waits_for_it() {
    let mut bed = cluster();
    for (version, earlier) in [(1, None), (2, Some("web:1"))] {
        begin_deploy(&mut bed, &with_migration(version, false));
        complete_migration(&mut bed, earlier);
    }
    let wanted = Rollback { runs_jobs: true, ..Rollback::default() };
    let planned = rollback::plan(&bed.view(), "shop", &wanted, &Author::default(), seed(&bed)).unwrap();
    begin(&mut bed, "shop", planned);
    complete_migration(&mut bed, Some("web:2"));
    assert_eq!((results(&bed), images(&bed).as_str()), (vec![Succeeded; 3], "web:1 web:1"));
}

#[test]
fn an_image_that_was_withdrawn_by_hand_is_promoted_only_by_its_number() {
    let mut bed = cluster();
    deploy(&mut bed, &[("web", "web:2")]);
    bed.update(bed.view().service_by_name("shop-web").unwrap().id, |spec| spec.task.container.image = "web:1".to_owned());
    assert_eq!([0, 1].map(|number| promotion::source(&bed.view(), "shop", number).is_ok()), [false, true]);
}

#[test]
fn a_database_that_is_tied_to_a_drained_node_keeps_serving_until_it_can_be_updated() {
    let (mut bed, job, _) = migrating();
    bed.end(bed.wanted(job)[0].id, TaskState::Complete);
    finish(&mut bed);
    deploy(&mut bed, &[("db", "db:1")]);
    let home = *bed.running(bed.view().service_by_name("shop-db").unwrap().id).keys().next().unwrap();
    bed.update_node(home, |spec| spec.availability = Availability::Drain);
    run_for(&mut bed, 5);
    deploy(&mut bed, &[("db", "db:2")]);
    assert_eq!((results(&bed).pop(), images(&bed).as_str()), (Some(Failed), "db:2"));
    assert_eq!(Vec::from_iter(bed.running(bed.view().service_by_name("shop-db").unwrap().id)), [(home, 1)]);
    bed.update_node(home, |spec| spec.availability = Availability::Active);
    run_for(&mut bed, 60);
    assert_eq!(results(&bed).pop(), Some(Succeeded));
}

#[test]
fn a_database_whose_new_image_has_another_volume_returns_to_its_data() {
    let mut bed = cluster();
    deploy(&mut bed, &[("db", "postgres:15"), ("web", "web:1")]);
    let mut next = stack_of_images("shop", &[("db", "postgres:16"), ("web", "broken")]);
    next.services[0].spec.task.container.mounts = with_volume("shop-db", "shop_new").task.container.mounts;
    next.services[1].spec.depends_on.push(Dependency { service: "shop-db".to_owned(), condition: DependencyCondition::Healthy });
    begin_deploy(&mut bed, &next);
    finish(&mut bed);
    assert_eq!((results(&bed), images(&bed).as_str()), (vec![Succeeded, Undone], "postgres:15 web:1"));
    let notes = bed.view().releases_of("shop").last().unwrap().1.result.notes.clone();
    assert!(matches!(&notes[..], [it] if it.ends_with("written to shop_new.")), "{notes:?}");
}
