//! Tests of concurrent volume operations: a move must not interleave with a removal or with another
//! move.

use cluster_api::Credentials;
use cluster_api::pb;
use cluster_api::pb::agent_message::Item as Up;
use cluster_api::pb::backup_frame::Item as Frame;
use cluster_api::pb::dispatcher_client::DispatcherClient;
use cluster_api::pb::from_node::Item as Said;
use cluster_api::pb::relay_request::What;
use cluster_api::pb::to_node::Item as Asked;
use cluster_backup_store::frame;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

use crate::agent::Agent;
use crate::relay::next_connect_back_request;
use crate::testbed::{TestBed, WAIT_TIMEOUT};
use crate::usage::next_usage_request;

/// The node has started deleting the data but has not finished, so a copy made now would be
/// incomplete.
#[tokio::test(flavor = "multi_thread")]
async fn a_volume_cannot_be_moved_while_it_is_being_removed() {
    let bed = TestBed::new().await;
    let hosts = hosts(&bed, ["w1", "w2"]).await;
    let (mut control, request) = (bed.control.clone(), pb::RemoveVolumeRequest { reference: "db".into(), ..Default::default() });
    let removal = tokio::spawn(async move { control.remove_volume(request).await });
    let _deletes = accept_request(&bed, &hosts[0], |what| *what == What::RemoveVolume("db".into())).await;

    let mut moving = move_to(&bed, "w2").await;
    report_volumes(&hosts[0].1, &["db"]).await;
    report_volumes(&hosts[1].1, &[]).await;
    let _copy = precopy(&bed, &hosts[0], &hosts[1]).await;
    assert_eq!(moving.message().await.unwrap().unwrap().now, "copying db");
    assert_eq!(moving.message().await.unwrap_err().message(), "a volume is currently being removed");
    assert!(!removal.is_finished());
}

type Connection = (mpsc::Sender<pb::FromNode>, Streaming<pb::ToNode>);
type ProgressStream = Streaming<pb::MoveVolumesResponse>;

/// Starts one host per name, with the volume `db` on the first.
async fn hosts<const N: usize>(bed: &TestBed, names: [&str; N]) -> Vec<(Credentials, Agent)> {
    let mut hosts = Vec::new();
    for name in names {
        let own = bed.join(name).await;
        let agent = Agent::start(name, "n", bed.channel(&own));
        bed.until_ready(name).await;
        hosts.push((own, agent));
    }
    let request = pb::CreateVolumeRequest { name: "db".into(), node: names[0].into(), ..Default::default() };
    bed.control.clone().create_volume(request).await.unwrap();
    hosts
}

async fn move_to(bed: &TestBed, node: &str) -> ProgressStream {
    let request = pb::MoveVolumesRequest { references: vec!["db".into()], node: node.into() };
    bed.control.clone().move_volumes(request).await.unwrap().into_inner()
}

/// Responds to a usage query with the host's disk size and volumes.
async fn report_volumes(agent: &Agent, volumes: &[&str]) {
    let wanted = next_usage_request(agent).await;
    assert_eq!(wanted.volumes, ["db"]);
    let volumes = volumes.iter().map(|name| pb::VolumeUsage { name: (*name).to_owned(), ..Default::default() }).collect();
    agent.send(Up::Usage(pb::NodeUsage { question: wanted.question, disk_size: 1 << 30, volumes, ..Default::default() })).await;
}

/// Returns the id of a host's newest connect-back request that matches `is_it`.
async fn next_request_id(agent: &Agent, is_it: fn(&What) -> bool) -> String {
    let found = async {
        loop {
            let connect_request = next_connect_back_request(agent).await;
            if connect_request.request.and_then(|relay_request| relay_request.what).is_some_and(|what| is_it(&what)) {
                return connect_request.id;
            }
        }
    };
    tokio::time::timeout(WAIT_TIMEOUT, found).await.unwrap()
}

/// Connects back for a matching request. The caller sends the result later.
async fn accept_request(bed: &TestBed, (own, agent): &(Credentials, Agent), is_it: fn(&What) -> bool) -> Connection {
    let id = next_request_id(agent, is_it).await;
    let (says, said) = mpsc::channel(4);
    says.send(pb::FromNode { item: Some(Said::Request(id)), takes: 1 << 16 }).await.unwrap();
    let heard = DispatcherClient::new(bed.channel(own)).serve(ReceiverStream::new(said)).await.unwrap().into_inner();
    (says, heard)
}

fn is_backup_process(what: &What) -> bool {
    matches!(what, What::BackupProcess(_))
}

async fn send_frame((says, _): &Connection, item: Frame) {
    says.send(pb::FromNode { item: Some(Said::Output(frame::encode(item).into())), takes: 0 }).await.unwrap();
}

/// Plays the processes of both hosts until the data is copied for the first time. Returns the sender and the receiver.
async fn precopy(bed: &TestBed, from: &(Credentials, Agent), to: &(Credentials, Agent)) -> [Connection; 2] {
    let receiver = accept_request(bed, to, is_backup_process).await;
    let sender = accept_request(bed, from, is_backup_process).await;
    send_frame(&sender, Frame::PhaseEnd(pb::PhaseEnd {})).await;
    [sender, receiver]
}

