//! Tests of how an import and a host that leaves change the agenda.

use super::*;
use crate::storage::volume::marks::{before_import, before_leave};

#[test]
fn an_import_is_reported_until_the_backup_that_follows_the_start_of_the_service() {
    let ((mut bed, db), back_up) = (cluster(|_| {}), Job::BackUp(TARGET, subject()));
    let scale = |bed: &mut Testbed, replicas| {
        bed.update(db, |spec| spec.mode = ServiceMode::Replicated { replicas });
        bed.settle();
    };
    scale(&mut bed, 0);
    store(&mut bed, "empty");
    bed.now = bed.now.plus(HOUR / 2);
    bed.apply(Vec::from_iter(before_import(&bed.view(), bed.now, &volume(&bed)).unwrap()));
    assert!(problems(&bed.view())[0].what.ends_with("no backup from after its last import"));
    assert_eq!(due_in(&bed, &back_up), Some(HOUR / 2));
    scale(&mut bed, 1);
    assert!(due_in(&bed, &back_up).unwrap() <= HOUR / 60);
    store(&mut bed, "imported");
    assert_eq!((due_in(&bed, &back_up), problems(&bed.view())), (Some(HOUR), Vec::new()));
}

#[test]
fn the_delay_of_a_restore_applies_to_a_host_that_has_left_but_not_to_one_that_was_removed() {
    for (has_left, delay) in [(true, HOUR), (false, Duration::ZERO)] {
        let (mut bed, _) = cluster(|spec| spec.task.on_node_lost = NodeLossPolicy::Restore { after: HOUR });
        store(&mut bed, "a");
        if has_left {
            bed.apply(before_leave(&bed.view(), bed.now, home(&bed)));
        }
        bed.apply(vec![Change::Remove { key: ObjectKey::Node(home(&bed)), expect: None }]);
        assert_eq!(due_in(&bed, &Job::Restore(volume(&bed).id)), Some(delay));
    }
}

#[test]
fn an_earlier_departure_does_not_delay_the_restore_from_another_node() {
    let (mut bed, db) = cluster(|spec| spec.task.on_node_lost = NodeLossPolicy::Restore { after: HOUR });
    bed.update(db, |spec| spec.mode = ServiceMode::Replicated { replicas: 0 });
    bed.settle();
    store(&mut bed, "a");
    let (id, first, second) = (volume(&bed).id, home(&bed), node_id(home(&bed).bits() % 3 + 1));
    let remove = |node| Change::Remove { key: ObjectKey::Node(node), expect: None };
    bed.apply(before_leave(&bed.view(), bed.now, first));
    for change in [remove(first), Change::Named(id, NamedStep::Place(second)), remove(second)] {
        bed.apply(vec![change]);
    }
    assert_eq!(due_in(&bed, &Job::Restore(id)), Some(Duration::ZERO));
}
