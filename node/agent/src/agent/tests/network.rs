//! Tests of how sessions carry network views and data path reports.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU32, Ordering};

use async_trait::async_trait;
use cluster_types::{EndpointDelta, NetworkId, NetworkView, NodeNetwork, ServiceId, Version, ViewItem, ViewItems, ViewKey};

use super::*;
use crate::DataPath;

/// A data path that records the names of the applied networks and fails a configured number of
/// times.
struct FakePath {
    carries: Mutex<Vec<String>>,
    refusals: AtomicU32,
    report: watch::Sender<NodeNetwork>,
}

#[async_trait]
impl DataPath for FakePath {
    async fn apply(&self, items: &Arc<ViewItems>, _: Version) -> Result<(), String> {
        if self.refusals.fetch_update(Ordering::SeqCst, Ordering::SeqCst, |left| left.checked_sub(1)).is_ok() {
            return Err("the kernel refuses".to_owned());
        }
        let name = |item: &Arc<ViewItem>| if let ViewItem::Network(network) = &**item { network.name.clone() } else { String::new() };
        *self.carries.lock().unwrap() = items.values().map(name).collect();
        Ok(())
    }

    fn report(&self) -> watch::Receiver<NodeNetwork> {
        self.report.subscribe()
    }
}

impl FakePath {
    fn new(refusals: u32) -> Arc<Self> {
        let report = watch::Sender::new(NodeNetwork::default());
        Arc::new(Self { carries: Mutex::default(), refusals: refusals.into(), report })
    }

    fn carries(&self) -> Vec<String> {
        self.carries.lock().unwrap().clone()
    }
}

async fn agent_over(lab: &Lab, path: &Arc<FakePath>) -> Agent {
    let config = AgentConfig { data_path: Arc::clone(path) as Arc<dyn DataPath>, ..config(lab.directory.path(), &[&lab.manager]) };
    Agent::start(config, Arc::clone(&lab.runtime) as Arc<dyn Runtime>).await.unwrap()
}

fn network(number: u128) -> Arc<ViewItem> {
    let (id, subnet) = (NetworkId::from_bits(number), "10.200.0.0/20".parse().unwrap());
    Arc::new(ViewItem::Network(NetworkView {
        id,
        name: format!("net-{number}"),
        subnet,
        internal: false,
        leased: Vec::new(),
        names: Default::default(),
    }))
}

fn view(full: bool, networks: &[u128]) -> SyncUpdate<ViewItem> {
    SyncUpdate { full, put: networks.iter().map(|number| network(*number)).collect(), remove: Vec::new() }
}

#[tokio::test]
async fn view_chunks_are_applied_together_and_acknowledged() {
    let (mut lab, path) = (Lab::new().await, FakePath::new(0));
    let _agent = agent_over(&lab, &path).await;
    let mut session = lab.manager.welcome(1).await;
    session.view(5, true, &view(true, &[1])).await;
    // Assignments do not wait for an incomplete view.
    session.assign(&full(vec![running(1)])).await;
    session.wait_for_state(task(1), TaskState::Running).await;
    assert_eq!(path.carries(), Vec::<String>::new());
    session.view(5, false, &view(false, &[2])).await;
    assert_eq!(session.applied().await, 5);
    assert_eq!(path.carries(), ["net-1", "net-2"]);
    let gone = SyncUpdate { remove: vec![ViewKey::Network(NetworkId::from_bits(1))], ..view(false, &[3]) };
    session.view(9, false, &gone).await;
    assert_eq!(session.applied().await, 9);
    assert_eq!(path.carries(), ["net-2", "net-3"]);
    // Nothing changed for this node, so only the version is sent.
    session.send(Item::Network(pb::NetworkPiece { version: 12, ..Default::default() })).await;
    assert_eq!(session.applied().await, 12);
}

#[tokio::test]
async fn a_view_the_data_path_rejects_is_retried_and_acknowledged_only_once_applied() {
    let (mut lab, path) = (Lab::new().await, FakePath::new(1));
    let _agent = agent_over(&lab, &path).await;
    let mut session = lab.manager.welcome(1).await;
    session.view(5, false, &view(true, &[1])).await;
    eventually("refused", || path.refusals.load(Ordering::SeqCst) == 0).await;
    assert_eq!(path.carries(), Vec::<String>::new());
    // The session continues in the meantime.
    session.assign(&full(vec![running(1)])).await;
    session.wait_for_state(task(1), TaskState::Running).await;
    assert_eq!(session.applied().await, 5);
    assert_eq!(path.carries(), ["net-1"]);
}

