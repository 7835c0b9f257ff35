//! Tests of managers that join, lead, leave and fail.

use std::time::Duration;

use cluster_api::status::{ApiError, code};
use cluster_api::{ApiErrorKind, pb};
use cluster_manager::{Clock, ManagerConfig, SystemClock};
use cluster_types::Timestamp;

use crate::agent::Agent;
use crate::testbed::{TestBed, WAIT_TIMEOUT};

const HOUR: Duration = Duration::from_secs(3600);

pub(crate) async fn three_managers() -> [TestBed; 3] {
    add_two_managers(TestBed::new().await).await
}

async fn add_two_managers(first: TestBed) -> [TestBed; 3] {
    let (second, third) = (first.join_manager("m2").await, first.join_manager("m3").await);
    // Wait on the followers as well, because they must continue without the leader.
    for bed in [&first, &second, &third] {
        until_voters(bed, 3).await;
    }
    [first, second, third]
}

async fn until_voters(bed: &TestBed, count: usize) {
    let waiting = async {
        while bed.manager.raft().membership().voters.len() != count {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(WAIT_TIMEOUT, waiting)
        .await
        .unwrap_or_else(|_| panic!("timed out waiting for {count} voters: {:?}", bed.manager.raft().membership()));
}

pub(crate) fn role(name: &str, role: pb::Role) -> pb::UpdateNodeRequest {
    pb::UpdateNodeRequest { reference: name.into(), role: Some(role.into()), ..Default::default() }
}

/// Retries a request while there is no leader, as a client does.
pub(crate) async fn retry_until_leader<T, F: AsyncFnMut() -> Result<T, tonic::Status>>(mut request: F) -> T {
    let trying = async {
        loop {
            match request().await {
                Ok(answer) => return answer,
                Err(status) if ApiError::from(&status).kind == ApiErrorKind::Unavailable => {}
                Err(status) => panic!("{status}"),
            }
        }
    };
    tokio::time::timeout(WAIT_TIMEOUT, trying).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn any_manager_accepts_requests_and_a_dead_leader_is_replaced() {
    let [first, second, third] = three_managers().await;
    let worker = first.join("w1").await;
    let agent = Agent::start("w1", "n", first.channel(&worker));
    second.create("web", 2).await;
    second.until_running("web", 2).await;
    let nodes = third.control.clone().list_nodes(pb::ListNodesRequest::default()).await.unwrap().into_inner().nodes;
    assert_eq!(nodes.iter().filter(|node| node.manager.is_some()).count(), 3);
    assert_eq!(nodes.iter().filter(|node| node.leader).map(|node| node.description.as_ref().unwrap().hostname.as_str()).next(), Some("m1"));

    first.kill().await;
    drop(agent.ended().await);
    let request = pb::UpdateServiceRequest { reference: "web".into(), spec: Some(crate::testbed::spec("web", 5)), ..Default::default() };
    let scaled = retry_until_leader(async || second.control.clone().update_service(request.clone()).await).await;
    assert_eq!(scaled.into_inner().service.unwrap().wanted, 5);
    let leader = if second.manager.raft().leadership().borrow().is_self_and_ready { &second } else { &third };
    let _agent = Agent::start("w1", "n", leader.channel(&worker));
    third.until_running("web", 5).await;
}

/// The clock of a host that is one hour ahead.
struct FastClock(SystemClock);

impl Clock for FastClock {
    fn now(&self) -> Timestamp {
        self.0.now().plus(HOUR)
    }

    fn advance_to(&self, at: Timestamp) {
        self.0.advance_to(at);
    }

    fn wall(&self) -> Timestamp {
        self.0.wall()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_time_is_monotonic_across_a_leader_change() {
    let clock = std::sync::Arc::new(FastClock(SystemClock::default()));
    let [first, second, third] = add_two_managers(TestBed::with(ManagerConfig { clock, ..ManagerConfig::default() }).await).await;
    let before = first.create("web", 1).await.meta.unwrap().created_ms;
    assert!(before > SystemClock::default().wall().0 + 3_000_000, "the first leader is ahead");
    first.kill().await;
    let request = pb::CreateServiceRequest { spec: Some(crate::testbed::spec("more", 1)), request_id: "1".into(), ..Default::default() };
    let after = retry_until_leader(async || second.control.clone().create_service(request.clone()).await).await;
    assert!(after.into_inner().service.unwrap().meta.unwrap().created_ms >= before);
    drop(third);
}

/// Returns whether a response is marked as stale.
fn is_stale<T: std::fmt::Debug>(answer: Result<tonic::Response<T>, tonic::Status>) -> bool {
    answer.unwrap().metadata().contains_key(cluster_api::rpc_routing::STALE_HEADER)
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_quorum_writes_fail_and_reads_are_marked_stale() {
    let [first, second, third] = three_managers().await;
    second.create("web", 1).await;
    second.kill().await;
    third.kill().await;
    let mut control = first.control.clone();
    let started = std::time::Instant::now();
    let refused =
        control.create_service(pb::CreateServiceRequest { spec: Some(crate::testbed::spec("more", 1)), ..Default::default() }).await;
    let error = ApiError::from(refused.unwrap_err());
    assert_eq!(error.kind, ApiErrorKind::Unavailable, "{error}");
    assert!(started.elapsed() < Duration::from_secs(6));
    assert_eq!(control.list_services(pb::ListServicesRequest::default()).await.unwrap().get_ref().services.len(), 1);
    let web = || "web".to_owned();
    let preview = pb::PreviewServiceRequest { reference: web(), spec: Some(crate::testbed::spec("web", 3)), ..Default::default() };
    let marks = [
        ("clusters", is_stale(control.get_cluster(pb::GetClusterRequest {}).await)),
        ("nodes", is_stale(control.list_nodes(pb::ListNodesRequest::default()).await)),
        ("services", is_stale(control.list_services(pb::ListServicesRequest::default()).await)),
        ("tasks", is_stale(control.list_tasks(pb::ListTasksRequest::default()).await)),
        ("networks", is_stale(control.list_networks(pb::ListNetworksRequest::default()).await)),
        ("explanations", is_stale(control.explain(pb::ExplainRequest { reference: web(), ..Default::default() }).await)),
        ("drains", is_stale(control.get_drain(pb::GetDrainRequest { reference: "m1".into() }).await)),
        ("previews", is_stale(control.preview_service(preview).await)),
    ];
    assert!(marks.iter().all(|(_, marked)| *marked), "{marks:?}");
    let error = ApiError::from(
        first.control.clone().remove_service(pb::RemoveServiceRequest { reference: "web".into(), ..Default::default() }).await.unwrap_err(),
    );
    assert_eq!(error.code, code::NO_LEADER, "{error}");
    assert!(error.message.contains("1 of 3 managers reachable"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn any_manager_can_be_demoted_except_the_last_one() {
    let [first, second, third] = three_managers().await;
    let demoted = retry_until_leader(async || first.control.clone().update_node(role("m3", pb::Role::WorkerNode)).await).await;
    assert_eq!(demoted.into_inner().node.unwrap().spec.unwrap().role(), pb::Role::WorkerNode);
    first.until("m3 is no longer a raft member", async || first.node("m3").await.manager.is_none()).await;
    until_voters(&first, 2).await;

    // Demote the leader itself: it transfers leadership and then leaves the group.
    retry_until_leader(async || second.control.clone().update_node(role("m1", pb::Role::WorkerNode)).await).await;
    until_voters(&second, 1).await;
    let gone = async || {
        let request = pb::ListNodesRequest { reference: "m1".into(), ..Default::default() };
        retry_until_leader(async || second.control.clone().list_nodes(request.clone()).await).await.into_inner().nodes[0].manager.is_none()
    };
    while !gone().await {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    let error = ApiError::from(second.control.clone().update_node(role("m2", pb::Role::WorkerNode)).await.unwrap_err());
    assert_eq!(error.code, code::QUORUM, "{error}");
    drop(third);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_role_change_triggers_renewal_of_the_certificate_with_the_new_role() {
    let bed = TestBed::new().await;
    let worker = bed.join("w1").await;
    let agent = Agent::start("w1", "n", bed.channel(&worker));
    bed.until_ready("w1").await;
    let renew = async || {
        let (_, csr_pem) = cluster_manager::ca::generate_key_and_csr().unwrap();
        let mut ca = cluster_api::pb::ca_client::CaClient::new(bed.channel(&worker));
        ca.renew(pb::RenewRequest { csr_pem }).await.unwrap().into_inner().role()
    };
    assert_eq!(renew().await, pb::Role::WorkerNode);
    for (times, wanted) in [(1, pb::Role::ManagerNode), (2, pb::Role::WorkerNode)] {
        bed.control.clone().update_node(role("w1", wanted)).await.unwrap();
        bed.until("the agent is told", async || agent.told.lock().unwrap().renewals == times).await;
        assert_eq!(renew().await, wanted);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unreachable_manager_gets_no_membership() {
    let bed = TestBed::new().await;
    let token = bed.token(cluster_types::Role::Manager).await;
    let credentials = bed.join_with(&token, "m2").await.unwrap();
    let nobody = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().to_string();
    let mut raft = cluster_api::pb::raft_client::RaftClient::new(bed.channel(&credentials));
    let error = ApiError::from(raft.seat(pb::SeatRequest { address: nobody.clone() }).await.unwrap_err());
    assert_eq!(error.code, code::PRECONDITION);
    assert!(error.message.contains(&nobody), "{error}");
    assert!(bed.node("m2").await.manager.is_none());
}
