//! Tests of the jobs whose writes a takeover loses.

use super::*;
use crate::testbed::spec;

impl Leader {
    /// Runs a job that depends on the services `needs`. With `is_awaited`, another service waits for it.
    fn complete_job(&mut self, number: u128, needs: &[&str], is_awaited: bool) -> ServiceId {
        let on = |service: &str, condition| Dependency { service: service.to_owned(), condition };
        let (name, mode) = (format!("job-{number}"), ServiceMode::ReplicatedJob { max_concurrent: 1, total: 1 });
        let depends_on = needs.iter().map(|service| on(service, DependencyCondition::Started)).collect();
        let job = self.bed.create(number, ServiceSpec { mode, depends_on, ..spec(&name, 1) });
        if is_awaited {
            let depends_on = vec![on(&name, DependencyCondition::Completed)];
            self.bed.create(number + 100, ServiceSpec { depends_on, ..spec(&format!("app-{number}"), 1) });
        }
        self.bed.settle();
        self.bed.end(self.bed.wanted(job)[0].id, TaskState::Complete);
        self.bed.settle();
        job
    }

    fn runs(&self, job: ServiceId) -> u64 {
        self.bed.view().service(job).unwrap().job.as_ref().unwrap().iteration
    }
}

#[test]
fn a_takeover_repeats_only_the_recent_migrations_of_its_services() {
    let mut leader = Leader::protected();
    let earlier = leader.complete_job(10, &["db"], true);
    leader.bed.advance(Duration::from_secs(5));
    let direct = leader.complete_job(11, &["db"], true);
    let indirect = leader.complete_job(12, &["app-11"], true);
    let unrelated = leader.complete_job(13, &[], true);
    let unawaited = leader.complete_job(14, &["db"], false);
    leader.lease_step(Step::Enter(Phase::Revoked { is_forced: false }));
    leader.lease_step(Step::Promote);
    assert_eq!([earlier, direct, indirect, unrelated, unawaited].map(|job| leader.runs(job)), [1, 2, 2, 1, 1]);
}

#[test]
fn a_handover_repeats_no_migration() {
    let mut leader = Leader::protected();
    let job = leader.complete_job(10, &["db"], true);
    leader.lease_step(Step::Enter(Phase::HandingOver));
    leader.lease_step(Step::Promote);
    assert_eq!((leader.node_of_db(), leader.runs(job)), (vec![2], 1));
}

#[test]
fn after_a_rollback_only_a_lost_run_of_the_restored_version_is_repeated() {
    let mut leader = Leader::protected();
    let earlier = leader.complete_job(10, &["db"], true);
    leader.bed.advance(Duration::from_secs(5));
    let recent = leader.complete_job(11, &["db"], true);
    for job in [earlier, recent] {
        let first = Arc::clone(leader.bed.view().service(job).unwrap());
        leader.bed.advance(Duration::from_millis(10));
        leader.bed.update(job, |spec| spec.task.container.image = "job:2".to_owned());
        leader.bed.settle();
        leader.bed.end(leader.bed.wanted(job).iter().find(|task| task.iteration == 2).unwrap().id, TaskState::Complete);
        leader.bed.settle();
        leader.bed.advance(Duration::from_millis(10));
        let update = Change::Update { object: Object::Service(first), expect: leader.bed.view().service(job).unwrap().meta.version };
        leader.bed.apply(vec![update, Change::Service(job, ServiceStep::Restored { is_undo: false, runs: false, revision: None })]);
        leader.bed.settle();
    }
    leader.lease_step(Step::Enter(Phase::Revoked { is_forced: false }));
    leader.lease_step(Step::Promote);
    assert_eq!([earlier, recent].map(|job| leader.runs(job)), [2, 3]);
}

#[test]
fn a_new_leader_takes_the_loss_from_the_age_of_the_copy() {
    for (age, lost) in [(Some(41), Some(28)), (Some(3_600), Some(62)), (None, None)] {
        let mut leader = Leader::protected();
        leader.bed.advance(Duration::from_secs(4_000));
        let job = leader.complete_job(10, &["db"], true);
        leader.bed.advance(Duration::from_secs(30));
        leader.lease_step(Step::Enter(Phase::Revoked { is_forced: false }));
        let mut facts = Facts { step: Some(Step::Promote), lag: None, ..leader.facts(&leader.record()) };
        let report = facts.reports.get_mut(&node_id(2)).unwrap();
        (report.lag, report.copy_age) = (Some(Duration::from_secs(4)), age.map(Duration::from_secs));
        leader.bed.apply(next(&leader.bed.view(), leader.bed.now, &leader.record(), &facts));
        leader.run();
        assert_eq!((leader.set().succession.unwrap().lost_seconds(), leader.runs(job)), (lost, if age.is_some() { 2 } else { 1 }));
    }
}
