//! Tests that logs are collected from the nodes that have them, and accepted only from those nodes.

use cluster_api::pb;
use cluster_api::pb::dispatcher_client::DispatcherClient;
use cluster_api::pb::logs_response::Item;
use tonic::Code;
use tonic::transport::Channel;

use crate::agent::Agent;
use crate::testbed::{TestBed, WAIT_TIMEOUT, spec};

/// Publishes one line for each task in the agent's last log request.
async fn publish(agent: &Agent, channel: Channel) -> Result<(), tonic::Status> {
    publish_at(agent, channel, &[1]).await
}

/// Like [`publish`], but with one line per task for each timestamp.
async fn publish_at(agent: &Agent, channel: Channel, times: &[u64]) -> Result<(), tonic::Status> {
    let wanted = agent.told.lock().unwrap().logs_wanted.last().cloned().unwrap();
    let line = |task: &String, at_ns: u64| pb::PublishedLine { task: task.clone(), at_ns, text: b"hello".to_vec(), ..Default::default() };
    let lines = times.iter().flat_map(|at| wanted.tasks.iter().map(|task| line(task, *at))).collect();
    let message = pb::PublishLogsRequest { subscription: wanted.subscription, lines, ..Default::default() };
    DispatcherClient::new(channel).publish_logs(tokio_stream::once(message)).await.map(drop)
}

