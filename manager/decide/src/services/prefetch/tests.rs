//! Tests of which nodes prefetch which image during complete updates on the simulated cluster.

use std::time::Duration;

use cluster_types::*;

use super::*;
use crate::testbed::{Testbed, node_id, spec};

/// The dispatcher's incremental plan, compared at each step with the plan that a new leader would
/// compute.
struct Watch {
    ahead: PrefetchPlan,
    seen: usize,
}

impl Watch {
    fn of(bed: &Testbed) -> Self {
        Self { ahead: PrefetchPlan::of(&bed.view()), seen: bed.events.len() }
    }

    /// Applies the new events and returns the numbers of the nodes that have an image to prefetch.
    fn poll(&mut self, bed: &Testbed) -> BTreeSet<u128> {
        let view = bed.view();
        let before: BTreeMap<NodeId, _> = view.nodes().map(|node| (node.id, self.ahead.images_for(node.id))).collect();
        let changed = self.ahead.apply_events(&view, &bed.events[self.seen..]);
        self.seen = bed.events.len();
        let anew = PrefetchPlan::of(&view);
        for (node, before) in before {
            let wanted = self.ahead.images_for(node);
            assert_eq!(wanted, anew.images_for(node), "every leader computes the same plan");
            assert_eq!(changed.contains(&node), before != wanted, "exactly the nodes whose list changed are notified");
        }
        view.nodes().filter(|node| !self.ahead.images_for(node.id).is_empty()).map(|node| node.id.bits()).collect()
    }
}

/// Creates a converged service and starts watching its prefetch plan.
fn settled(nodes: u128, replicas: u64) -> (Testbed, ServiceId, Watch) {
    let mut bed = Testbed::new(nodes);
    let web = bed.create(1, spec("web", replicas));
    bed.settle();
    let watch = Watch::of(&bed);
    (bed, web, watch)
}

fn update(bed: &mut Testbed, web: ServiceId, image: &str) {
    bed.update(web, |spec| spec.task.container.image = image.to_owned());
    bed.pass();
}

#[test]
fn nodes_prefetch_the_image_before_their_update_and_only_a_few_at_a_time() {
    for (nodes, replicas) in [(20, 20), (20, 8), (3, 30)] {
        let (mut bed, web, mut watch) = settled(nodes, replicas);
        bed.update(web, |spec| spec.task.container.image = "web:2".to_owned());
        let (mut asked, mut most, mut late) = (BTreeSet::new(), 0, BTreeSet::new());
        bed.settle_checked(|bed| {
            let view = bed.view();
            let comes = view.tasks_of_service(web).filter(|task| view.spec_of(task).unwrap().task.container.image == "web:2");
            let nodes: BTreeSet<u128> = comes.filter_map(|task| task.node).map(|node| node.bits()).collect();
            late.extend(nodes.difference(&asked).copied().filter(|_| !asked.is_empty()));
            let now = watch.poll(bed);
            most = most.max(now.len());
            asked.extend(now);
        });
        assert_eq!(late, BTreeSet::new(), "{replicas} on {nodes}: no node gets a task before it was asked to prefetch the image");
        assert_eq!(asked.len() as u128, nodes.min(replicas.into()), "no node prefetches needlessly");
        assert!(most <= MIN_LOOKAHEAD_NODES + 1, "{most} at once");
        assert_eq!(watch.poll(&bed), BTreeSet::new(), "nothing is left after the update");
    }
}

#[test]
fn higher_update_parallelism_prefetches_on_more_nodes() {
    let (mut bed, web, mut watch) = settled(40, 40);
    bed.update(web, |spec| spec.update.parallelism = 4);
    update(&mut bed, web, "web:2");
    assert_eq!(watch.poll(&bed).len(), 4 + 3 * 4, "the batch in flight and the next three");
}

#[test]
fn a_node_that_will_not_run_the_image_does_not_prefetch_it() {
    let (mut bed, web, mut watch) = settled(5, 5);
    update(&mut bed, web, "web:2");
    assert_eq!(watch.poll(&bed), BTreeSet::from([1, 2, 3, 4, 5]));
    bed.set_node(5, NodeState::Disconnected);
    assert_eq!(watch.poll(&bed).len(), 5, "it may be back in a moment");
    bed.set_node(5, NodeState::Down);
    assert_eq!(watch.poll(&bed), BTreeSet::from([1, 2, 3, 4]));
    bed.set_node(5, NodeState::Ready);
    bed.update_node(4, |node| node.availability = Availability::Drain);
    assert_eq!(watch.poll(&bed), BTreeSet::from([1, 2, 3, 5]));
    bed.update(web, |spec| spec.task.placement.constraints.push("node.hostname!=node-3".parse().unwrap()));
    assert_eq!(watch.poll(&bed), BTreeSet::from([1, 2, 5]));
    let gone = bed.wanted(web).into_iter().find(|task| task.node == Some(node_id(2))).unwrap();
    bed.apply(vec![Change::Task(gone.id, TaskStep::Desire(DesiredState::Shutdown))]);
    assert_eq!(watch.poll(&bed), BTreeSet::from([1, 5]));
    bed.remove(ObjectKey::Service(web));
    assert_eq!(watch.poll(&bed), BTreeSet::new());
}

#[test]
fn a_paused_update_keeps_its_prefetches_and_a_newer_update_replaces_them() {
    let (mut bed, web, mut watch) = settled(4, 4);
    bed.broken.insert("web:2".to_owned());
    bed.update(web, |spec| spec.task.container.image = "web:2".to_owned());
    let is_paused = |bed: &Testbed| bed.view().service(web).unwrap().update.as_ref().is_some_and(|it| it.state == UpdateState::Paused);
    while !is_paused(&bed) {
        bed.pass();
        watch.poll(&bed);
        bed.agents();
        bed.advance(Duration::from_millis(100));
    }
    let image = |watch: &Watch, node| watch.ahead.images_for(node_id(node)).values().map(|ahead| ahead.image.clone()).collect::<Vec<_>>();
    watch.poll(&bed);
    assert_eq!(image(&watch, 4), ["web:2"]);
    update(&mut bed, web, "web:3");
    watch.poll(&bed);
    assert_eq!(image(&watch, 4), ["web:3"]);
    bed.settle_checked(|bed| drop(watch.poll(bed)));
    assert_eq!(watch.poll(&bed), BTreeSet::new());
}

#[test]
fn the_same_image_is_not_fetched_again() {
    let (mut bed, web, mut watch) = settled(4, 4);
    bed.update(web, |spec| spec.task.force_update += 1);
    bed.settle_checked(|bed| assert_eq!(watch.poll(bed), BTreeSet::new()));
}
