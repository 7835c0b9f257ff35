//! Tests of what the judge tries, and of the data that a return must not meet.

use super::*;
use crate::base::measurements::DiskPressure;
use crate::planning::safety;
use crate::testbed::node_id;

fn changed(image: &str, change: impl FnOnce(&mut ServiceSpec)) -> StackSpec {
    let mut stack = stack_of_images("shop", &[("db", image)]);
    change(&mut stack.services[0].spec);
    stack
}

#[test]
fn a_release_at_zero_replicas_tries_one() {
    let mut bed = cluster();
    for image in ["web:1", "broken", "web:2"] {
        let mut stack = stack_of_images("shop", &[("web", image)]);
        stack.services[0].spec.mode = ServiceMode::Replicated { replicas: 0 };
        begin_deploy(&mut bed, &stack);
        finish(&mut bed);
    }
    run_for(&mut bed, 5);
    assert_eq!((results(&bed), images(&bed).as_str()), (vec![Succeeded, Undone, Succeeded], "web:2"));
}

#[test]
fn an_older_image_returns_to_written_data_only_if_the_policy_allows_it() {
    for (allows, result, image) in [(None, Failed, "broken"), (Some(true), Undone, "db:1")] {
        let mut bed = cluster();
        for image in ["db:1", "broken"] {
            begin_deploy(&mut bed, &changed(image, |spec| spec.release_policy_mut().allows_older_image = allows));
            finish(&mut bed);
        }
        assert_eq!((results(&bed), images(&bed).as_str()), (vec![Succeeded, result], image));
    }
}

#[test]
fn an_image_that_has_never_started_has_written_nothing() {
    let mut bed = cluster();
    bed.missing.insert("db:2".to_owned());
    deploy(&mut bed, &[("db", "db:1")]);
    deploy(&mut bed, &[("db", "db:2")]);
    assert_eq!((results(&bed), images(&bed).as_str()), (vec![Succeeded, Undone], "db:1"));
    let view = bed.view();
    assert_eq!(view.volumes_named("shop_data").next().unwrap().content.volume().unwrap().written_by["shop-db"].image, "db:1");
}

#[test]
fn a_failure_on_probation_also_undoes_the_releases_that_were_built_on_it() {
    let mut bed = cluster();
    deploy(&mut bed, &[("a", "a:1"), ("b", "b:1")]);
    deploy(&mut bed, &[("a", "a:2"), ("b", "b:1")]);
    deploy(&mut bed, &[("a", "a:2"), ("b", "b:2")]);
    bed.broken.insert("a:2".to_owned());
    run_for(&mut bed, 60);
    assert_eq!((results(&bed), images(&bed).as_str()), (vec![Succeeded, Undone, Undone], "a:1 b:1"));
}

#[test]
fn a_proven_release_is_never_undone() {
    let mut bed = cluster();
    deploy(&mut bed, &[("a", "a:1")]);
    deploy(&mut bed, &[("a", "a:2")]);
    bed.advance(verdict::DEFAULT_PROBATION);
    run_for(&mut bed, 1);
    bed.broken.insert("a:2".to_owned());
    run_for(&mut bed, 60);
    assert_eq!((results(&bed), images(&bed).as_str()), (vec![Succeeded, Succeeded], "a:2"));
}

#[test]
fn new_tasks_avoid_a_node_whose_disk_is_full() {
    let mut bed = Testbed::new(2);
    bed.measurements.disks = Arc::new([(node_id(1), DiskPressure::Critical)].into());
    let web = bed.create(1, spec("web", 4));
    bed.settle();
    assert_eq!(Vec::from_iter(bed.running(web)), [(2, 4)]);
}

#[test]
fn the_plan_says_whether_an_update_has_downtime_and_whether_the_replicas_share_a_host() {
    let describe = |replicas| {
        let stack = changed("app:1", |spec| spec.mode = ServiceMode::Replicated { replicas });
        safety::describe(&cluster().view(), &stack.services[0].spec, false)
    };
    let (alone, shared) = (describe(1), describe(2));
    assert!(alone.starts_with("is down during an update, because only one task") && alone.contains("x-older-image"), "{alone}");
    assert!(shared.starts_with("updates without downtime;") && shared.ends_with("share one host, which has volume shop_data"), "{shared}");
}