async fn until_requested(agent: &Agent, times: usize) {
    let asked = async {
        while agent.told.lock().unwrap().logs_wanted.len() < times {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(WAIT_TIMEOUT, asked).await.unwrap();
}

fn reader(bed: &TestBed, follow: bool) -> impl Future<Output = tonic::Streaming<pb::LogsResponse>> + use<> {
    let mut control = bed.control.clone();
    async move {
        let request = pb::LogsRequest { reference: "web".into(), follow, ..Default::default() };
        control.logs(request).await.unwrap().into_inner()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn log_lines_have_node_and_task_names_and_a_disconnected_node_is_reported() {
    let bed = TestBed::new().await;
    let (first, second) = (bed.join("w1").await, bed.join("w2").await);
    let (stays, goes) = (Agent::start("w1", "n", bed.channel(&first)), Agent::start("w2", "n", bed.channel(&second)));
    bed.until_ready("w1").await;
    bed.until_ready("w2").await;
    bed.create("web", 2).await;
    bed.until_running("web", 2).await;
    goes.kill();
    bed.until_state("w2", pb::NodeState::NodeDisconnected).await;

    let mut lines = reader(&bed, false).await;
    until_requested(&stays, 1).await;
    publish(&stays, bed.channel(&first)).await.unwrap();
    let (mut text, mut missing) = (Vec::new(), Vec::new());
    while let Some(message) = lines.message().await.unwrap() {
        match message.item.unwrap() {
            Item::Line(line) => text.push((line.node_hostname, line.task_name, line.text)),
            Item::Notice(notice) => missing.push(notice.node),
        }
    }
    assert_eq!(missing, ["w2"]);
    let [(node, task, line)] = text.as_slice() else { panic!("{text:?}") };
    assert_eq!((node.as_str(), line.as_slice()), ("w1", b"hello".as_slice()));
    assert!(task.starts_with("web."), "{task}");
}

/// A stack selects all of its services, and several references are read as one stream.
#[tokio::test(flavor = "multi_thread")]
async fn stack_logs_are_the_logs_of_its_services() {
    let bed = TestBed::new().await;
    let own = bed.join("w1").await;
    let agent = Agent::start("w1", "n", bed.channel(&own));
    bed.until_ready("w1").await;
    let service = |name: &str| pb::StackService { spec: Some(spec(name, 1)), ..Default::default() };
    let stack = pb::DeployStackRequest { name: "shop".into(), services: vec![service("api"), service("db")], ..Default::default() };
    bed.control.clone().deploy_stack(stack).await.unwrap();
    bed.create("web", 1).await;
    for name in ["api", "db", "web"] {
        bed.until_running(name, 1).await;
    }
    for (times, (reference, more, names)) in
        [("shop", None, vec!["api.1", "db.1"]), ("web", Some("shop"), vec!["api.1", "db.1", "web.1"]), ("db", None, vec!["db.1"])]
            .into_iter()
            .enumerate()
    {
        let request =
            pb::LogsRequest { reference: reference.into(), more: more.map(Into::into).into_iter().collect(), ..Default::default() };
        let mut lines = bed.control.clone().logs(request).await.unwrap().into_inner();
        until_requested(&agent, times + 1).await;
        publish(&agent, bed.channel(&own)).await.unwrap();
        let mut found = Vec::new();
        while let Some(message) = lines.message().await.unwrap() {
            if let Some(Item::Line(line)) = message.item {
                found.push(line.task_name);
            }
        }
        found.sort();
        assert_eq!(found, names, "{reference} {more:?}");
    }
    let unknown = pb::LogsRequest { reference: "web".into(), more: vec!["nothing".into()], ..Default::default() };
    assert_eq!(bed.control.clone().logs(unknown).await.map(|_| ()).unwrap_err().code(), Code::NotFound);
}

#[tokio::test(flavor = "multi_thread")]
async fn log_lines_from_all_nodes_are_merged_in_timestamp_order() {
    let bed = TestBed::new().await;
    let (first, second) = (bed.join("w1").await, bed.join("w2").await);
    let (one, other) = (Agent::start("w1", "n", bed.channel(&first)), Agent::start("w2", "n", bed.channel(&second)));
    bed.until_ready("w1").await;
    bed.until_ready("w2").await;
    bed.create("web", 2).await;
    bed.until_running("web", 2).await;
    for follow in [false, true] {
        let asked = usize::from(follow) + 1;
        let mut lines = reader(&bed, follow).await;
        until_requested(&one, asked).await;
        until_requested(&other, asked).await;
        let (left, right) = (bed.channel(&first), bed.channel(&second));
        // Publish and read concurrently, because a node blocks until the reader has taken its
        // lines.
        let read = async {
            let mut times = Vec::new();
            while times.len() < 6 {
                let Some(Item::Line(line)) = lines.message().await.unwrap().unwrap().item else { continue };
                times.push(line.at_ns);
            }
            times
        };
        let (_, _, times) = tokio::join!(publish_at(&one, left, &[10, 40, 50]), publish_at(&other, right, &[20, 30, 60]), read);
        assert_eq!(times, [10, 20, 30, 40, 50, 60]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slot_shows_the_logs_of_its_last_task_that_ran() {
    let bed = TestBed::new().await;
    let own = bed.join("w1").await;
    let agent = Agent::start("w1", "n", bed.channel(&own));
    let mut spec = crate::testbed::spec("web", 1);
    // Delay the next task for longer than the test runs.
    let task = spec.task.as_mut().unwrap();
    task.restart.as_mut().unwrap().delay_ms = 3_600_000;
    task.restart.as_mut().unwrap().max_delay_ms = 3_600_000;
    bed.control.clone().create_service(pb::CreateServiceRequest { spec: Some(spec), ..Default::default() }).await.unwrap();
    bed.until_running("web", 1).await;
    let crashed = bed.tasks("web").await.remove(0).id;
    let container = Some(pb::ContainerStatus { exit_code: Some(1), ..Default::default() });
    let status = pb::TaskStatus { state: pb::TaskState::Failed.into(), container, ..Default::default() };
    let report = pb::Report { tasks: vec![pb::TaskReport { task: crashed.clone(), status: Some(status) }] };
    agent.send(cluster_api::pb::agent_message::Item::Report(report)).await;
    bed.until("the next task waits", async || bed.tasks("web").await.len() == 2).await;

    let request = pb::LogsRequest { reference: "web.1".into(), ..Default::default() };
    let mut lines = bed.control.clone().logs(request).await.unwrap().into_inner();
    until_requested(&agent, 1).await;
    publish(&agent, bed.channel(&own)).await.unwrap();
    let Some(Item::Line(line)) = lines.message().await.unwrap().unwrap().item else { panic!("no line") };
    assert_eq!((line.task, line.shares_name), (crashed, true), "two tasks are web.1");
    assert!(lines.message().await.unwrap().is_none());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_may_publish_only_the_logs_requested_from_it() {
    let bed = TestBed::new().await;
    let ((own, agent), other) = (Agent::with_tasks(&bed, 1).await, bed.join("w2").await);
    let _lines = reader(&bed, true).await;
    until_requested(&agent, 1).await;
    let refused = publish(&agent, bed.channel(&other)).await.unwrap_err();
    assert_eq!(refused.code(), Code::NotFound);

    agent.told.lock().unwrap().logs_wanted[0].tasks.push(cluster_types::TaskId::from_bits(7).to_string());
    let refused = publish(&agent, bed.channel(&own)).await.unwrap_err();
    assert_eq!(refused.code(), Code::PermissionDenied);
}

#[tokio::test(flavor = "multi_thread")]
async fn following_logs_subscribes_to_new_tasks_and_reports_an_unresponsive_node() {
    let bed = TestBed::new().await;
    let (_, agent) = Agent::with_tasks(&bed, 1).await;
    let mut lines = reader(&bed, true).await;
    until_requested(&agent, 1).await;
    bed.scale("web", 2).await;
    until_requested(&agent, 2).await;
    let wanted = agent.told.lock().unwrap().logs_wanted.clone();
    assert_ne!(wanted[0].subscription, wanted[1].subscription, "an agent answers each subscription once");
    assert!(wanted.iter().all(|wanted| wanted.follow && wanted.tasks.len() == 1));
    let message = lines.message().await.unwrap().unwrap();
    assert!(matches!(message.item, Some(Item::Notice(notice)) if notice.node == "w1" && notice.text.contains("did not respond")));
}

/// This happens after a leader change, when the reader reconnects before the nodes do.
#[tokio::test(flavor = "multi_thread")]
async fn a_followed_log_stream_must_be_resumed_when_a_node_reconnects() {
    let bed = TestBed::new().await;
    let (own, agent) = Agent::with_tasks(&bed, 1).await;
    agent.kill();
    bed.until_state("w1", pb::NodeState::NodeDisconnected).await;
    let mut lines = reader(&bed, true).await;
    let message = lines.message().await.unwrap().unwrap();
    assert!(matches!(message.item, Some(Item::Notice(notice)) if notice.node == "w1"));
    let agent = Agent::start("w1", "n2", bed.channel(&own));
    assert_eq!(lines.message().await.unwrap_err().code(), Code::Unavailable, "the client must resume the stream");
    let mut lines = reader(&bed, true).await;
    until_requested(&agent, 1).await;
    agent.kill();
    let _agent = Agent::start("w1", "n3", bed.channel(&own));
    assert_eq!(lines.message().await.unwrap_err().code(), Code::Unavailable, "the new session has no log request");
}

/// This happens just after the node's daemon has started.
#[tokio::test(flavor = "multi_thread")]
async fn logs_include_a_node_that_reconnects_shortly_after_the_request() {
    let bed = TestBed::new().await;
    let (own, agent) = Agent::with_tasks(&bed, 1).await;
    agent.kill();
    bed.until_state("w1", pb::NodeState::NodeDisconnected).await;
    let mut lines = reader(&bed, false).await;
    let agent = Agent::start("w1", "n2", bed.channel(&own));
    until_requested(&agent, 1).await;
    publish(&agent, bed.channel(&own)).await.unwrap();
    let message = lines.message().await.unwrap().unwrap();
    assert!(matches!(message.item, Some(Item::Line(_))), "{message:?}");
}
