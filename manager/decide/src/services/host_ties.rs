//! Records the node on which each replica with a writable host path has run, so that its next task finds that data
//! even after the service has been scaled to zero or removed.

use std::collections::BTreeSet;
use std::sync::Arc;

use cluster_types::host_use::{HostTie, needs_host_data, written_paths};
use cluster_types::{Change, IdStream, Meta, Named, NamedContent, ONE_OFF_LABEL, Object, Service};

use crate::base::draft::Draft;
use crate::queries::{host_ties, users};

/// Brings the records of the changed services up to date.
pub(crate) fn step(draft: &mut Draft<'_>) {
    let view = draft.view;
    for service in draft.services_due().into_iter().filter_map(|id| view.service(id)) {
        let has_paths = written_paths(&service.spec).next().is_some() && !service.spec.mode.is_global();
        if !has_paths || service.spec.labels.contains_key(ONE_OFF_LABEL) {
            continue;
        }
        for slot in BTreeSet::from_iter(view.tasks_of_service(service.id).map(|task| task.slot)) {
            if let Some(tie) = host_ties::of_tasks(view, &service.spec.name, slot) {
                store(draft, service, tie);
            }
        }
    }
}

/// A service that may start empty gets no record. One that it has from before still follows its tasks.
fn store(draft: &mut Draft<'_>, service: &Service, tie: HostTie) {
    let (spec, slot, content) = (&service.spec, tie.slot, NamedContent::HostTie(tie));
    let change = match host_ties::record(draft.view, &spec.name, slot) {
        Some(known) if known.content == content => return,
        Some(known) => Change::Update { object: Object::Named(Arc::new(Named { content, ..known.clone() })), expect: known.meta.version },
        None if !needs_host_data(spec) => return,
        None => {
            let (id, name) = (IdStream::new(slot, !service.id.bits()).next_id(), host_ties::record_name(&spec.name, slot));
            let named = Named { meta: Meta::default(), id, name, labels: [].into(), author: users::creator(spec), content };
            Change::Create(Object::Named(Arc::new(named)))
        }
    };
    draft.push(change);
    // A rejected change produces no event.
    draft.recheck_service(service.id);
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use cluster_types::*;

    use super::*;
    use crate::testbed::{Testbed, node, with_host_path};

    fn cluster(nodes: u128) -> Testbed {
        let mut bed = Testbed::new(0);
        for number in 1..=nodes {
            let mut node = node(number);
            node.description.format = cluster_types::FormatVersion::CURRENT;
            bed.apply(vec![Change::Create(Object::Node(Arc::new(node)))]);
        }
        bed
    }

    fn settle(bed: &mut Testbed) {
        for _ in 0..30 {
            bed.pass();
            bed.agents();
            bed.advance(Duration::from_secs(5));
        }
    }

    fn nodes_of(bed: &Testbed, service: ServiceId) -> Vec<u128> {
        bed.running(service).into_keys().collect()
    }

    /// Starts a database on node 2, although the scheduler prefers node 1.
    fn database(bed: &mut Testbed, edit: impl FnOnce(&mut ServiceSpec)) -> ServiceId {
        let mut spec = with_host_path("db", "/srv/db");
        edit(&mut spec);
        bed.update_node(1, |node| node.availability = Availability::Pause);
        let db = bed.create(1, spec);
        settle(bed);
        bed.update_node(1, |node| node.availability = Availability::Active);
        settle(bed);
        assert_eq!(nodes_of(bed, db), [2]);
        db
    }

    #[test]
    fn a_replica_waits_for_a_host_that_is_down_drained_or_removed() {
        let events: [fn(&mut Testbed); 3] = [
            |bed| bed.set_node(2, NodeState::Down),
            |bed| bed.update_node(2, |node| node.availability = Availability::Drain),
            |bed| bed.remove(ObjectKey::Node(NodeId::from_bits(2))),
        ];
        for event in events {
            let mut bed = cluster(2);
            let db = database(&mut bed, |_| {});
            event(&mut bed);
            settle(&mut bed);
            assert!(bed.view().tasks_of_service(db).all(|task| task.node != Some(NodeId::from_bits(1))));
        }
    }

    #[test]
    fn the_tie_outlives_the_service_and_follows_a_constraint() {
        let mut bed = cluster(2);
        let db = database(&mut bed, |_| {});
        bed.remove(ObjectKey::Service(db));
        settle(&mut bed);
        let db = bed.create(2, with_host_path("db", "/srv/db"));
        settle(&mut bed);
        assert_eq!(nodes_of(&bed, db), [2]);

        bed.update(db, |spec| spec.task.placement.constraints.push("node.hostname==node-1".parse().unwrap()));
        settle(&mut bed);
        bed.remove(ObjectKey::Service(db));
        bed.update_node(1, |node| node.availability = Availability::Pause);
        settle(&mut bed);
        let db = bed.create(3, with_host_path("db", "/srv/db"));
        settle(&mut bed);
        let reason = bed.wanted(db)[0].status.error.clone().unwrap();
        assert!(reason.starts_with("its data in /srv/db is on node-1, which is paused"), "{reason}");
    }

    #[test]
    fn a_path_that_is_read_only_or_may_start_empty_ties_nothing() {
        let edits: [fn(&mut ServiceSpec); 2] = [
            |spec| spec.task.container.mounts[0].read_only = true,
            |spec| spec.task.on_node_lost = NodeLossPolicy::Fresh { after: Duration::ZERO },
        ];
        for edit in edits {
            let mut bed = cluster(2);
            let db = database(&mut bed, edit);
            bed.set_node(2, NodeState::Down);
            settle(&mut bed);
            assert_eq!(nodes_of(&bed, db), [1]);
        }
    }

    #[test]
    fn the_services_of_a_stack_that_share_a_path_share_its_host() {
        let mut bed = cluster(3);
        let labels = || [(STACK_LABEL.to_owned(), "shop".to_owned())].into();
        let web = bed.create(1, ServiceSpec { labels: labels(), ..with_host_path("web", "/srv/shop") });
        let worker = bed.create(2, ServiceSpec { labels: labels(), ..with_host_path("worker", "/srv/shop/uploads") });
        settle(&mut bed);
        assert_eq!((nodes_of(&bed, web).len(), nodes_of(&bed, web)), (1, nodes_of(&bed, worker)));
    }
}
