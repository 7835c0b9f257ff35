//! Simulated nodes for benchmarks. They join the cluster like real nodes, each with its own key,
//! certificate and session, and are removed afterwards.

use std::sync::Arc;
use std::time::Duration;

use crate::fake_agents::FakeFleet;
use crate::fake_agents::FleetNode;
use cluster_api::pb::ca_client::CaClient;
use cluster_api::{Credentials, pb, tls};
use cluster_client::{Client, Failure, call_with_timeout, request_id};
use cluster_types::JoinToken;
use futures::{StreamExt, TryStreamExt};

use crate::bench_failure;

/// The maximum number of requests in flight.
const MAX_CONCURRENT_REQUESTS: usize = 32;
/// The timeout for opening all sessions.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(120);
/// How long to wait for complete lists of peers. A node that finds no room in the address pool is never listed.
const PEERS_TIMEOUT: Duration = Duration::from_secs(10);

/// A set of simulated nodes that have joined a cluster.
pub(crate) struct Fleet {
    client: Client,
    ids: Vec<String>,
    pub(crate) agents: FakeFleet,
}

impl Fleet {
    /// Joins `count` nodes and labels them `bench=LABEL`.
    pub(crate) async fn join(client: &Client, count: usize, label: &str) -> Result<Self, Failure> {
        let request = pb::GetJoinTokenRequest { role: pb::Role::WorkerNode.into(), rotate: false, ..Default::default() };
        let found = call_with_timeout(client.control().get_join_token(request)).await?;
        let token: JoinToken = found.token.parse().map_err(bench_failure)?;
        let manager = found.addresses.first().ok_or_else(|| bench_failure("the cluster reported no manager address"))?;
        let channel = tls::connect_pinned(manager, token.ca_digest).map_err(bench_failure)?;
        let issue = |number| issue_certificate(CaClient::new(channel.clone()), found.token.clone(), number);
        let nodes: Vec<FleetNode> =
            futures::stream::iter(0..count).map(issue).buffer_unordered(MAX_CONCURRENT_REQUESTS).try_collect().await?;
        let ids: Vec<String> = nodes.iter().map(|node| node.node.to_string()).collect();
        let agents = FakeFleet::start(nodes, found.addresses.clone()).await.map_err(bench_failure)?;
        let fleet = Self { client: client.clone(), ids, agents };
        match fleet.wait_and_label(label).await {
            Ok(()) => Ok(fleet),
            Err(failure) => {
                fleet.leave().await?;
                Err(failure)
            }
        }
    }

    async fn wait_and_label(&self, label: &str) -> Result<(), Failure> {
        self.agents.connected(CONNECT_TIMEOUT).await.map_err(bench_failure)?;
        let set = |id: &String| {
            let labels_set = [("bench".to_owned(), label.to_owned())].into();
            let request = pb::UpdateNodeRequest { reference: id.clone(), labels_set, request_id: request_id(), ..Default::default() };
            let client = self.client.clone();
            async move { call_with_timeout(client.control().update_node(request)).await.map(|_| ()) }
        };
        futures::stream::iter(&self.ids).map(set).buffer_unordered(MAX_CONCURRENT_REQUESTS).try_collect::<()>().await?;
        if self.agents.know_each_other(PEERS_TIMEOUT).await.is_err() {
            crate::status("some nodes do not know all others yet, which may affect the results");
        }
        Ok(())
    }

    /// Stops the agents and removes their nodes from the cluster.
    pub(crate) async fn leave(self) -> Result<(), Failure> {
        self.agents.shutdown().await;
        let client = &self.client;
        let remove = |id: &String| {
            let request = pb::RemoveNodeRequest { reference: id.clone(), force: true, request_id: request_id() };
            async move { call_with_timeout(client.control().remove_node(request)).await.map(|_| ()) }
        };
        futures::stream::iter(&self.ids).map(remove).buffer_unordered(MAX_CONCURRENT_REQUESTS).try_collect().await
    }
}

/// Requests a certificate for a new node.
async fn issue_certificate(mut ca: CaClient<tonic::transport::Channel>, token: String, number: usize) -> Result<FleetNode, Failure> {
    let (key, csr_pem) = cluster_manager::ca::generate_key_and_csr().map_err(bench_failure)?;
    let description = pb::NodeDescription {
        hostname: format!("fake-{number}"),
        os: "linux".to_owned(),
        arch: std::env::consts::ARCH.to_owned(),
        capacity: Some(pb::Reservation { nano_cpus: 64_000_000_000, memory: 256 << 30 }),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        // Left empty, because the agent reports its data address when it opens its session.
        data_address: String::new(),
        generic: std::collections::HashMap::new(),
        registry: 0,
        format: cluster_types::FormatVersion::CURRENT.0,
        standalone: None,
    };
    // Nothing connects to a worker, but each one still needs a unique address.
    let advertise_address = format!("127.66.{}.{}:4740", number / 250, number % 250 + 1);
    let request = pb::IssueRequest { token, csr_pem, description: Some(description), advertise_address };
    let issued = call_with_timeout(ca.issue(request)).await?;
    let credentials = Credentials::from_pem(&issued.certificate_pem, &key, &issued.root_pem).map_err(bench_failure)?;
    Ok(FleetNode { node: issued.node_id.parse().map_err(bench_failure)?, dial: Arc::new(credentials) })
}
