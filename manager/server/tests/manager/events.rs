//! Tests of events: every manager reports the same sequence, and no event is lost or repeated when
//! the leader changes.

use cluster_api::pb;
use cluster_api::pb::events_request::Since;
use cluster_api::rpc_routing::STALE_HEADER;
use tonic::{Code, Streaming};

use crate::agent::Agent;
use crate::members::{retry_until_leader, three_managers};
use crate::testbed::TestBed;

/// Selects all events since the cluster was created.
const ALL: Option<Since> = Some(Since::SinceMs(0));

async fn open(bed: &TestBed, request: pb::EventsRequest) -> Streaming<pb::EventsResponse> {
    retry_until_leader(async || bed.control.clone().events(request.clone()).await).await.into_inner()
}

/// Returns all events so far that match a filter.
async fn past_events(bed: &TestBed, filter: pb::EventFilter) -> Vec<pb::Event> {
    let mut told = Vec::new();
    let mut stream = open(bed, pb::EventsRequest { since: ALL, past_only: true, filter: Some(filter), ..Default::default() }).await;
    while let Some(response) = stream.message().await.unwrap() {
        assert_eq!(response.missed_until_ms, None);
        told.extend(response.events);
    }
    told
}

/// Reads until a service is created, and returns the cursor at that point.
async fn until_created(stream: &mut Streaming<pb::EventsResponse>, name: &str, told: &mut Vec<pb::Event>) -> pb::EventPlace {
    while !told.iter().any(|event| event.name == name) {
        let response = stream.message().await.unwrap().unwrap();
        told.extend(response.events);
        if told.iter().any(|event| event.name == name) {
            return response.place.unwrap();
        }
    }
    panic!("{name} was already in the events");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reader_resumes_on_the_next_leader_without_loss_or_repetition() {
    let [first, second, third] = three_managers().await;
    let worker = first.join("w1").await;
    let agent = Agent::start("w1", "n", first.channel(&worker));
    let mut told = Vec::new();
    let mut stream = open(&second, pb::EventsRequest { since: ALL, ..Default::default() }).await;
    first.create("web", 2).await;
    first.until_running("web", 2).await;
    let place = until_created(&mut stream, "web", &mut told).await;

    first.kill().await;
    drop(agent.ended().await);
    // Discard the rest of the stream, as if it were lost with the connection. The client resumes
    // after the last event that it read.
    while stream.message().await.is_ok() {}
    let create = pb::CreateServiceRequest { spec: Some(crate::testbed::spec("more", 1)), request_id: "1".into(), ..Default::default() };
    retry_until_leader(async || second.control.clone().create_service(create.clone()).await).await;
    let mut stream = open(&third, pb::EventsRequest { since: Some(Since::After(place)), ..Default::default() }).await;
    until_created(&mut stream, "more", &mut told).await;

    let all = past_events(&second, pb::EventFilter::default()).await;
    let same = |event: &pb::Event| (event.place, event.words.clone());
    assert!(told.is_sorted_by(|one, next| (one.place, &one.id) != (next.place, &next.id)), "{told:#?}");
    assert_eq!(told.iter().map(same).collect::<Vec<_>>(), all.iter().take(told.len()).map(same).collect::<Vec<_>>());
    let lines: Vec<String> = all.iter().map(|event| format!("{} {} {}", event.r#type, event.name, event.words)).collect();
    for line in
        ["cluster test created", "node m1 joined as a manager", "service web created: 2 tasks of busybox", "task web.2 is running on w1"]
    {
        assert!(lines.iter().any(|told| told == line), "{line} is not in {lines:#?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn events_are_filtered_and_an_unknown_filter_value_is_rejected() {
    let bed = TestBed::new().await;
    let _agent = Agent::with_tasks(&bed, 2).await;
    bed.create("other", 1).await;
    let words = |list: &[&str]| list.iter().map(ToString::to_string).collect::<Vec<_>>();
    let running = pb::EventFilter { services: words(&["web"]), actions: words(&["running", "failed"]), ..Default::default() };
    let mut names: Vec<String> = past_events(&bed, running).await.into_iter().map(|event| event.name).collect();
    names.sort();
    assert_eq!(names, ["web.1", "web.2"]);
    let filter = Some(pb::EventFilter { types: words(&["container"]), ..Default::default() });
    let refused = bed.control.clone().events(pb::EventsRequest { filter, ..Default::default() }).await.unwrap_err();
    assert_eq!(refused.code(), Code::InvalidArgument);
    assert!(refused.message().contains("network, node, preview, release, routing, secret, service, silence, task"), "{refused}");
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_leader_past_events_are_served_as_stale() {
    let [first, second, third] = three_managers().await;
    first.create("web", 1).await;
    second.kill().await;
    third.kill().await;
    let mut answer = None;
    // Retry until the manager notices that it has lost its quorum.
    while answer.as_ref().is_none_or(|answer: &tonic::Response<_>| !answer.metadata().contains_key(STALE_HEADER)) {
        let request = pb::EventsRequest { since: ALL, past_only: true, ..Default::default() };
        answer = Some(first.control.clone().events(request).await.unwrap());
    }
    let mut stream = answer.unwrap().into_inner();
    until_created(&mut stream, "web", &mut Vec::new()).await;
}
