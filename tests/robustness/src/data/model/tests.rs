//! Shows that each invariant fails when it should, and only then.

use super::*;

fn response(instance: &str, records: &[u64]) -> Response {
    let (record, records) = (*records.last().unwrap(), records.iter().copied().collect());
    Response { record, at: Duration::ZERO, instance: instance.to_owned(), host: "h1".to_owned(), records }
}

fn with_three_records() -> Model {
    let mut model = Model::default();
    for records in [&[1][..], &[1, 2], &[1, 2, 3]] {
        assert_eq!(model.acknowledge(response("first", records)), None);
    }
    model
}

fn seeing(records: &[u64]) -> Observation {
    let live: Records = records.iter().copied().collect();
    Observation { volume: Some("app_data".to_owned()), stored: live.clone(), live, ..Observation::default() }
}

fn violated(model: &Model, seen: &Observation) -> Vec<Invariant> {
    model.check(seen).into_iter().map(|violation| violation.invariant).collect()
}

#[test]
fn a_lost_record_is_reported_once_unless_it_was_released() {
    let mut model = with_three_records();
    model.release(&[1].into());
    assert_eq!(violated(&model, &seeing(&[2, 3])), []);
    assert_eq!(violated(&model, &seeing(&[2])), [Invariant::NoRecordIsLost]);
    model.conclude(&seeing(&[2]));
    assert_eq!(violated(&model, &seeing(&[2])), []);
}

#[test]
fn an_unreadable_backup_postpones_the_verdict_until_the_fault_ends() {
    let mut model = with_three_records();
    let seen = |has_fault| Observation { unreadable: vec!["timeout".to_owned()], has_fault, ..seeing(&[1, 2]) };
    assert_eq!(violated(&model, &seen(true)), []);
    model.conclude(&seen(true));
    assert_eq!(violated(&model, &seen(false)), [Invariant::NoRecordIsLost, Invariant::BackupRestores]);
}

#[test]
fn a_start_needs_all_records_or_those_of_the_permitted_backup() {
    for (backup, records, is_allowed) in [
        (None, &[1, 2, 3, 4][..], true),
        (None, &[1, 2, 4], false),
        (Some([1, 2]), &[1, 2, 4], true),
        (Some([1, 2]), &[1, 4], false),
        (Some([1, 9]), &[1, 4], true),
    ] {
        let mut model = with_three_records();
        backup.inspect(|backup| model.permit_restore(&(*backup).into()));
        assert_eq!(model.acknowledge(response("second", records)).is_none(), is_allowed, "{backup:?} {records:?}");
    }
}

#[test]
fn status_must_name_the_volume_after_a_restore_but_not_after_its_deletion() {
    let (mut restored, mut deleted) = (with_three_records(), with_three_records());
    restored.permit_restore(&[1].into());
    deleted.permit_empty_start();
    assert_eq!([restored.acknowledge(response("second", &[1, 4])), deleted.acknowledge(response("second", &[4]))], [None, None]);
    let seen = |problem: &str| Observation { problems: vec![problem.to_owned()], ..seeing(&[1, 2, 3, 4]) };
    assert_eq!(violated(&restored, &seen("node h2 is down")), [Invariant::RollbackIsReported]);
    assert_eq!(violated(&restored, &seen("app_data was restored")), []);
    assert_eq!(violated(&deleted, &seen("node h2 is down")), []);
}

#[test]
fn a_second_writer_needs_a_problem_that_names_the_volume() {
    let seen = |problems| Observation { writers: ["h1", "h2"].map(String::from).into(), problems, ..seeing(&[1, 2, 3]) };
    assert_eq!(violated(&with_three_records(), &seen(Vec::new())), [Invariant::SecondWriterIsReported]);
    assert_eq!(violated(&with_three_records(), &seen(vec!["app_data has two writers".to_owned()])), []);
}

#[test]
fn old_records_need_a_backup_or_a_problem() {
    let late = || Observation { at: BACKUP_DEADLINE * 2, backed_up: [1, 2].into(), ..seeing(&[1, 2, 3]) };
    assert_eq!(violated(&with_three_records(), &late()), [Invariant::MissingBackupIsReported]);
    assert_eq!(violated(&with_three_records(), &Observation { backed_up: [1, 2, 3].into(), ..late() }), []);
    assert_eq!(violated(&with_three_records(), &Observation { problems: vec!["overdue".to_owned()], ..late() }), []);
}
