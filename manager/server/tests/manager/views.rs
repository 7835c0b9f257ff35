//! Tests of network views. Each node gets its own view before the assignments that need it, and a
//! task is only told to stop once no node routes to it.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use cluster_api::pb;
use cluster_manager::{Clock, ManagerConfig, SystemClock};
use cluster_types::{Timestamp, ViewItem, ViewKey};

use crate::agent::Agent;
use crate::testbed::{TestBed, spec};

/// Starts two workers and their agents.
async fn two_workers(bed: &TestBed) -> [Agent; 2] {
    let (first, second) = (bed.join("w1").await, bed.join("w2").await);
    let agents = [Agent::start("w1", "n", bed.channel(&first)), Agent::start("w2", "n", bed.channel(&second))];
    bed.until_ready("w1").await;
    bed.until_ready("w2").await;
    agents
}

fn published(name: &str, replicas: u64) -> pb::ServiceSpec {
    let mut spec = spec(name, replicas);
    spec.ports = vec![pb::PublishedPort { target: 80, published: 8080, ..Default::default() }];
    spec
}

async fn create(bed: &TestBed, spec: pb::ServiceSpec) {
    bed.control.clone().create_service(pb::CreateServiceRequest { spec: Some(spec), ..Default::default() }).await.unwrap();
}

async fn scale(bed: &TestBed, spec: pb::ServiceSpec) {
    let request = pb::UpdateServiceRequest { reference: spec.name.clone(), spec: Some(spec), ..Default::default() };
    bed.control.clone().update_service(request).await.unwrap();
}

/// Returns the addresses of the tasks that should be running.
async fn addresses(bed: &TestBed, service: &str) -> BTreeSet<Ipv4Addr> {
    let tasks = bed.tasks(service).await.into_iter().filter(|task| task.desired() == pb::DesiredState::DesiredRunning);
    tasks.flat_map(|task| task.addresses).map(|has| has.address.parse().unwrap()).collect()
}

fn endpoints(agent: &Agent, service: &str) -> BTreeSet<Ipv4Addr> {
    agent.told.lock().unwrap().endpoints(service).into_iter().collect()
}

/// Returns the number of tasks that an agent was told to stop.
fn told_to_stop(agent: &Agent) -> usize {
    agent.told.lock().unwrap().stopped.len()
}

#[tokio::test(flavor = "multi_thread")]
async fn every_node_receives_all_endpoints_and_its_networks_before_its_tasks() {
    let bed = TestBed::new().await;
    let agents = two_workers(&bed).await;
    create(&bed, published("web", 4)).await;
    bed.until_running("web", 4).await;
    let wanted = addresses(&bed, "web").await;
    assert_eq!(wanted.len(), 4);
    for agent in &agents {
        bed.until("all endpoints are shown", async || endpoints(agent, "web") == wanted).await;
        let seen = agent.told.lock().unwrap();
        assert!(!seen.surprised, "an assignment came before its network");
        assert!(matches!(seen.view.get(&ViewKey::Own).map(|item| &**item), Some(ViewItem::Own(own)) if own.number > 0));
        assert!(seen.view.keys().any(|key| matches!(key, ViewKey::Peer(_))), "{:?}", seen.view.keys());
    }
    scale(&bed, published("web", 1)).await;
    bed.until("one is left", async || addresses(&bed, "web").await.len() == 1).await;
    let wanted = addresses(&bed, "web").await;
    for agent in &agents {
        bed.until("the others are gone", async || endpoints(agent, "web") == wanted).await;
    }
    assert_eq!(agents.each_ref().map(|agent| agent.told.lock().unwrap().endpoint_deltas > 0), [true, true]);
    let stopped = async || agents.iter().map(told_to_stop).sum::<usize>() == 3;
    bed.until("they are told to stop", stopped).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_nodes_view_omits_unrelated_services_and_networks() {
    let bed = TestBed::new().await;
    let [first, second] = two_workers(&bed).await;
    let mut pinned = spec("web", 1);
    pinned.task.as_mut().unwrap().placement.as_mut().unwrap().constraints = vec!["node.hostname==w1".into()];
    create(&bed, pinned).await;
    bed.until_running("web", 1).await;
    bed.until("its own node sees it", async || endpoints(&first, "web").len() == 1).await;
    let seen = second.told.lock().unwrap();
    assert!(seen.views > 0 && !seen.view.keys().any(|key| matches!(key, ViewKey::Service(_) | ViewKey::Network(_))), "{:?}", seen.view);
}

/// A clock that stands still, so that no grace period expires.
struct FrozenClock(SystemClock);

impl Clock for FrozenClock {
    fn now(&self) -> Timestamp {
        Timestamp(1_000_000)
    }

    fn advance_to(&self, _: Timestamp) {}

    fn wall(&self) -> Timestamp {
        self.0.wall()
    }
}

/// Runs a service on two nodes, one of which does not acknowledge views. Then scales it down to one
/// task and waits until both nodes have received the new view.
async fn draining(bed: &TestBed) -> [Agent; 2] {
    let agents = two_workers(bed).await;
    create(bed, published("web", 2)).await;
    bed.until_running("web", 2).await;
    agents[1].told.lock().unwrap().silent = true;
    scale(bed, published("web", 1)).await;
    for agent in &agents {
        bed.until("the task is out of the view", async || endpoints(agent, "web").len() == 1).await;
    }
    agents
}

#[tokio::test(flavor = "multi_thread")]
async fn a_task_is_stopped_only_after_every_node_acknowledges_its_endpoint_removal() {
    let bed = TestBed::with(ManagerConfig { clock: Arc::new(FrozenClock(SystemClock::default())), ..ManagerConfig::default() }).await;
    let agents = draining(&bed).await;
    // Wait long enough for a manager that did not wait for acknowledgments to stop the task.
    tokio::time::sleep(Duration::from_millis(500)).await;
    assert_eq!(agents.iter().map(told_to_stop).sum::<usize>(), 0, "told before all nodes have applied it");
    agents[1].resume_acks().await;
    bed.until("it is told to stop", async || agents.iter().map(told_to_stop).sum::<usize>() == 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_acknowledgment_delays_a_task_stop_only_for_the_grace_period() {
    let bed = TestBed::new().await;
    let agents = draining(&bed).await;
    bed.until("it is told to stop", async || agents.iter().map(told_to_stop).sum::<usize>() == 1).await;
    assert!(agents[1].told.lock().unwrap().silent);
}

#[tokio::test(flavor = "multi_thread")]
async fn in_a_large_cluster_a_node_gets_all_endpoints_of_a_large_service_only_on_demand() {
    let bed = TestBed::new().await;
    let [current, _quiet] = two_workers(&bed).await;
    let busy = Agent::start("w3", "n", bed.channel(&bed.join("w3").await));
    bed.until_ready("w3").await;
    for number in 4..=100 {
        bed.join(&format!("w{number}")).await;
    }
    let mut large = published("web", 1_001);
    large.task.as_mut().unwrap().placement.as_mut().unwrap().max_per_node = 30;
    create(&bed, large).await;
    bed.until_running("web", 90).await;
    let id = bed.tasks("web").await.remove(0).service;
    for (agent, demand) in
        [(&current, pb::Demand { needs_all: true, ..Default::default() }), (&busy, pb::Demand { rate: 60, ..Default::default() })]
    {
        bed.until("it has its group", async || (1..90).contains(&endpoints(agent, "web").len())).await;
        agent.send(pb::agent_message::Item::Demands(pb::Demands { services: [(id.clone(), demand)].into() })).await;
        bed.until("it has all endpoints", async || endpoints(agent, "web").len() == 90).await;
    }
}
