//! Tests of what the managers do for every front end: scaling, reporting outcomes, and pruning.

use cluster_api::pb;
use cluster_api::status::{ApiError, ApiErrorKind};
use cluster_types::{FileKind, STACK_LABEL, limits};

use crate::agent::Agent;
use crate::testbed::{TestBed, spec};

fn scale(replicas: u64, request_id: &str) -> pb::ScaleServiceRequest {
    pb::ScaleServiceRequest { reference: "web".into(), replicas, request_id: request_id.into(), ..Default::default() }
}

async fn rollout(bed: &TestBed) -> pb::RolloutReport {
    let request = pb::GetRolloutRequest { reference: "web".into(), ..Default::default() };
    bed.control.clone().get_rollout(request).await.unwrap().into_inner().report.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn scaling_changes_only_the_count_and_is_applied_once() {
    let bed = TestBed::new().await;
    let mut control = bed.control.clone();
    bed.create("web", 1).await;
    let scaled = control.scale_service(scale(3, "first")).await.unwrap().into_inner();
    let service = scaled.service.unwrap();
    assert_eq!((scaled.previous_replicas, service.wanted, service.history.len()), (1, 3, 1));
    control.scale_service(scale(5, "second")).await.unwrap();
    control.scale_service(scale(3, "first")).await.unwrap();
    assert_eq!(bed.service("web").await.wanted, 5);
}

#[tokio::test(flavor = "multi_thread")]
async fn scaling_is_validated_like_an_update() {
    let bed = TestBed::new().await;
    let created = bed.create("web", 1).await;
    let global = pb::ServiceSpec { mode: Some(pb::service_spec::Mode::Global(true)), ..spec("agent", 1) };
    bed.control.clone().create_service(pb::CreateServiceRequest { spec: Some(global), ..Default::default() }).await.unwrap();
    bed.control.clone().scale_service(scale(2, "")).await.unwrap();
    let error = async |request: pb::ScaleServiceRequest| ApiError::from(bed.control.clone().scale_service(request).await.unwrap_err());
    assert_eq!(error(scale(limits::MAX_REPLICAS + 1, "")).await.kind, ApiErrorKind::Invalid);
    assert_eq!(error(pb::ScaleServiceRequest { expect: created.spec_version, ..scale(3, "") }).await.kind, ApiErrorKind::Conflict);
    assert_eq!(error(pb::ScaleServiceRequest { reference: "missing".into(), ..scale(3, "") }).await.kind, ApiErrorKind::NotFound);
    assert_eq!(error(pb::ScaleServiceRequest { reference: "agent".into(), ..scale(3, "") }).await.code, "E0202");
    assert_eq!(bed.service("web").await.wanted, 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn managers_report_the_service_state_and_the_rollout_outcome() {
    let bed = TestBed::new().await;
    assert_eq!(bed.create("web", 2).await.state, Some(pb::ServiceState::Degraded.into()));
    bed.until("no node can run the tasks", async || rollout(&bed).await.outcome() == pb::RolloutOutcome::Unschedulable).await;
    assert_ne!(rollout(&bed).await.reason, "");
    let _agent = Agent::start("w1", "n", bed.channel(&bed.join("w1").await));
    bed.until_running("web", 2).await;
    let report = rollout(&bed).await;
    assert_eq!((report.outcome(), report.done, report.goal), (pb::RolloutOutcome::Succeeded, 2, 2));
    assert_eq!(bed.service("web").await.state, Some(pb::ServiceState::Ok.into()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deploy_prunes_only_objects_dropped_from_its_own_stack() {
    let bed = TestBed::new().await;
    let (mut control, kind) = (bed.control.clone(), pb::ValueKind::Secret.into());
    for (name, stack) in [("kept", "shop"), ("dropped", "shop"), ("foreign", "blog")] {
        let labels = [(STACK_LABEL.to_owned(), stack.to_owned())].into();
        control
            .create_value(pb::CreateValueRequest { kind, name: name.into(), labels, data: vec![1], ..Default::default() })
            .await
            .unwrap();
    }
    let network = pb::NetworkSpec { name: "shop-back".into(), ..Default::default() };
    let shop = pb::DeployStackRequest { name: "shop".into(), ..Default::default() };
    let first = control.deploy_stack(pb::DeployStackRequest { networks: vec![network], ..shop.clone() }).await.unwrap().into_inner();
    assert!(!first.changes_records, "a request from an older client prunes nothing");

    let prune = Some(pb::StackPrune { keep: vec![pb::StackValue { kind, name: "kept".into() }] });
    let second = control.deploy_stack(pb::DeployStackRequest { prune, ..shop }).await.unwrap().into_inner();
    assert!(second.changes_records && second.steps.is_empty());
    let exists = |name: &str| bed.view().named_by_name(FileKind::Secret.into(), name).is_some();
    bed.until("the leftovers are gone", async || !exists("dropped") && bed.view().network_by_name("shop-back").is_none()).await;
    assert!(exists("kept") && exists("foreign"));
}