/// Waits until the state records the move.
async fn until_recorded(moving: &mut ProgressStream) {
    while moving.message().await.unwrap().unwrap().now != "copying the last changes" {}
}

async fn finish_copy([sender, receiver]: &mut [Connection; 2]) {
    send_frame(sender, Frame::PhaseEnd(pb::PhaseEnd {})).await;
    let (end, mut heard) = (frame::encode(Frame::PhaseEnd(pb::PhaseEnd {})), Vec::new());
    while !heard.ends_with(&end) {
        if let Some(Asked::Input(bytes)) = receiver.1.message().await.unwrap().unwrap().item {
            heard.extend(bytes);
        }
    }
    send_frame(receiver, Frame::Result(pb::JobResult::default())).await;
}

/// A failed move makes the target node delete what the move left there, which must not include
/// unrelated data.
#[tokio::test(flavor = "multi_thread")]
async fn a_volume_cannot_move_to_a_node_with_untracked_data_of_the_same_name() {
    let bed = TestBed::new().await;
    let hosts = hosts(&bed, ["w1", "w2"]).await;
    let mut moving = move_to(&bed, "w2").await;
    report_volumes(&hosts[0].1, &["db"]).await;
    report_volumes(&hosts[1].1, &["db"]).await;
    let refused = moving.message().await.unwrap_err();
    assert_eq!(refused.message(), "w2 still has data from an earlier volume named db");
    assert!(hosts[1].1.told.lock().unwrap().connect_request.is_empty(), "it is left alone");
}

/// The second move waits for its target to delete a stale copy. Meanwhile the first move finishes
/// and leaves a stale copy of its own.
#[tokio::test(flavor = "multi_thread")]
async fn a_volume_that_was_moved_concurrently_is_copied_from_its_current_node() {
    let bed = TestBed::new().await;
    let hosts = hosts(&bed, ["w1", "w2", "w3"]).await;
    let [first, second, third] = &hosts[..] else { panic!("three hosts") };
    let mut given_up = move_to(&bed, "w3").await;
    report_volumes(&first.1, &["db"]).await;
    report_volumes(&third.1, &[]).await;
    let copy = precopy(&bed, first, third).await;
    until_recorded(&mut given_up).await;
    drop((copy, given_up));
    // The source confirms that it still has the data.
    report_volumes(&first.1, &["db"]).await;
    let (deletes, _heard) = accept_request(&bed, third, |what| matches!(what, What::RemoveVolume(_))).await;

    let mut late = move_to(&bed, "w3").await;
    let mut early = move_to(&bed, "w2").await;
    report_volumes(&first.1, &["db"]).await;
    report_volumes(&second.1, &[]).await;
    let mut copy = precopy(&bed, first, second).await;
    until_recorded(&mut early).await;
    finish_copy(&mut copy).await;
    while !early.message().await.unwrap().unwrap().is_done {}

    deletes.send(pb::FromNode { item: Some(Said::Exited(0)), takes: 0 }).await.unwrap();
    // Both the cleanup after the early move and the late move ask for the data.
    report_volumes(&second.1, &["db"]).await;
    report_volumes(&second.1, &["db"]).await;
    report_volumes(&third.1, &[]).await;
    let _copy = precopy(&bed, second, third).await;
    assert!(late.message().await.unwrap().is_some());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_is_kept_as_a_volume_if_the_volumes_own_node_lacks_the_data() {
    let bed = TestBed::new().await;
    let hosts = hosts(&bed, ["w1", "w2"]).await;
    let mut given_up = move_to(&bed, "w2").await;
    report_volumes(&hosts[0].1, &["db"]).await;
    report_volumes(&hosts[1].1, &[]).await;
    let copy = precopy(&bed, &hosts[0], &hosts[1]).await;
    until_recorded(&mut given_up).await;
    drop((copy, given_up));
    report_volumes(&hosts[0].1, &[]).await;
    report_volumes(&hosts[1].1, &["db"]).await;
    let request = next_connect_back_request(&hosts[1].1).await.request.unwrap().what;
    assert!(matches!(&request, Some(What::RenameVolume(rename)) if rename.to.starts_with("db-replaced-")), "{request:?}");
}

/// After a leader change or a daemon restart, a node has no session for a moment.
#[tokio::test(flavor = "multi_thread")]
async fn a_move_waits_for_a_node_that_is_reconnecting() {
    let bed = TestBed::new().await;
    let mut hosts = hosts(&bed, ["w1", "w2"]).await;
    let (own, agent) = hosts.pop().unwrap();
    agent.kill();
    bed.until_state("w2", pb::NodeState::NodeDisconnected).await;
    let mut moving = move_to(&bed, "w2").await;
    let agent = Agent::start("w2", "n", bed.channel(&own));
    report_volumes(&hosts[0].1, &["db"]).await;
    report_volumes(&agent, &[]).await;
    assert_eq!(moving.message().await.unwrap().unwrap().now, "copying db");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_move_fails_if_a_node_does_not_reconnect() {
    let bed = TestBed::new().await;
    let mut hosts = hosts(&bed, ["w1", "w2"]).await;
    hosts.pop().unwrap().1.kill();
    bed.until_state("w2", pb::NodeState::NodeDisconnected).await;
    assert_eq!(move_to(&bed, "w2").await.message().await.unwrap_err().message(), "w2 is down");
}
