//! Tests of scheduled jobs.

use cluster_types::*;

use super::{SECOND, end_all, job, live, run_for, status};
use crate::testbed::Testbed;

fn scheduled(cron: &str, overlap: OverlapPolicy) -> ServiceSpec {
    let schedule = Some(Schedule { cron: cron.to_owned(), time_zone: "UTC".to_owned(), overlap });
    ServiceSpec { schedule, ..job(1, 1) }
}

#[test]
fn a_scheduled_job_runs_only_at_its_scheduled_times() {
    let mut bed = Testbed::new(1);
    bed.create(1, scheduled("*/10 * * * *", OverlapPolicy::Forbid));
    run_for(&mut bed, SECOND);
    let first = status(&bed).next.unwrap();
    assert_eq!((status(&bed).iteration, live(&bed).len(), first.0 % 600_000), (0, 0, 0));
    for iteration in 1..4 {
        let next = status(&bed).next.unwrap();
        let wait = next.since(bed.now) + SECOND;
        run_for(&mut bed, wait);
        assert_eq!((status(&bed).iteration, status(&bed).started, live(&bed).len()), (iteration, next, 1));
        end_all(&mut bed, TaskState::Complete);
        run_for(&mut bed, SECOND);
        assert!(status(&bed).ended.is_some());
    }
}

#[test]
fn an_overlapping_run_is_skipped_or_replaces_the_active_one() {
    for overlap in [OverlapPolicy::Forbid, OverlapPolicy::Replace] {
        let mut bed = Testbed::new(1);
        bed.create(1, scheduled("* * * * *", overlap));
        run_for(&mut bed, 70 * SECOND);
        let first = live(&bed);
        run_for(&mut bed, 120 * SECOND);
        let status = status(&bed);
        let outcomes: Vec<&str> = status.runs.iter().map(|run| run.outcome.as_str()).collect();
        assert_eq!(live(&bed).len(), 1);
        match overlap {
            OverlapPolicy::Forbid => assert_eq!((status.iteration, outcomes, live(&bed)), (1, vec!["left out"], first)),
            OverlapPolicy::Replace => assert_eq!((status.iteration, outcomes), (3, vec!["replaced", "replaced"])),
        }
    }
}

#[test]
fn missed_runs_trigger_a_single_catch_up_run() {
    let mut bed = Testbed::new(1);
    bed.create(1, scheduled("0 * * * *", OverlapPolicy::Forbid));
    bed.pass();
    bed.advance(5 * 3_600 * SECOND);
    run_for(&mut bed, SECOND);
    assert_eq!((status(&bed).iteration, live(&bed).len()), (1, 1));
    assert!(status(&bed).next.unwrap().since(bed.now) <= 3_600 * SECOND);
    end_all(&mut bed, TaskState::Complete);
    run_for(&mut bed, SECOND);
    assert_eq!((status(&bed).iteration, live(&bed).len()), (1, 0));
}

#[test]
fn a_backward_clock_jump_does_not_repeat_a_run() {
    let mut bed = Testbed::new(1);
    bed.create(1, scheduled("0 * * * *", OverlapPolicy::Forbid));
    run_for(&mut bed, 3_700 * SECOND);
    end_all(&mut bed, TaskState::Complete);
    run_for(&mut bed, SECOND);
    bed.now = Timestamp(bed.now.0 - 1_800_000);
    run_for(&mut bed, 2_000 * SECOND);
    assert_eq!(status(&bed).iteration, 1);
}

#[test]
fn a_schedule_change_moves_the_next_run_and_force_runs_immediately() {
    let mut bed = Testbed::new(1);
    let id = bed.create(1, scheduled("0 0 1 1 *", OverlapPolicy::Forbid));
    run_for(&mut bed, SECOND);
    bed.update(id, |spec| spec.task.container.image = "web:2".to_owned());
    run_for(&mut bed, SECOND);
    assert_eq!(status(&bed).iteration, 0, "a new image takes effect at the next run");
    bed.update(id, |spec| spec.schedule.as_mut().unwrap().cron = "* * * * *".to_owned());
    run_for(&mut bed, SECOND);
    assert!(status(&bed).next.unwrap().since(bed.now) <= 60 * SECOND);
    bed.update(id, |spec| spec.task.force_update += 1);
    run_for(&mut bed, SECOND);
    assert_eq!((status(&bed).iteration, live(&bed).len()), (1, 1));
    bed.update(id, |spec| spec.schedule = None);
    end_all(&mut bed, TaskState::Complete);
    run_for(&mut bed, 300 * SECOND);
    assert_eq!((status(&bed).iteration, status(&bed).next), (1, None));
}

#[test]
fn the_history_is_bounded() {
    let mut bed = Testbed::new(1);
    bed.create(1, scheduled("* * * * *", OverlapPolicy::Replace));
    run_for(&mut bed, 60 * 40 * SECOND);
    assert_eq!(status(&bed).runs.len(), limits::JOB_RUN_HISTORY);
    assert!(bed.view().task_count() <= limits::JOB_TASK_HISTORY + 2, "{}", bed.view().task_count());
}
