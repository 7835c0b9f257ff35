//! Tests of an agent with a fake runtime against scripted managers.

mod manager;
mod network;

use std::path::Path;
use std::time::Duration;

use cluster_api::pb::agent_message::Item as Said;
use cluster_api::pb::from_node::Item as From;
use cluster_api::pb::manager_message::Item;
use cluster_api::pb::to_node::Item as To;
use cluster_api::{ApiError, pb};
use cluster_fake_runtime::FakeRuntime;
use cluster_types::{ContainerSpec, DesiredState, ImagePrefetch, ServiceId, SyncUpdate, TaskAssignment, TaskId, TaskSpec, TaskState};
use tonic::{Code, Status};

use super::*;
use manager::{FakeManager, PlaintextDialer};

fn task(number: u128) -> TaskId {
    TaskId::from_bits(number)
}

fn wanted(number: u128, desired: DesiredState, image: &str) -> Arc<TaskAssignment> {
    let args = vec!["one".to_owned(), "!two".to_owned()];
    let container = ContainerSpec { image: image.to_owned(), args, ..ContainerSpec::default() };
    Arc::new(TaskAssignment {
        task: task(number),
        service: ServiceId::from_bits(1),
        service_name: "web".to_owned(),
        slot: 1,
        desired,
        spec: Arc::new(TaskSpec { container, ..TaskSpec::default() }),
        ports: Vec::new(),
        addresses: Vec::new(),
        generic: Default::default(),
        network_parent: None,
        generations: [].into(),
        replicated: Vec::new(),
        is_autoscaled: false,
    })
}

fn running(number: u128) -> Arc<TaskAssignment> {
    wanted(number, DesiredState::Running, "fake/sleep")
}

fn full(put: Vec<Arc<TaskAssignment>>) -> SyncUpdate<TaskAssignment> {
    SyncUpdate { full: true, put, remove: Vec::new() }
}

fn change(put: Vec<Arc<TaskAssignment>>) -> SyncUpdate<TaskAssignment> {
    SyncUpdate { put, ..SyncUpdate::default() }
}

fn config(directory: &Path, managers: &[&FakeManager]) -> AgentConfig {
    let addresses = managers.iter().map(|manager| manager.address.clone()).collect();
    let config = AgentConfig::new(NodeId::from_bits(1), Arc::new(PlaintextDialer), addresses);
    AgentConfig { data_dir: Some(directory.join("agent")), boot_id: "first".to_owned(), ..config }
}

async fn start(directory: &Path, managers: &[&FakeManager], runtime: &Arc<FakeRuntime>) -> Agent {
    Agent::start(config(directory, managers), Arc::clone(runtime) as Arc<dyn Runtime>).await.unwrap()
}

