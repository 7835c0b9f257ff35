//! Tests of states that were written while the cluster's time was wrong.

use std::sync::Arc;
use std::time::Duration;

use cluster_types::alert::Silence;
use cluster_types::certificate::OrderBackoff;
use cluster_types::*;

use super::correct;
use crate::testbed::{Testbed, node_id, spec};

const MINUTE: Duration = Duration::from_secs(60);
const DAYS: Duration = Duration::from_secs(4 * 86_400);

/// Begins a term at `now`, and checks that the next one would find nothing left to correct.
fn begin_term(bed: &mut Testbed, now: Timestamp) {
    bed.now = now;
    bed.apply(correct(&bed.view(), now));
    assert_eq!(correct(&bed.view(), now), []);
}

#[test]
fn a_scheduled_job_is_due_at_its_next_real_time() {
    let mut bed = Testbed::new(1);
    let schedule = Some(Schedule { cron: "* * * * *".to_owned(), time_zone: "UTC".to_owned(), overlap: OverlapPolicy::Forbid });
    let right = bed.now;
    bed.advance(DAYS);
    let id = bed.create(1, ServiceSpec { schedule, mode: ServiceMode::ReplicatedJob { max_concurrent: 1, total: 1 }, ..spec("job", 0) });
    bed.pass();
    assert_eq!(correct(&bed.view(), bed.now), []);
    begin_term(&mut bed, right);
    assert!(bed.view().service(id).unwrap().job.as_ref().unwrap().next.unwrap() <= right.plus(2 * MINUTE));
}

#[test]
fn the_deadline_of_an_update_starts_again_after_a_jump_in_either_direction() {
    let mut bed = Testbed::new(1);
    let (id, right) = (bed.create(1, spec("web", 1)), bed.now);
    bed.settle();
    bed.update(id, |spec| spec.task.force_update += 1);
    bed.pass();
    for now in [right.plus(DAYS), right] {
        begin_term(&mut bed, now);
        assert_eq!(bed.view().service(id).unwrap().update.as_ref().unwrap().progressed, now);
    }
}

#[test]
fn silences_certificates_and_lost_nodes_do_not_wait_for_the_wrong_date() {
    let mut bed = Testbed::new(1);
    let right = bed.now;
    bed.advance(DAYS);
    let backoff = OrderBackoff { since: bed.now, retry_at: bed.now.plus(MINUTE), ..OrderBackoff::default() };
    let contents = [
        NamedContent::Silence(Silence { target: None, rule: None, until: bed.now.plus(MINUTE) }),
        NamedContent::Certificate(Certificate { backoff: Some(backoff), ..Certificate::default() }.into()),
    ];
    for (id, content) in (1..).map(NamedId::from_bits).zip(contents) {
        let named = Named { meta: Meta::default(), id, name: "a.test".to_owned(), labels: [].into(), author: Author::default(), content };
        bed.apply(vec![Change::Create(Object::Named(Arc::new(named)))]);
    }
    bed.set_node(1, NodeState::Down);
    begin_term(&mut bed, right);
    let view = bed.view();
    let content = |number| &view.named(NamedId::from_bits(number)).unwrap().content;
    assert_eq!(content(1).silence().unwrap().until, right.plus(MINUTE));
    assert_eq!(content(2).certificate().unwrap().backoff.as_ref().unwrap().retry_at, right);
    assert_eq!(view.node(node_id(1)).unwrap().status.since, right);
}
