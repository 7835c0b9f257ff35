//! Tests of which state changes produce user-facing events.

use std::sync::Arc;
use std::time::Duration;

use cluster_types::*;

use super::{ACTIONS, NameCache, TYPES, UserEvent};
use crate::testbed::{Testbed, node_id, spec};

/// Returns the events since the last call.
fn take_events(bed: &mut Testbed) -> Vec<UserEvent> {
    let mut names = NameCache::of(&bed.view());
    let events = std::mem::take(&mut bed.events);
    // The names of objects that have since been removed come from the state changes.
    events.iter().for_each(|event| names.apply_event(event));
    events.iter().filter_map(|event| UserEvent::of(event, &names)).collect()
}

fn lines(bed: &mut Testbed) -> Vec<String> {
    take_events(bed).iter().map(|news| format!("{} {} {}", news.about.kind().noun(), news.name, news.words)).collect()
}

/// Returns a converged cluster with no pending events.
fn started_cluster(nodes: u128) -> Testbed {
    let mut bed = Testbed::new(nodes);
    bed.settle();
    bed.events.clear();
    bed
}

#[test]
fn a_service_emits_events_from_creation_to_removal() {
    let mut bed = started_cluster(1);
    let web = bed.create(1, spec("web", 1));
    bed.settle();
    assert_eq!(
        lines(&mut bed),
        ["service web created: 1 task of web:1", "task web.1 was assigned to node-1", "task web.1 is running on node-1"]
    );
    bed.update(web, |spec| spec.mode = ServiceMode::Replicated { replicas: 2 });
    bed.settle();
    let scaled = ["service web updated: 1 task -> 2 tasks", "task web.2 was assigned to node-1", "task web.2 is running on node-1"];
    assert_eq!(lines(&mut bed), scaled);
    bed.remove(ObjectKey::Service(web));
    bed.settle();
    assert_eq!(lines(&mut bed), ["service web removed", "task web.1 was stopped on node-1", "task web.2 was stopped on node-1"]);
}

#[test]
fn a_failed_task_emits_its_exit_code_followed_by_events_for_its_replacement() {
    let mut bed = started_cluster(1);
    let web = bed.create(1, spec("web", 1));
    bed.settle();
    bed.events.clear();
    bed.end(bed.wanted(web)[0].id, TaskState::Failed);
    bed.settle();
    let news = take_events(&mut bed);
    assert_eq!(news[0].words, "failed on node-1: exit code 1");
    assert!(news[0].facts.contains(&("exitCode", "1".to_owned())));
    assert_eq!(news.iter().map(|news| news.action).collect::<Vec<_>>(), ["failed", "assigned", "running"]);
}

#[test]
fn a_failed_update_emits_events_with_its_author_and_outcome() {
    let mut bed = started_cluster(1);
    let web = bed.create(1, spec("web", 1));
    bed.settle();
    bed.events.clear();
    bed.broken.insert("web:2".to_owned());
    let mut service = Service::clone(bed.view().service(web).unwrap());
    let expect = service.meta.version;
    let change = Arc::make_mut(&mut service.spec);
    change.task.container.image = "web:2@sha256:00".to_owned();
    change.task.container.env = vec!["PASSWORD=secret".to_owned()];
    change.labels.insert("shop.team".to_owned(), "web".to_owned());
    bed.broken.insert("web:2@sha256:00".to_owned());
    service.author = Author { by: "operator".to_owned(), message: "friday".to_owned() };
    bed.apply(vec![Change::Update { object: Object::Service(Arc::new(service)), expect }]);
    for _ in 0..50 {
        bed.pass();
        bed.agents();
        bed.advance(Duration::from_secs(1));
    }
    let told = lines(&mut bed);
    assert_eq!(told[0], "service web updated: image web:1 -> web:2, labels[shop.team], env (by operator: friday)");
    assert!(told.iter().any(|line| line.starts_with("service web update paused: ")), "{told:#?}");
    assert!(!told.iter().any(|line| line.contains("secret") || line.contains("sha256")), "{told:#?}");
}

