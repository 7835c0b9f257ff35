//! Tests of backups that a wrong clock has dated.

use super::*;

#[test]
fn a_backup_with_a_date_in_the_future_neither_delays_nor_hides_nor_displaces_others() {
    let (mut bed, _) = cluster(|_| {});
    let (right, [back_up, verify]) = (bed.now, [Job::BackUp, Job::Verify].map(|job| job(TARGET, subject())));
    store(&mut bed, "before");
    bed.advance(96 * HOUR);
    store(&mut bed, "ahead");
    step(&mut bed, RepositoryStep::Failed(Operation::Backup, "the bucket is full".into()));
    step(&mut bed, RepositoryStep::Failed(Operation::Verify, "the bucket is full".into()));
    bed.now = right.plus(HOUR / 2);
    bed.apply(Vec::new());
    assert_eq!([&back_up, &verify].map(|job| due_in(&bed, job)), [Some(Duration::ZERO); 2]);
    store(&mut bed, "after");
    assert_eq!((due_in(&bed, &back_up), newest(&bed).backup.id), (Some(HOUR), "after".to_owned()));
    let view = bed.view();
    assert_eq!(expired_backups(&view, repository(&view, TARGET, &subject()).unwrap(), "last=2".parse().unwrap()), [].into());
}