#[test]
fn a_broken_site_returns_at_once_and_the_rest_of_its_release_when_its_job_has_ended() {
    let mut bed = cluster();
    let mut job = None;
    for (version, site) in [(1, "web:1"), (2, "broken")] {
        let mut stack = stack_of_images("shop", &[("a", &format!("a:{version}")), ("import", &format!("import:{version}")), ("web", site)]);
        stack.services[1].spec.mode = ServiceMode::ReplicatedJob { max_concurrent: 1, total: 1 };
        begin_deploy(&mut bed, &stack);
        run_for(&mut bed, 30);
        job = bed.wanted(bed.view().service_by_name("shop-import").unwrap().id).pop().map(|task| task.id);
        if version == 1 {
            bed.end(job.unwrap(), TaskState::Complete);
            finish(&mut bed);
        }
    }
    assert_eq!((results(&bed), images(&bed).as_str()), (vec![Succeeded, ReleaseState::InProgress], "a:2 import:2 web:1"));
    bed.end(job.unwrap(), TaskState::Complete);
    finish(&mut bed);
    assert_eq!((results(&bed), images(&bed).as_str()), (vec![Succeeded, Undone], "a:1 import:1 web:1"));
}

#[test]
fn scaling_gives_a_version_no_second_probation() {
    let mut bed = cluster();
    for image in ["db:1", "db:2"] {
        begin_deploy(&mut bed, &changed(image, |spec| spec.release_policy_mut().allows_older_image = Some(false)));
        finish(&mut bed);
    }
    let id = bed.view().service_by_name("shop-db").unwrap().id;
    let began = |bed: &Testbed| bed.view().service(id).unwrap().judgment.as_ref().unwrap().began;
    let before = began(&bed);
    for replicas in [0, 1] {
        bed.update(id, |spec| spec.mode = ServiceMode::Replicated { replicas });
        run_for(&mut bed, 2);
    }
    bed.broken.insert("db:2".to_owned());
    run_for(&mut bed, 60);
    assert_eq!(results(&bed), [Succeeded, Succeeded], "a version that has worked and cannot start now gets two minutes");
    run_for(&mut bed, 300);
    assert_eq!((results(&bed), began(&bed)), (vec![Succeeded, Failed], before));
}

#[test]
fn a_version_that_was_scaled_during_its_probation_is_still_undone() {
    let mut bed = cluster();
    deploy(&mut bed, &[("a", "a:1")]);
    deploy(&mut bed, &[("a", "a:2")]);
    let id = bed.view().service_by_name("shop-a").unwrap().id;
    bed.update(id, |spec| spec.mode = ServiceMode::Replicated { replicas: 3 });
    run_for(&mut bed, 10);
    bed.broken.insert("a:2".to_owned());
    run_for(&mut bed, 60);
    assert_eq!((results(&bed), images(&bed).as_str()), (vec![Succeeded, Undone], "a:1"));
    assert_eq!(bed.wanted(id).len(), 3);
}

#[test]
fn a_fix_that_was_shipped_while_a_host_is_down_survives_the_next_broken_release() {
    for wait in [30, 200] {
        let mut bed = cluster();
        let mut second = node(2);
        second.description.format = FormatVersion::CURRENT;
        bed.apply(vec![Change::Create(Object::Node(Arc::new(second)))]);
        bed.create_volume(1, "shop_data", 2);
        for (files, web, seconds) in [("db:1", "web:1", 30), ("db:2", "web:2", wait), ("db:3", "broken", 200)] {
            let mut stack = stack_of_images("shop", &[("db", files), ("web", web)]);
            stack.services[0].spec.labels.insert(cluster_types::spec::DATABASE_LABEL.to_owned(), "false".to_owned());
            stack.services[0].spec.release_policy_mut().allows_older_image = Some(false);
            begin_deploy(&mut bed, &stack);
            run_for(&mut bed, seconds);
            bed.set_node(2, NodeState::Down);
        }
        assert_eq!(images(&bed), "db:2 web:2");
        bed.set_node(2, NodeState::Ready);
        run_for(&mut bed, 100);
        assert_eq!((results(&bed), images(&bed).as_str()), (vec![Succeeded, Succeeded, Undone], "db:2 web:2"));
    }
}

#[test]
fn a_dependency_that_a_user_has_stopped_undoes_no_release() {
    let mut bed = cluster();
    for image in ["web:1", "web:2"] {
        let mut stack = stack_of_images("shop", &[("db", "db:1"), ("web", image)]);
        stack.services[1].spec.update.order = UpdateOrder::StopFirst;
        begin_deploy(&mut bed, &stack);
        finish(&mut bed);
    }
    let db = bed.view().service_by_name("shop-db").unwrap().id;
    bed.update(db, |spec| spec.mode = ServiceMode::Replicated { replicas: 0 });
    bed.broken.insert("web:2".to_owned());
    run_for(&mut bed, 60);
    assert_eq!(results(&bed), [Succeeded, Succeeded]);
    bed.update(db, |spec| spec.mode = ServiceMode::Replicated { replicas: 1 });
    run_for(&mut bed, 450);
    assert_eq!(results(&bed), [Succeeded, Undone], "it still crashes after the outage");
}

