//! A load test with many agents: all tasks are scheduled, delivered and acknowledged with few log
//! entries.

use std::time::Instant;

use cluster_types::ViewItem;
use futures::StreamExt as _;

use crate::agent::Agent;
use crate::testbed::TestBed;

#[tokio::test(flavor = "multi_thread")]
async fn reports_from_many_agents_are_batched_into_few_raft_entries() {
    let (nodes, tasks) = (60, 1_200);
    let bed = TestBed::new().await;
    let token = bed.token(cluster_types::Role::Worker).await;
    let (bed_of, token) = (&bed, &token);
    let joins = (0..nodes).map(|number| async move { bed_of.join_with(token, &format!("w{number}")).await.unwrap() });
    let credentials: Vec<_> = futures::stream::iter(joins).buffered(8).collect().await;
    let mut agents = Vec::new();
    for (number, credentials) in credentials.iter().enumerate() {
        agents.push(Agent::start(&format!("w{number}"), "n", bed.channel(credentials)));
        // Handshakes are slow, so do not start them all at once.
        if number % 16 == 15 {
            bed.until_ready(&format!("w{number}")).await;
        }
    }
    for number in 0..nodes {
        bed.until_ready(&format!("w{number}")).await;
    }
    let (begun, before) = (Instant::now(), bed.manager.raft().view().index().0);
    bed.create("web", tasks).await;
    bed.until_running("web", tasks).await;
    let acknowledged = async || agents.iter().map(|agent| agent.told.lock().unwrap().committed).sum::<u64>() >= tasks;
    bed.until("every report is acknowledged", acknowledged).await;
    let entries = bed.manager.raft().view().index().0 - before;
    tracing::info!(tasks, nodes, entries, took = ?begun.elapsed(), "all placed and acknowledged");
    assert!(entries < tasks / 4, "{entries} entries for {tasks} tasks: reports are not batched");
    assert!(agents.iter().all(|agent| !agent.told.lock().unwrap().surprised), "an assignment came before its network");
    let told: Vec<usize> = agents.iter().map(|agent| agent.told.lock().unwrap().assignments.len()).collect();
    assert!(told.iter().max().unwrap() - told.iter().min().unwrap() <= 1, "not spread: {told:?}");
    for agent in &agents {
        bed.until("each node has all endpoints", async || agent.told.lock().unwrap().endpoints("web").len() as u64 == tasks).await;
        let seen = agent.told.lock().unwrap();
        let peers = seen.view.values().filter(|item| matches!(&***item, ViewItem::Peer(peer) if !peer.blocks.is_empty()));
        assert_eq!(peers.count(), nodes - 1, "all others, and not itself");
    }
}