#[tokio::test]
async fn a_view_outlives_its_session_and_a_full_one_replaces_it() {
    let (mut lab, path) = (Lab::new().await, FakePath::new(0));
    let _agent = agent_over(&lab, &path).await;
    let mut session = lab.manager.welcome(1).await;
    session.view(5, false, &view(true, &[1, 2])).await;
    assert_eq!(session.applied().await, 5);
    // The session ends after the first chunk of an update.
    session.view(6, true, &view(false, &[4])).await;
    drop(session);
    let mut session = lab.manager.welcome(1).await;
    session.assign(&full(vec![running(1)])).await;
    session.wait_for_state(task(1), TaskState::Running).await;
    assert_eq!(path.carries(), ["net-1", "net-2"]);
    session.view(8, false, &view(true, &[2, 3])).await;
    // The new session acknowledges neither the old session's version nor the incomplete one.
    assert_eq!(session.applied().await, 8);
    assert_eq!(path.carries(), ["net-2", "net-3"]);
}

#[tokio::test]
async fn an_endpoint_delta_of_an_unknown_service_ends_the_session_and_applies_nothing() {
    let (mut lab, path) = (Lab::new().await, FakePath::new(0));
    let _agent = agent_over(&lab, &path).await;
    let mut session = lab.manager.welcome(1).await;
    session.view(5, false, &view(true, &[1])).await;
    assert_eq!(session.applied().await, 5);
    let endpoint_delta =
        EndpointDelta { service: ServiceId::from_bits(9), network: NetworkId::from_bits(1), gone: Vec::new(), come: Default::default() };
    let put = [pb::ViewItem::from(&*network(2)), endpoint_delta.into()].map(|item| prost::Message::encode_to_vec(&item).into());
    session.send(Item::Network(pb::NetworkPiece { version: 6, put: put.into(), ..Default::default() })).await;
    session.ended().await;
    assert_eq!(path.carries(), ["net-1"]);
}

#[tokio::test]
async fn reports_of_the_data_path_reach_every_session() {
    let (mut lab, path) = (Lab::new().await, FakePath::new(0));
    let _agent = agent_over(&lab, &path).await;
    path.report.send_modify(|report| report.repairs = 1);
    for repairs in 1..3 {
        let mut session = lab.manager.welcome(1).await;
        let Said::Network(first) = session.next().await else { panic!("no report of the data path") };
        assert_eq!((first.repairs, first.last_error), (repairs, None));
        path.report.send_modify(|report| (report.repairs, report.last_error) = (repairs + 1, Some("a link is gone".to_owned())));
        let Said::Network(second) = session.next().await else { panic!("no report of the data path") };
        assert_eq!((second.repairs, second.last_error.as_deref()), (repairs + 1, Some("a link is gone")));
        path.report.send_modify(|report| report.last_error = None);
        let Said::Network(third) = session.next().await else { panic!("no report of the data path") };
        assert_eq!(third.last_error, None);
    }
}

#[tokio::test]
async fn without_a_data_path_views_are_acknowledged_and_no_network_status_is_sent() {
    let mut lab = Lab::new().await;
    let _agent = lab.agent().await;
    let mut session = lab.manager.welcome(1).await;
    session.view(5, false, &view(true, &[1])).await;
    assert!(matches!(session.next().await, Said::NetworkApplied(pb::NetworkApplied { version: 5 })));
}

#[tokio::test]
async fn a_removed_node_clears_its_network_view() {
    let (mut lab, path) = (Lab::new().await, FakePath::new(0));
    let _agent = agent_over(&lab, &path).await;
    let mut session = lab.manager.welcome(1).await;
    session.view(5, false, &view(true, &[1])).await;
    session.applied().await;
    lab.manager.refuse((0..1000).map(|_| Status::from(cluster_api::ApiError::removed())));
    drop(session);
    eventually("the network view is cleared", || path.carries().is_empty()).await;
}