#[test]
fn a_release_on_top_of_a_broken_one_does_not_excuse_it() {
    let mut bed = cluster();
    for image in ["web:1", "web:2", "web:3"] {
        deploy(&mut bed, &[("web", image)]);
    }
    bed.broken.extend(["web:2", "web:3"].map(str::to_owned));
    run_for(&mut bed, 90);
    assert_eq!((results(&bed), images(&bed).as_str()), (vec![Succeeded, Undone, Undone], "web:1"));
}

#[test]
fn a_release_has_no_result_while_its_canaries_await_their_analysis_or_a_user() {
    for analysis in [Some(Duration::from_secs(600)), None] {
        let mut bed = cluster();
        for image in ["web:1", "web:2"] {
            let mut stack = stack_of_images("shop", &[("web", image)]);
            let spec = &mut stack.services[0].spec;
            (spec.mode, spec.update.canary, spec.update.judge) = (ServiceMode::Replicated { replicas: 3 }, 1, analysis);
            spec.routes.push("http://shop.test,port=80".parse().unwrap());
            begin_deploy(&mut bed, &stack);
            run_for(&mut bed, 60);
        }
        assert_eq!(results(&bed), [Succeeded, ReleaseState::InProgress], "{analysis:?}");
    }
}

/// Returns a stack whose `web` updates one canary first.
fn with_canary(web: &str, worker: &str) -> StackSpec {
    let mut stack = stack_of_images("shop", &[("web", web), ("worker", worker)]);
    let spec = &mut stack.services[0].spec;
    (spec.mode, spec.update.canary) = (ServiceMode::Replicated { replicas: 2 }, 1);
    stack
}

fn deploy_with_canaries(versions: &[(&str, &str)]) -> Testbed {
    let mut bed = cluster();
    for (web, worker) in versions {
        begin_deploy(&mut bed, &with_canary(web, worker));
        run_for(&mut bed, 60);
    }
    bed
}

fn web(bed: &Testbed) -> Arc<Service> {
    Arc::clone(bed.view().service_by_name("shop-web").unwrap())
}

#[test]
fn a_canary_keeps_waiting_while_releases_of_other_services_succeed_or_fail() {
    let mut bed = deploy_with_canaries(&[("web:1", "worker:1"), ("web:2", "worker:2"), ("web:2", "worker:3"), ("web:2", "broken")]);
    assert_eq!((results(&bed), images(&bed).as_str()), (vec![Succeeded, ReleaseState::InProgress, Succeeded, Undone], "web:2 worker:3"));
    let web = web(&bed);
    bed.apply(vec![Change::Service(web.id, ServiceStep::Control(web.spec_version, RolloutAction::Promote))]);
    run_for(&mut bed, 60);
    assert_eq!(results(&bed), [Succeeded, Succeeded, Succeeded, Undone]);
}

#[test]
fn no_undoing_returns_to_a_canary_that_an_older_release_has_left_waiting() {
    let bed = deploy_with_canaries(&[("web:1", "worker:1"), ("web:2", "worker:2"), ("web:2", "worker:3"), ("broken", "worker:3")]);
    assert_eq!((results(&bed), images(&bed).as_str()), (vec![Succeeded, Superseded, Succeeded, Undone], "web:1 worker:3"));
}

#[test]
fn a_canary_that_fails_beside_a_later_release_is_undone() {
    let mut bed = deploy_with_canaries(&[("web:1", "worker:1"), ("web:2", "worker:1"), ("web:2", "worker:3")]);
    bed.broken.insert("web:2".to_owned());
    run_for(&mut bed, 90);
    assert_eq!((results(&bed), images(&bed).as_str()), (vec![Succeeded, Undone, Undone], "web:1 worker:1"));
}

#[test]
fn a_release_is_not_called_undone_while_its_other_services_run_it() {
    for (worker, result) in [("worker:1", Superseded), ("worker:2", Failed)] {
        let mut bed = deploy_with_canaries(&[("web:1", "worker:1"), ("web:2", worker)]);
        let web = web(&bed);
        bed.roll_back(web.id, web.history[0].spec_version, &Author::default());
        run_for(&mut bed, 60);
        assert_eq!(results(&bed), [Succeeded, result]);
        begin_deploy(&mut bed, &with_canary("web:2", worker));
        run_for(&mut bed, 60);
        roll_back(&mut bed, None).unwrap();
        assert_eq!(images(&bed), "web:1 worker:1");
    }
}

#[test]
fn a_rollback_does_not_spread_a_canary_that_was_abandoned_after_its_target() {
    let mut bed = deploy_with_canaries(&[("web:1", "worker:1"), ("web:2", "worker:1"), ("web:2", "worker:3")]);
    let web = web(&bed);
    bed.roll_back(web.id, web.history[0].spec_version, &Author::default());
    run_for(&mut bed, 60);
    roll_back(&mut bed, None).unwrap();
    roll_back(&mut bed, Some(3)).unwrap();
    assert_eq!(images(&bed), "web:1 worker:3");
}