/// Waits until a condition holds, with a generous timeout.
async fn eventually(what: &str, holds: impl Fn() -> bool) {
    let looking = async {
        while !holds() {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(30), looking).await.unwrap_or_else(|_| panic!("timed out waiting for: {what}"));
}

struct Lab {
    directory: tempfile::TempDir,
    manager: FakeManager,
    runtime: Arc<FakeRuntime>,
}

impl Lab {
    async fn new() -> Self {
        Self { directory: tempfile::tempdir().unwrap(), manager: FakeManager::start().await, runtime: Arc::new(FakeRuntime::new()) }
    }

    async fn agent(&self) -> Agent {
        start(self.directory.path(), &[&self.manager], &self.runtime).await
    }

    /// Starts an agent that runs one task and has no unacknowledged reports.
    async fn settled(&mut self, number: u128) -> Agent {
        let agent = self.agent().await;
        let mut session = self.manager.welcome(1).await;
        session.assign(&full(vec![running(number)])).await;
        session.wait_for_state(task(number), TaskState::Running).await;
        session.confirm().await;
        eventually("settled", || agent.is_settled()).await;
        agent
    }
}

#[tokio::test]
async fn assignments_are_applied_and_task_statuses_are_reported() {
    let mut lab = Lab::new().await;
    let agent = lab.agent().await;
    let mut session = lab.manager.welcome(3).await;
    assert!(!session.hello.nonce.is_empty() && session.hello.boot_id == "first");
    // The full set arrives in two chunks. The first chunk alone has no effect.
    session.assign_chunk(true, &full(vec![running(1)])).await;
    session.assign_chunk(false, &change(vec![running(2), wanted(3, DesiredState::Ready, "fake/sleep")])).await;
    session.wait_for_state(task(3), TaskState::Ready).await;
    eventually("two tasks are running", || lab.runtime.running() == [task(1), task(2)]).await;
    session.assign(&change(vec![wanted(1, DesiredState::Shutdown, "fake/sleep"), wanted(4, DesiredState::Running, "fake/exit-7")])).await;
    let failed = session.wait_for_state(task(4), TaskState::Failed).await;
    assert_eq!((failed.error.as_deref(), failed.container.unwrap().exit_code), (Some("exit code 7"), Some(7)));
    session.assign(&SyncUpdate { remove: vec![task(1), task(4)], ..SyncUpdate::default() }).await;
    let runtime = Arc::clone(&lab.runtime);
    eventually("the deleted tasks are removed", || !runtime.has(task(1)) && !runtime.has(task(4))).await;
    assert_eq!(runtime.running(), [task(2)]);
    let presence = SessionState::Open { manager: lab.manager.address.clone(), incarnation: 1, term: 3 };
    assert_eq!(agent.status().presence, presence);
}

#[tokio::test]
async fn a_full_assignment_set_is_applied_only_after_its_last_chunk() {
    let mut lab = Lab::new().await;
    let _agent = lab.settled(2).await;
    let mut session = lab.manager.welcome(1).await;
    // The running task is in the second chunk.
    session.assign_chunk(true, &full(vec![running(1)])).await;
    // Once the agent has responded to these requests, it has read the chunk.
    for _ in 0..3 {
        let asked = pb::LogsWanted { subscription: "echo".to_owned(), ..pb::LogsWanted::default() };
        session.send(Item::LogsWanted(asked)).await;
        while lab.manager.log().await.subscription != manager::LOG_ENDED {}
    }
    assert!(!lab.runtime.has(task(1)));
    session.assign_chunk(false, &change(vec![running(2)])).await;
    session.wait_for_state(task(1), TaskState::Running).await;
    assert_eq!((lab.runtime.running(), lab.runtime.starts(task(2))), (vec![task(1), task(2)], 1));
}

#[tokio::test]
async fn a_missing_image_is_reported_with_its_cause() {
    let mut lab = Lab::new().await;
    let _agent = lab.agent().await;
    let mut session = lab.manager.welcome(1).await;
    session.assign(&full(vec![wanted(1, DesiredState::Running, "fake/missing")])).await;
    let status = session.wait_for_state(task(1), TaskState::Rejected).await;
    assert_eq!(status.error.as_deref(), Some("image fake/missing: no such image"));
}

#[tokio::test]
async fn a_restarted_agent_adopts_its_containers_without_a_manager() {
    let mut lab = Lab::new().await;
    lab.settled(1).await.shutdown().await;
    assert_eq!(lab.runtime.running(), [task(1)]);
    // The container exits while no manager is reachable.
    let agent = start(lab.directory.path(), &[], &lab.runtime).await;
    lab.runtime.exit(task(1), 5);
    agent.shutdown().await;
    let _agent = lab.agent().await;
    let mut session = lab.manager.welcome(1).await;
    let status = session.wait_for_state(task(1), TaskState::Failed).await;
    assert_eq!((status.error.as_deref(), lab.runtime.starts(task(1))), (Some("exit code 5"), 1));
}

#[tokio::test]
async fn a_reboot_fails_running_tasks_and_they_are_not_started_again() {
    let mut lab = Lab::new().await;
    lab.settled(1).await.shutdown().await;
    // The host reboots, which kills all processes.
    let after = Arc::new(FakeRuntime::new());
    let config = AgentConfig { boot_id: "second".to_owned(), ..config(lab.directory.path(), &[&lab.manager]) };
    let agent = Agent::start(config.clone(), Arc::clone(&after) as Arc<dyn Runtime>).await.unwrap();
    let mut session = lab.manager.welcome(1).await;
    session.assign(&full(vec![running(1)])).await;
    let status = session.wait_for_state(task(1), TaskState::Failed).await;
    assert!(status.error.unwrap().contains("the host restarted"));
    agent.shutdown().await;
    let _agent = Agent::start(config, Arc::clone(&after) as Arc<dyn Runtime>).await.unwrap();
    let mut session = lab.manager.welcome(1).await;
    session.assign(&full(vec![running(1), running(2)])).await;
    session.wait_for_state(task(2), TaskState::Running).await;
    assert_eq!(after.running(), [task(2)]);
}

#[tokio::test]
async fn a_sequence_gap_starts_a_new_session() {
    let mut lab = Lab::new().await;
    let _agent = lab.agent().await;
    let mut session = lab.manager.welcome(1).await;
    session.assign(&full(vec![running(1)])).await;
    session.wait_for_state(task(1), TaskState::Running).await;
    session.sequence += 1;
    session.assign(&change(vec![running(2)])).await;
    session.ended().await;
    let mut session = lab.manager.welcome(1).await;
    session.assign(&full(vec![running(1), running(3)])).await;
    session.wait_for_state(task(3), TaskState::Running).await;
    assert_eq!(lab.runtime.running(), [task(1), task(3)]);
    assert_eq!(lab.runtime.starts(task(1)), 1);
}

#[tokio::test]
async fn a_stale_leader_is_rejected_even_after_a_restart() {
    let mut lab = Lab::new().await;
    let agent = lab.agent().await;
    let mut session = lab.manager.welcome(7).await;
    session.assign(&full(vec![running(1)])).await;
    session.wait_for_state(task(1), TaskState::Running).await;
    agent.shutdown().await;
    let _agent = lab.agent().await;
    let mut old = lab.manager.welcome(6).await;
    old.assign(&full(Vec::new())).await;
    old.ended().await;
    let mut new = lab.manager.welcome(7).await;
    new.assign(&full(vec![running(1), running(2)])).await;
    new.wait_for_state(task(2), TaskState::Running).await;
    assert_eq!((lab.runtime.running(), lab.runtime.starts(task(1))), (vec![task(1), task(2)], 1));
}

#[tokio::test]
async fn unconfirmed_reports_are_sent_again() {
    let mut lab = Lab::new().await;
    let agent = lab.agent().await;
    let mut session = lab.manager.welcome(1).await;
    session.assign(&full(vec![running(1)])).await;
    session.wait_for_state(task(1), TaskState::Running).await;
    drop(session);
    let mut session = lab.manager.welcome(1).await;
    session.wait_for_state(task(1), TaskState::Running).await;
    assert!(!agent.is_settled());
    session.confirm().await;
    eventually("settled", || agent.is_settled()).await;
    assert_eq!(agent.running_committed(), 1);
}

#[tokio::test]
async fn a_manager_that_has_forgotten_the_end_of_a_task_is_told_again() {
    let mut lab = Lab::new().await;
    let agent = lab.agent().await;
    let mut session = lab.manager.welcome(1).await;
    session.assign(&full(vec![running(1)])).await;
    session.wait_for_state(task(1), TaskState::Running).await;
    let stopped = TaskAssignment { desired: DesiredState::Shutdown, ..TaskAssignment::clone(&running(1)) };
    session.assign(&change(vec![Arc::new(stopped)])).await;
    session.wait_for_state(task(1), TaskState::Shutdown).await;
    session.confirm().await;
    eventually("settled", || agent.is_settled()).await;
    drop(session);
    let mut session = lab.manager.welcome(1).await;
    session.assign(&full(vec![running(1)])).await;
    session.wait_for_state(task(1), TaskState::Shutdown).await;
    assert_eq!(lab.runtime.starts(task(1)), 1);
}

#[tokio::test]
async fn a_follower_redirects_the_agent_to_the_leader() {
    let lab = Lab::new().await;
    let mut leader = FakeManager::start().await;
    lab.manager.refuse([cluster_api::status::not_leader(leader.address.parse().ok())]);
    let agent = lab.agent().await;
    let _session = leader.welcome(1).await;
    let address = leader.address.clone();
    eventually("a session with the leader", || matches!(agent.status().presence, SessionState::Open { manager, .. } if manager == address))
        .await;
}

/// Otherwise the agent would only ever try the managers that existed when its session started.
#[tokio::test]
async fn a_manager_added_during_a_session_is_tried_on_reconnect() {
    let mut lab = Lab::new().await;
    let mut added_endpoint = FakeManager::start().await;
    let _agent = lab.agent().await;
    let session = lab.manager.welcome(1).await;
    let managers = vec![added_endpoint.address.clone()];
    session.send(Item::Welcome(pb::Welcome { heartbeat_period_ms: 60_000, manager_addresses: managers, ..Default::default() })).await;
    drop(session);
    lab.manager.refuse((0..1000).map(|_| Status::unavailable("gone")));
    drop(added_endpoint.welcome(2).await);
}

#[tokio::test]
async fn the_agent_disconnects_from_an_unresponsive_manager() {
    let mut lab = Lab::new().await;
    let _agent = lab.agent().await;
    let mut silent = lab.manager.session().await;
    silent.welcome(30).await;
    assert!(matches!(silent.next().await, Said::Heartbeat(_)));
    silent.ended().await;
    // The session with a responding manager outlasts the heartbeat timeout.
    let mut session = lab.manager.session().await;
    session.welcome(1_000).await;
    for _ in 0..3 {
        assert!(matches!(session.next().await, Said::Heartbeat(_)));
        session.send(Item::HeartbeatPeriodMs(1_000)).await;
    }
}

#[tokio::test]
async fn a_removed_node_stops_its_tasks_and_stops_reconnecting() {
    let mut lab = Lab::new().await;
    let agent = lab.settled(1).await;
    agent.shutdown().await;
    let removed = || Status::from(ApiError::removed());
    // A single response is not enough, because that manager may be lagging.
    lab.manager.refuse([removed()]);
    let agent = lab.agent().await;
    drop(lab.manager.welcome(1).await);
    assert_eq!(lab.runtime.running(), [task(1)]);
    lab.manager.refuse((0..1000).map(|_| removed()));
    eventually("removed", || matches!(agent.status().presence, SessionState::Removed { .. })).await;
    eventually("nothing runs", || lab.runtime.running().is_empty()).await;
    let left = lab.manager.refusals_left();
    tokio::task::yield_now().await;
    assert_eq!(lab.manager.refusals_left(), left);
}

#[tokio::test]
async fn a_rejection_other_than_removal_stops_no_tasks() {
    let mut lab = Lab::new().await;
    lab.settled(1).await.shutdown().await;
    lab.manager.refuse((0..4).map(|_| Status::new(Code::PermissionDenied, "another node was removed; this one may not do that")));
    let _agent = lab.agent().await;
    let _session = lab.manager.welcome(1).await;
    assert_eq!(lab.runtime.running(), [task(1)]);
}

#[tokio::test]
async fn a_corrupt_task_store_restarts_no_container() {
    let mut lab = Lab::new().await;
    lab.settled(1).await.shutdown().await;
    let task_store = lab.directory.path().join("agent/ledger");
    let mut bytes = std::fs::read(&task_store).unwrap();
    bytes[12] ^= 1;
    std::fs::write(&task_store, bytes).unwrap();
    let agent = lab.agent().await;
    let mut session = lab.manager.welcome(1).await;
    // A delta alone does not show that a container is orphaned.
    session.assign(&change(vec![running(2)])).await;
    session.wait_for_state(task(2), TaskState::Running).await;
    assert_eq!(lab.runtime.running(), [task(1), task(2)]);
    drop(session);
    let mut session = lab.manager.welcome(1).await;
    session.assign(&full(vec![running(1), running(2)])).await;
    session.wait_for_state(task(1), TaskState::Running).await;
    assert_eq!(lab.runtime.starts(task(1)), 1);
    agent.shutdown().await;
}

#[tokio::test]
async fn an_orphaned_container_is_removed_after_the_first_full_set() {
    let mut lab = Lab::new().await;
    lab.settled(1).await.shutdown().await;
    std::fs::remove_dir_all(lab.directory.path().join("agent")).unwrap();
    let _agent = lab.agent().await;
    let mut session = lab.manager.welcome(1).await;
    assert_eq!(lab.runtime.running(), [task(1)]);
    session.assign(&full(vec![running(2)])).await;
    eventually("the orphaned container is stopped", || lab.runtime.running() == [task(2)]).await;
    eventually("the orphaned container is removed", || !lab.runtime.has(task(1))).await;
}

#[tokio::test]
async fn logs_are_published_on_request() {
    let mut lab = Lab::new().await;
    let _agent = lab.agent().await;
    let mut session = lab.manager.welcome(1).await;
    session.assign(&full(vec![wanted(1, DesiredState::Running, "fake/talk")])).await;
    session.wait_for_state(task(1), TaskState::Running).await;
    let wanted = |follow| pb::LogsWanted {
        subscription: format!("follow {follow}"),
        tasks: vec![task(1).to_string(), task(9).to_string()],
        follow,
        ..pb::LogsWanted::default()
    };
    session.send(Item::LogsWanted(wanted(true))).await;
    let first = lab.manager.log().await;
    assert_eq!(first.notices.iter().map(|notice| notice.task.clone()).collect::<Vec<_>>(), [task(9).to_string()]);
    let mut lines = Vec::new();
    while lines.len() < 2 {
        lines.extend(lab.manager.log().await.lines.into_iter().map(|line| (line.stderr, line.text)));
    }
    assert_eq!(lines, [(false, b"one".to_vec()), (true, b"two".to_vec())]);
    session.send(Item::LogsDone("follow true".to_owned())).await;
    assert_eq!(lab.manager.log().await.subscription, manager::LOG_ENDED);
    session.send(Item::LogsWanted(wanted(false))).await;
    assert_eq!(lab.manager.log().await.subscription, "follow false");
}

/// Starts a command in the container of task 1 through the fake manager.
async fn start_exec(lab: &mut Lab, session: &manager::FakeSession, command: &[&str]) -> manager::RelayStream {
    let exec = pb::Exec { command: command.iter().map(ToString::to_string).collect(), ..pb::Exec::default() };
    let relay_request = pb::RelayRequest { reference: "web".to_owned(), what: Some(pb::relay_request::What::Exec(exec)) };
    let (id, manager) = (command.join(" "), lab.manager.address.clone());
    session
        .send(Item::ConnectBack(pb::ConnectBack { id: id.clone(), manager, task: task(1).to_string(), request: Some(relay_request) }))
        .await;
    let mut visit = lab.manager.accept_relay().await;
    assert_eq!(visit.next().await, Some(From::Request(id)));
    visit
}

#[tokio::test]
async fn a_relay_request_outlives_the_session_and_ends_with_its_caller() {
    let mut lab = Lab::new().await;
    let _agent = lab.agent().await;
    let mut session = lab.manager.welcome(1).await;
    session.assign(&full(vec![running(1)])).await;
    session.wait_for_state(task(1), TaskState::Running).await;
    let mut seven = start_exec(&mut lab, &session, &["exit", "7"]).await;
    assert_eq!((seven.next().await, seven.next().await), (Some(From::Exited(7)), None));
    let mut cat = start_exec(&mut lab, &session, &["cat"]).await;
    let mut forgotten = start_exec(&mut lab, &session, &["sleep"]).await;
    drop(session);
    lab.manager.welcome(2).await;
    cat.send(To::Input(b"still here".as_slice().into())).await;
    assert_eq!(cat.next().await, Some(From::Output(b"still here".as_slice().into())));
    cat.send(To::InputEnds(pb::InputEnds {})).await;
    assert_eq!(cat.next().await, Some(From::Exited(0)));
    // The input buffer is full and the command does not read it. The agent must still notice that
    // the caller disconnected.
    for _ in 0..16 {
        forgotten.send(To::Input(vec![0; 64 << 10].into())).await;
    }
    let (gone, _) = tokio::sync::mpsc::channel(1);
    forgotten.say = gone;
    assert_eq!(forgotten.next().await, Some(From::Failed("the client disconnected".to_owned())));
}

#[tokio::test]
async fn a_relay_request_ends_when_its_manager_is_demoted() {
    let mut lab = Lab::new().await;
    let _agent = lab.agent().await;
    let mut session = lab.manager.welcome(1).await;
    session.assign(&full(vec![running(1)])).await;
    session.wait_for_state(task(1), TaskState::Running).await;
    let address = lab.manager.address.clone();
    let learns = async |session: &manager::FakeSession, managers: &[&str]| {
        let manager_addresses = managers.iter().map(ToString::to_string).collect();
        session.send(Item::Welcome(pb::Welcome { heartbeat_period_ms: 60_000, manager_addresses, ..Default::default() })).await;
    };
    learns(&session, &[&address, "127.0.0.1:1"]).await;
    let mut sleep = start_exec(&mut lab, &session, &["sleep"]).await;
    learns(&session, &["127.0.0.1:1"]).await;
    assert_eq!(sleep.next().await, None);
}

#[tokio::test]
async fn usage_is_reported_on_request() {
    let mut lab = Lab::new().await;
    let _agent = lab.agent().await;
    let mut session = lab.manager.welcome(1).await;
    session.assign(&full(vec![running(1)])).await;
    session.wait_for_state(task(1), TaskState::Running).await;
    session.assign(&change(vec![running(2)])).await;
    session.wait_for_state(task(2), TaskState::Running).await;
    let (one, two) = (task(1).to_string(), task(2).to_string());
    for (all, tasks, told) in [(false, vec![], vec![]), (false, vec![two.clone()], vec![two.clone()]), (true, vec![], vec![one, two])] {
        session.send(Item::UsageWanted(pb::UsageWanted { question: "q".to_owned(), tasks, all, ..pb::UsageWanted::default() })).await;
        let usage = loop {
            if let manager::Said::Usage(usage) = session.next().await {
                break usage;
            }
        };
        assert!(usage.question == "q" && usage.host.is_some());
        assert_eq!(usage.tasks.into_iter().map(|usage| usage.task).collect::<Vec<_>>(), told);
    }
}

#[tokio::test]
async fn a_certificate_renewal_request_appears_in_the_agent_status() {
    let mut lab = Lab::new().await;
    let agent = lab.agent().await;
    let session = lab.manager.welcome(1).await;
    session.send(Item::RenewNow(pb::RenewNow {})).await;
    eventually("asked to renew", || agent.status().renewals_wanted == 1).await;
}

#[tokio::test]
async fn a_prefetched_image_is_kept_across_sessions_until_it_is_released() {
    let mut lab = Lab::new().await;
    let _agent = lab.agent().await;
    let runtime = Arc::clone(&lab.runtime);
    let ahead = |service, image: &str| Arc::new(ImagePrefetch { service: ServiceId::from_bits(service), image: image.to_owned() });
    let whole = |put| SyncUpdate { full: true, put, remove: Vec::new() };
    let mut session = lab.manager.welcome(1).await;
    session.prefetch(&whole(vec![ahead(1, "fake/one"), ahead(2, "fake/two"), ahead(3, "fake/missing")])).await;
    eventually("both images are prefetched", || runtime.prefetched_images() == ["fake/one", "fake/two"]).await;
    // Prefetching creates no task, and the failed pull affects nothing else.
    session.assign(&full(vec![running(1)])).await;
    session.wait_for_state(task(1), TaskState::Running).await;
    assert_eq!(runtime.running(), [task(1)]);

    drop(session);
    let session = lab.manager.welcome(2).await;
    assert_eq!(runtime.prefetched_images(), ["fake/one", "fake/two"], "images are kept between sessions");
    session.prefetch(&whole(vec![ahead(1, "fake/one"), ahead(2, "fake/three")])).await;
    eventually("a new image replaces the second one", || runtime.prefetched_images() == ["fake/one", "fake/three"]).await;
    session.prefetch(&SyncUpdate { remove: vec![ServiceId::from_bits(1)], ..SyncUpdate::default() }).await;
    eventually("the first image is released", || runtime.prefetched_images() == ["fake/three"]).await;
}
