//! Tests of usage queries: only the affected nodes are queried, and each may only report its own
//! tasks.

use cluster_api::pb;
use cluster_api::pb::agent_message::Item as Up;
use futures::StreamExt as _;
use tonic::Code;

use crate::agent::Agent;
use crate::testbed::{TestBed, WAIT_TIMEOUT};

fn request_usage(bed: &TestBed, request: pb::UsageRequest) -> tokio::task::JoinHandle<Vec<pb::UsageResponse>> {
    let mut control = bed.control.clone();
    tokio::spawn(async move {
        let mut answers = control.usage(request).await.unwrap().into_inner();
        let mut all = Vec::new();
        while let Some(answer) = answers.next().await {
            all.push(answer.unwrap());
        }
        all.sort_by(|one: &pb::UsageResponse, other| one.node_hostname.cmp(&other.node_hostname));
        all
    })
}

pub(crate) async fn next_usage_request(agent: &Agent) -> pb::UsageWanted {
    let wanted = async {
        loop {
            if let Some(wanted) = agent.told.lock().unwrap().usage_wanted.pop() {
                return wanted;
            }
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(WAIT_TIMEOUT, wanted).await.unwrap()
}

fn uses(task: &str, cpu_ns: u64) -> pb::TaskUsage {
    pb::TaskUsage { task: task.to_owned(), counters: Some(pb::Counters { cpu_ns, ..Default::default() }), ..Default::default() }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_reports_only_its_own_tasks_and_unresponsive_nodes_are_listed() {
    let bed = TestBed::new().await;
    let (_, agent) = Agent::with_tasks(&bed, 2).await;
    let silent = Agent::start("w2", "n", bed.channel(&bed.join("w2").await));
    bed.until_ready("w2").await;
    let tasks = bed.tasks("web").await;
    let asked = request_usage(&bed, pb::UsageRequest { references: vec!["web.1".into()], ..Default::default() });
    let question = next_usage_request(&agent).await;
    let first = tasks.iter().find(|task| task.slot == 1).unwrap();
    assert_eq!((&question.tasks, question.all), (&vec![first.id.clone()], false));
    let answer = pb::NodeUsage { question: question.question, tasks: vec![uses(&first.id, 7), uses("foreign", 9)], ..Default::default() };
    agent.send(Up::Usage(answer)).await;
    let answers = asked.await.unwrap();
    assert_eq!(answers.len(), 1, "only its node was asked");
    let told: Vec<_> = answers[0].tasks.iter().map(|task| (task.task_name.as_str(), task.counters.unwrap().cpu_ns)).collect();
    assert_eq!((answers[0].node_hostname.as_str(), told), ("w1", vec![("web.1", 7)]));

    let asked = request_usage(&bed, pb::UsageRequest { nodes: true, ..Default::default() });
    let question = next_usage_request(&agent).await;
    agent.send(Up::Usage(pb::NodeUsage { question: question.question, disk_size: 5, ..Default::default() })).await;
    let answers = asked.await.unwrap();
    let told: Vec<_> = answers.iter().map(|answer| (answer.node_hostname.as_str(), answer.silent.as_str(), answer.disk_size)).collect();
    // The test's manager runs no agent.
    assert_eq!(told, [("m1", "is not connected", 0), ("w1", "", 5), ("w2", "did not respond within 2 s", 0)]);
    assert_eq!(silent.told.lock().unwrap().usage_wanted.len(), 1);
    let refused = bed.control.clone().usage(pb::UsageRequest { references: vec!["wbe".into()], ..Default::default() }).await;
    assert_eq!(refused.unwrap_err().code(), Code::NotFound);
}
