//! Simulated nodes for benchmarks. They join the cluster like real nodes, each with its own key,
//! certificate and session, and are removed afterwards.

use std::sync::Arc;
use std::time::Duration;

use crate::fake_agents::FakeFleet;
use crate::fake_agents::FleetNode;
use cluster_api::pb::ca_client::CaClient;
use cluster_api::{Credentials, pb, tls};
use cluster_client::{Client, Failure, answer, request_id};
use cluster_types::JoinToken;
use futures::{StreamExt, TryStreamExt};

use crate::failed;

/// The maximum number of requests in flight.
const AT_ONCE: usize = 32;
/// The timeout for opening all sessions.
const PATIENCE: Duration = Duration::from_secs(120);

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
        let found = answer(client.control().get_join_token(request)).await?;
        let token: JoinToken = found.token.parse().map_err(failed)?;
        let manager = found.addresses.first().ok_or_else(|| failed("the cluster reported no manager address"))?;
        let channel = tls::connect_pinned(manager, token.ca_digest).map_err(failed)?;
        let issue = |number| issue(CaClient::new(channel.clone()), found.token.clone(), number);
        let nodes: Vec<FleetNode> = futures::stream::iter(0..count).map(issue).buffer_unordered(AT_ONCE).try_collect().await?;
        let ids: Vec<String> = nodes.iter().map(|node| node.node.to_string()).collect();
        let agents = FakeFleet::start(nodes, found.addresses.clone()).await.map_err(failed)?;
        let fleet = Self { client: client.clone(), ids, agents };
        match fleet.settle(label).await {
            Ok(()) => Ok(fleet),
            Err(failure) => {
                fleet.leave().await?;
                Err(failure)
            }
        }
    }

    async fn settle(&self, label: &str) -> Result<(), Failure> {
        self.agents.connected(PATIENCE).await.map_err(failed)?;
        let set = |id: &String| {
            let labels_set = [("bench".to_owned(), label.to_owned())].into();
            let request = pb::UpdateNodeRequest { reference: id.clone(), labels_set, request_id: request_id(), ..Default::default() };
            let client = self.client.clone();
            async move { answer(client.control().update_node(request)).await.map(|_| ()) }
        };
        futures::stream::iter(&self.ids).map(set).buffer_unordered(AT_ONCE).try_collect().await
    }

    /// Stops the agents and removes their nodes from the cluster.
    pub(crate) async fn leave(self) -> Result<(), Failure> {
        self.agents.shutdown().await;
        let client = &self.client;
        let remove = |id: &String| {
            let request = pb::RemoveNodeRequest { reference: id.clone(), force: true, request_id: request_id() };
            async move { answer(client.control().remove_node(request)).await.map(|_| ()) }
        };
        futures::stream::iter(&self.ids).map(remove).buffer_unordered(AT_ONCE).try_collect().await
    }
}

/// Requests a certificate for a new node.
async fn issue(mut ca: CaClient<tonic::transport::Channel>, token: String, number: usize) -> Result<FleetNode, Failure> {
    let (key, csr_pem) = cluster_manager::ca::key_and_request().map_err(failed)?;
    let description = pb::NodeDescription {
        hostname: format!("fake-{number}"),
        os: "linux".to_owned(),
        arch: std::env::consts::ARCH.to_owned(),
        capacity: Some(pb::Reservation { nano_cpus: 64_000_000_000, memory: 256 << 30 }),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        // The agent reports this address when it opens its session.
        data_address: String::new(),
        generic: std::collections::HashMap::new(),
        registry: 0,
        format: cluster_types::Format::NEWEST.0,
    };
    // Nothing connects to a worker, but each one still needs a unique address.
    let advertise_address = format!("127.66.{}.{}:4740", number / 250, number % 250 + 1);
    let request = pb::IssueRequest { token, csr_pem, description: Some(description), advertise_address };
    let issued = answer(ca.issue(request)).await?;
    let credentials = Credentials::from_pem(&issued.certificate_pem, &key, &issued.root_pem).map_err(failed)?;
    Ok(FleetNode { node: issued.node_id.parse().map_err(failed)?, dial: Arc::new(credentials) })
}
