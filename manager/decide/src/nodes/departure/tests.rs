//! Tests of departures with jobs and volumes. Those with backups and standbys are in the tests of these subjects.

use std::time::Duration;

use cluster_types::{Dependency, DependencyCondition, NamedId, NodeLossPolicy, ServiceMode, ServiceSpec, TaskState};

use super::*;
use crate::queries::job_work::job_needing;
use crate::testbed::{Testbed, node_id, spec, with_volume};

const ONE_TASK: ServiceMode = ServiceMode::ReplicatedJob { max_concurrent: 1, total: 1 };

fn departure(bed: &Testbed, node: NodeId) -> Departure {
    let view = bed.view();
    assess(&view, bed.now, view.node(node).unwrap())
}

#[test]
fn a_node_finishes_each_kind_of_job_before_it_leaves() {
    for mode in [ONE_TASK, ServiceMode::GlobalJob] {
        let mut bed = Testbed::new(2);
        let job = bed.create(1, ServiceSpec { mode, ..spec("report", 1) });
        bed.settle();
        let task = bed.wanted(job).remove(0);
        let node = task.node.unwrap();
        // The deadline of a drain that was canceled must not count.
        let now = bed.now;
        bed.update_node(node.bits(), |spec| spec.drain.deadline = Some(now));
        bed.apply(Vec::from_iter(begin_drain(bed.view().node(node).unwrap())));
        bed.advance(Duration::from_secs(3_600));
        bed.settle();
        assert_eq!(departure(&bed, node), Departure::Waiting(format!("the job {} is running", task.name("report"))));
        bed.end(task.id, TaskState::Complete);
        bed.settle();
        assert_eq!(departure(&bed, node), Departure::Ready);
        assert_eq!(bed.view().tasks_of_service(job).filter(|other| other.slot == task.slot).count(), if task.slot == 0 { 2 } else { 1 });
    }
}

#[test]
fn the_deadline_of_a_drain_moves_a_job() {
    let mut bed = Testbed::new(2);
    let job = bed.create(1, ServiceSpec { mode: ONE_TASK, ..spec("report", 1) });
    bed.settle();
    let (node, deadline) = (bed.wanted(job)[0].node.unwrap(), bed.now.plus(Duration::from_secs(600)));
    bed.update_node(node.bits(), |spec| (spec.availability, spec.drain.deadline) = (Availability::Drain, Some(deadline)));
    bed.settle();
    bed.advance(Duration::from_secs(600));
    bed.settle();
    assert_eq!(departure(&bed, node), Departure::Ready);
    assert_ne!(bed.wanted(job)[0].node, Some(node));
}

#[test]
fn only_data_that_a_service_needs_keeps_a_node_from_leaving() {
    let mut bed = Testbed::new(2);
    for (number, name) in (1..).zip(["data", "cache", "unused"]) {
        bed.create_volume(number, name, 1);
    }
    let mut cache = with_volume("cache", "cache");
    cache.task.on_node_lost = NodeLossPolicy::Fresh { after: Duration::ZERO };
    bed.create(1, cache);
    bed.settle();
    assert_eq!(departure(&bed, node_id(1)), Departure::Ready);
    bed.create(2, ServiceSpec { mode: ServiceMode::Replicated { replicas: 0 }, ..with_volume("db", "data") });
    assert!(matches!(departure(&bed, node_id(1)), Departure::Refused { why, .. } if why.ends_with("which are on node-1: data")));
}

#[test]
fn a_volume_is_needed_by_the_jobs_that_mount_it_or_depend_on_its_service() {
    let on_db = vec![Dependency { service: "db".to_owned(), condition: DependencyCondition::Started }];
    for (job, expected) in [
        (with_volume("job", "data"), Some("job.1")),
        (ServiceSpec { depends_on: on_db, ..spec("job", 1) }, Some("job.1")),
        (spec("job", 1), None),
    ] {
        let mut bed = Testbed::new(2);
        bed.create(1, with_volume("db", "data"));
        let job = bed.create(2, ServiceSpec { mode: ONE_TASK, ..job });
        bed.settle();
        let volumes: Vec<NamedId> = bed.view().volumes_named("data").map(|named| named.id).collect();
        assert_eq!(job_needing(&bed.view(), &volumes).as_deref(), expected);
        bed.end(bed.wanted(job)[0].id, TaskState::Complete);
        assert_eq!(job_needing(&bed.view(), &volumes), None);
    }
}