#[test]
fn a_node_emits_events_on_disconnect_reconnect_drain_and_removal() {
    let mut bed = started_cluster(2);
    bed.set_node(2, NodeState::Disconnected);
    bed.set_node(2, NodeState::Disconnected);
    bed.set_node(2, NodeState::Ready);
    bed.update_node(2, |spec| spec.availability = Availability::Drain);
    bed.remove(ObjectKey::Node(node_id(2)));
    let told = lines(&mut bed);
    let expected =
        ["node node-2 is disconnected", "node node-2 is ready", "node node-2 availability active -> drain", "node node-2 removed"];
    assert_eq!(told, expected);
}

#[test]
fn internal_bookkeeping_produces_no_events() {
    let mut bed = started_cluster(3);
    let described = NodeDescription { hostname: "node-1".into(), ..NodeDescription::default() };
    let status = NodeStatus { state: NodeState::Ready, certified: Timestamp(9), address: "10.0.0.9".into(), ..NodeStatus::default() };
    let network = NodeNetwork { repairs: 3, ..NodeNetwork::default() };
    let steps = [NodeStep::Describe(described), NodeStep::Status(status), NodeStep::Network(network)];
    bed.apply(steps.map(|step| Change::Node(node_id(1), step)).into());
    assert!(!bed.events.is_empty());
    assert_eq!(lines(&mut bed), [] as [&str; 0]);
}

/// Event filters are validated against `TYPES` and `ACTIONS`, so both must be complete.
#[test]
fn every_event_has_a_known_type_and_action_and_uses_names_instead_of_ids() {
    let mut bed = Testbed::new(3);
    bed.broken.insert("broken".to_owned());
    let mut broken = spec("broken", 2);
    broken.task.container.image = "broken".to_owned();
    let ids = [bed.create(1, spec("web", 4)), bed.create(2, broken)];
    for _ in 0..20 {
        bed.pass();
        bed.agents();
        bed.advance(Duration::from_secs(1));
    }
    bed.set_node(1, NodeState::Down);
    bed.pass();
    ids.iter().for_each(|id| bed.remove(ObjectKey::Service(*id)));
    bed.settle();
    let mut names = NameCache::default();
    let mut count = 0;
    for event in &bed.events {
        names.apply_event(event);
        let Some(news) = UserEvent::of(event, &names) else { continue };
        assert!(TYPES.contains(&news.about.kind().noun()) && ACTIONS.contains(&news.action), "{news:?}");
        assert!(!news.words.contains("0000") && !news.name.contains("0000"), "an ID instead of a name: {news:?}");
        count += 1;
    }
    assert!(count > 20, "{count}");
}

#[test]
fn a_task_event_relates_to_its_service_and_its_node() {
    let mut bed = started_cluster(1);
    bed.create(1, spec("web", 1));
    bed.settle();
    let news = take_events(&mut bed);
    let task = news.last().unwrap();
    for fact in [("service", "web".to_owned()), ("node", "node-1".to_owned()), ("node.id", node_id(1).to_string())] {
        assert!(task.facts.contains(&fact) && !news[0].facts.contains(&fact), "{fact:?}");
    }
}

#[test]
fn a_comparison_is_an_event_of_its_service_and_a_stack_names_no_revision() {
    use crate::planning::release::tests::{begin_deploy, cluster, finish, stack_of_images};
    let mut bed = cluster();
    for image in ["web:1", "broken"] {
        bed.events.clear();
        begin_deploy(&mut bed, &stack_of_images("shop", &[("web", image)]));
        finish(&mut bed);
    }
    let lines = lines(&mut bed);
    let has = |text: &str| lines.iter().any(|line| line.contains(text));
    assert!(has("shop-web may be broken: comparing") && has("rolling back to an earlier release"), "{lines:?}");
    assert!(!has("earlier-") && !has("current-") && !has("revision"), "{lines:?}");
}
