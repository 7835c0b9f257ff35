//! Tests that each invariant of data safety can fail, and that its exceptions are narrow.

use super::*;

/// Returns a model in which the volume `data` got the records 1 and 2 at time 0.
fn model() -> Model {
    let mut model = Model::default();
    [1, 2].into_iter().for_each(|record| model.acknowledge("data", record, true, 0));
    model
}

fn status(problem: &str) -> [String; 1] {
    [problem.to_owned()]
}

#[test]
fn a_record_may_be_lost_only_after_its_last_listed_copy_was_given_up() {
    let mut model = model();
    assert!(model.check_kept(None, &[1].into(), "").is_err());
    model.release(&[1, 2].into(), &[1].into());
    assert!(model.check_kept(None, &[1].into(), "").is_ok());
    assert!(model.check_kept(Some(&[1, 2].into()), &[].into(), "").is_err());
}

#[test]
fn a_start_needs_all_records_or_those_of_the_requested_restore() {
    let mut model = model();
    assert!(model.start("data", &[1].into(), false, 0).is_err());
    assert!(model.replace("data", &[1].into(), 0));
    assert!(model.start("data", &[].into(), false, 0).is_err());
    assert_eq!(model.start("data", &[1].into(), false, 0), Ok(Start::Complete));
    assert_eq!(model.start("data", &[].into(), true, 0), Ok(Start::Fresh));
}

#[test]
fn a_rollback_and_a_second_writer_need_a_problem_about_the_data() {
    for problem in ["volume data has no backup", "the backup of volume data in target t is overdue", "volume data-2 was restored"] {
        assert!(check_rollback("data", &status(problem)).is_err(), "{problem}");
        assert!(model().check_second_writer("data", 1, &status(problem)).is_err(), "{problem}");
    }
    let report = status("volume old keeps the replaced data of volume data, on host-1");
    assert!(check_rollback("data", &report).is_ok() && model().check_second_writer("data", 1, &report).is_ok());
}

#[test]
fn only_the_host_that_was_given_up_may_write_unreported() {
    let mut model = model();
    model.give_up("data", Some(1));
    assert!(model.check_second_writer("data", 1, &[]).is_ok() && model.check_second_writer("data", 2, &[]).is_err());
}

#[test]
fn a_listed_backup_is_stored_and_has_the_records_from_before_it_began() {
    let mut model = model();
    ["short", "whole"].into_iter().for_each(|backup| model.begin_backup("data", backup));
    model.acknowledge("data", 3, true, 0);
    assert!(model.check_backup("data", "short", Some(&[1].into())).is_err());
    assert!(model.check_backup("data", "whole", Some(&[1, 2].into())).is_ok());
    assert!(model.check_backup("data", "whole", None).is_err());
}

#[test]
fn an_old_record_must_be_in_a_backup() {
    let check = |backed_up: Records, now| model().check_protected("data", &[1, 2].into(), &backed_up, now).is_ok();
    assert!(check([1].into(), BACKUP_DEADLINE_MS) && check([1, 2].into(), BACKUP_DEADLINE_MS + 1));
    assert!(!check([1].into(), BACKUP_DEADLINE_MS + 1));
}

#[test]
fn the_advice_must_start_the_services_and_end_the_problems() {
    assert!(check_recovered(&[], &[]).is_ok());
    assert!(check_recovered(&status("db"), &[]).is_err() && check_recovered(&[], &status("volume data has no backup")).is_err());
}
