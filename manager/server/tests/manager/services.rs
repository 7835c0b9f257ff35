//! Tests of services, from creation to the replacement of their tasks.

use crate::agent::Agent;
use crate::testbed::TestBed;
use cluster_api::pb;

#[tokio::test(flavor = "multi_thread")]
async fn a_service_is_created_dispatched_and_counted() {
    let bed = TestBed::new().await;
    let credentials = bed.join("w1").await;
    let agent = Agent::start("w1", "n", bed.channel(&credentials));
    let created = bed.create("web", 3).await;
    assert_eq!((created.running, created.wanted), (0, 3));
    bed.until_running("web", 3).await;
    let told: Vec<_> = agent.told.lock().unwrap().assignments.values().cloned().collect();
    assert_eq!(told.iter().filter(|task| task.service_name == "web").count(), 3);
    let tasks = bed.tasks("web").await;
    assert!(tasks.iter().all(|task| task.node_hostname == "w1" && task.service_name == "web" && task.image == "busybox"));
    bed.until("all reports are acknowledged", async || agent.told.lock().unwrap().committed >= 3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_oversized_node_description_is_rejected_without_affecting_other_nodes() {
    let bed = TestBed::new().await;
    let (loud, quiet) = (bed.join("w1").await, bed.join("w2").await);
    let loud = Agent::start(&"w".repeat(1_000_000), "n", bed.channel(&loud));
    let _quiet = Agent::start("w2", "n", bed.channel(&quiet));
    bed.until_ready("w2").await;
    bed.create("web", 3).await;
    bed.until_running("web", 3).await;
    assert!(loud.told.lock().unwrap().assignments.is_empty());
}

/// Each update specifies the version that it is based on, as the CLI does, while the previous
/// update is still rolling out.
#[tokio::test(flavor = "multi_thread")]
async fn only_concurrent_user_updates_conflict() {
    let bed = TestBed::new().await;
    let (_, _agent) = Agent::with_tasks(&bed, 3).await;
    let mut control = bed.control.clone();
    for round in 0..150 {
        let service = bed.service("web").await;
        let mut spec = service.spec.unwrap();
        spec.labels.insert("round".into(), round.to_string());
        spec.task.as_mut().unwrap().force_update += 1;
        let expect = service.meta.unwrap().version;
        // Let the rollout and the tasks write to the state in between.
        tokio::time::sleep(std::time::Duration::from_millis(round % 10)).await;
        let request = pb::UpdateServiceRequest { reference: "web".into(), expect, spec: Some(spec), ..Default::default() };
        control.update_service(request).await.unwrap();
    }
    let service = bed.service("web").await;
    let update = |replicas| {
        let (expect, spec) = (service.meta.unwrap().version, Some(crate::testbed::spec("web", replicas)));
        pb::UpdateServiceRequest { reference: "web".into(), expect, spec, ..Default::default() }
    };
    control.update_service(update(4)).await.unwrap();
    assert!(control.update_service(update(5)).await.unwrap_err().message().contains("modified concurrently"));
}

#[tokio::test(flavor = "multi_thread")]
async fn tasks_of_a_down_node_are_rescheduled() {
    let bed = TestBed::new().await;
    let (first, second) = (bed.join("w1").await, bed.join("w2").await);
    let lost = Agent::start("w1", "n", bed.channel(&first));
    bed.create("web", 2).await;
    bed.until_running("web", 2).await;
    let _stays = Agent::start("w2", "n", bed.channel(&second));
    bed.until_ready("w2").await;
    lost.kill();
    bed.until_state("w1", pb::NodeState::NodeDisconnected).await;
    assert_eq!(bed.service("web").await.running, 2, "a lost connection alone does not stop any tasks");
    bed.until_state("w1", pb::NodeState::NodeDown).await;
    let elsewhere = async || {
        let tasks = bed.tasks("web").await;
        tasks.iter().filter(|task| task.node_hostname == "w2" && task.status.as_ref().unwrap().state() == pb::TaskState::Running).count()
            == 2
    };
    bed.until("both run on w2", elsewhere).await;
}
