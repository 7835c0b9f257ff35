//! An owner that asks to leave hands its volumes over first.

use super::*;
use crate::nodes::departure::{Departure, assess, begin_drain};

fn departure(leader: &Leader) -> Departure {
    let view = leader.bed.view();
    assess(&view, leader.bed.now, view.node(node_id(1)).unwrap())
}

#[test]
fn an_owner_leaves_after_the_handover() {
    let mut leader = Leader::protected();
    let waiting = Departure::Waiting("volume data is being handed over to its standby".to_owned());
    assert_eq!(departure(&leader), waiting);
    leader.bed.apply(Vec::from_iter(begin_drain(leader.bed.view().node(node_id(1)).unwrap())));
    leader.run();
    assert_eq!((leader.set().state(), departure(&leader)), ("handing-over", waiting));
    leader.lease_step(Step::Promote);
    assert_eq!((leader.node_of_db(), departure(&leader)), (vec![2], Departure::Ready));
}

#[test]
fn an_owner_whose_standby_cannot_take_over_is_refused() {
    let mut leader = Leader::protected();
    leader.bed.update_node(2, |spec| spec.availability = Availability::Pause);
    assert!(matches!(departure(&leader), Departure::Refused { fix, .. } if fix.contains("--move-volumes")));
}
