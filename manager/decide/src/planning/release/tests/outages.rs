//! Tests of a single replica with a volume whose update meets an outage that the cluster cannot see.

use super::*;

fn stack(image: &str, allows_older_image: bool) -> StackSpec {
    let mut stack = stack_of_images("shop", &[("db", image), ("worker", &image.replace("db", "worker"))]);
    stack.services[0].spec.release_policy_mut().allows_older_image = Some(allows_older_image);
    stack
}

/// Runs `db:1`, and has `update` replace it with `db:2`. Neither version can start from then on.
fn update_in_outage(allows_older_image: bool, update: impl FnOnce(&mut Testbed, ServiceId)) -> Testbed {
    let mut bed = cluster();
    begin_deploy(&mut bed, &stack("db:1", allows_older_image));
    finish(&mut bed);
    let id = bed.view().service_by_name("shop-db").unwrap().id;
    let first = bed.wanted(id)[0].id;
    bed.broken.insert("db:2".to_owned());
    update(&mut bed, id);
    while bed.view().task(first).is_some_and(|task| task.should_run()) {
        run_for(&mut bed, 1);
    }
    bed.broken.insert("db:1".to_owned());
    run_for(&mut bed, 120);
    bed
}

fn deploy_in_outage(allows_older_image: bool) -> Testbed {
    let bed = update_in_outage(allows_older_image, |bed, _| begin_deploy(bed, &stack("db:2", allows_older_image)));
    assert_eq!(results(&bed), [Succeeded, if allows_older_image { UndoFailed } else { Failed }]);
    bed
}

fn revisions(bed: &Testbed) -> usize {
    bed.view().service_by_name("shop-db").unwrap().history.len()
}

#[test]
fn a_good_release_succeeds_after_the_outage() {
    for allows_older_image in [true, false] {
        let mut bed = deploy_in_outage(allows_older_image);
        bed.broken.clear();
        run_for(&mut bed, 180);
        assert_eq!((results(&bed), images(&bed).as_str()), (vec![Succeeded, Succeeded], "db:2 worker:2"));
    }
}

#[test]
fn a_rollback_that_meets_the_outage_stays_in_effect_and_succeeds_after_it() {
    let mut bed = deploy_in_outage(false);
    roll_back(&mut bed, None).unwrap();
    assert_eq!(results(&bed), [Succeeded, Failed, Failed]);
    bed.broken.clear();
    run_for(&mut bed, 180);
    assert_eq!((results(&bed), images(&bed).as_str()), (vec![Succeeded, Failed, Succeeded], "db:1 worker:1"));
}

#[test]
fn a_broken_release_gets_only_one_more_try() {
    for is_outage_repeated in [false, true] {
        let mut bed = deploy_in_outage(true);
        bed.broken.remove("db:1");
        while revisions(&bed) < 5 {
            run_for(&mut bed, 1);
            assert!(bed.now < Timestamp(bed.view().service_by_name("shop-db").unwrap().meta.created.0 + 600_000), "no second try");
        }
        bed.broken.extend(is_outage_repeated.then(|| "db:1".to_owned()));
        run_for(&mut bed, 120);
        bed.broken.remove("db:1");
        run_for(&mut bed, 600);
        assert_eq!((results(&bed), images(&bed).as_str(), revisions(&bed)), (vec![Succeeded, Undone], "db:1 worker:1", 5));
    }
}

#[test]
fn a_release_whose_return_works_gets_no_second_try() {
    let mut bed = cluster();
    bed.broken.insert("db:2".to_owned());
    for image in ["db:1", "db:2"] {
        begin_deploy(&mut bed, &stack(image, true));
        run_for(&mut bed, 300);
    }
    assert_eq!((results(&bed), revisions(&bed)), (vec![Succeeded, Undone], 3));
}

#[test]
fn a_user_who_chooses_the_earlier_version_or_changes_a_service_ends_the_second_try() {
    let actions: [fn(&mut Testbed); 3] = [
        |bed| begin_deploy(bed, &stack("db:1", true)),
        |bed| roll_back(bed, None).unwrap(),
        |bed| bed.update(bed.view().service_by_name("shop-worker").unwrap().id, |spec| spec.task.container.env.push("A=1".to_owned())),
    ];
    for action in actions {
        let mut bed = deploy_in_outage(true);
        action(&mut bed);
        bed.broken.clear();
        run_for(&mut bed, 180);
        assert_eq!((results(&bed), images(&bed).as_str()), (vec![Succeeded, Undone], "db:1 worker:1"));
    }
}

#[test]
fn a_manual_update_gets_a_second_try_too() {
    for (stays_broken, image, count) in [(false, "db:2 worker:1", 4), (true, "db:1 worker:1", 5)] {
        let mut bed = update_in_outage(true, |bed, id| bed.update(id, |spec| "db:2".clone_into(&mut spec.task.container.image)));
        bed.broken.retain(|image| stays_broken && image == "db:2");
        run_for(&mut bed, 600);
        assert_eq!((images(&bed).as_str(), revisions(&bed)), (image, count));
    }
}

#[test]
fn a_second_try_does_not_repeat_a_migration() {
    let with_job = |version: u8| {
        let mut stack = stack(&format!("db:{version}"), true);
        let mut job = stack_of_images("shop", &[("migrate", &format!("migrate:{version}"))]).services.remove(0);
        job.spec.mode = ServiceMode::ReplicatedJob { max_concurrent: 1, total: 1 };
        stack.services[0].spec.depends_on.push(Dependency { service: job.spec.name.clone(), condition: DependencyCondition::Completed });
        stack.services.push(job);
        stack
    };
    let job = |bed: &Testbed| Arc::clone(bed.view().service_by_name("shop-migrate").unwrap());
    let mut bed = cluster();
    for version in [1, 2] {
        begin_deploy(&mut bed, &with_job(version));
        run_for(&mut bed, 5);
        bed.end(bed.wanted(job(&bed).id).pop().unwrap().id, TaskState::Complete);
        bed.broken.extend(["db:1", "db:2"].map(str::to_owned).into_iter().filter(|_| version == 2));
        run_for(&mut bed, 120);
    }
    assert_eq!(results(&bed), [Succeeded, UndoFailed]);
    bed.broken.clear();
    run_for(&mut bed, 180);
    assert_eq!((results(&bed), images(&bed).as_str()), (vec![Succeeded, Succeeded], "db:2 migrate:2 worker:2"));
    assert_eq!(job(&bed).job.as_ref().unwrap().iteration, 2);
}
