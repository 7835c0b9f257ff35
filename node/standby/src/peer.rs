//! The requests of an owner to its standby, over the port at which nodes exchange images. The certificates identify
//! both nodes, and the standby's replicator refuses any sender but its owner.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::{Body, Bytes};
use axum::extract::{Path, State};
use axum::http::{HeaderMap, StatusCode};
use axum::routing::{get, post};
use cluster_api::{Credentials, tls};
use cluster_fencing::{Grant, LeaseRequest, Snapshot};
use cluster_replicator::{Replicator, ReplicatorError};
use cluster_snapshots::SnapshotName;
use cluster_types::{NamedId, NodeId};
use futures::TryStreamExt as _;
use reqwest::{Client, RequestBuilder};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::io::DuplexStream;
use tokio_util::io::{ReaderStream, StreamReader};

use crate::Standbys;
use crate::worker::Worker;

/// The header with the description of a snapshot and the name of its base.
const SNAPSHOT_HEADER: &str = "cluster-snapshot";
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// How long sent data may stay unacknowledged, which reveals a standby that has lost its power.
const SEND_TIMEOUT: Duration = Duration::from_secs(30);
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(5);
/// How long a refused stream is still read. A closed connection would discard the response with the reason.
const LINGER_TIME: Duration = Duration::from_secs(1);
const CHUNK_BYTES: usize = 256 << 10;
const MAX_RESPONSE_BYTES: usize = 16 << 10;

type Name = (u64, u64);
type Reply = Result<Vec<u8>, (StatusCode, String)>;
type Caller = State<(Standbys, NodeId)>;

/// An owner's connections to its standby.
#[derive(Clone)]
pub(crate) struct Peer {
    client: Client,
    url: String,
}

impl Peer {
    pub(crate) fn new(credentials: &Credentials, set: NamedId, (node, address): (NodeId, SocketAddr)) -> anyhow::Result<Self> {
        let builder = Client::builder().no_proxy().redirect(reqwest::redirect::Policy::none()).resolve(&node.to_string(), address);
        let builder = builder.connect_timeout(CONNECT_TIMEOUT).tcp_user_timeout(SEND_TIMEOUT).tcp_keepalive(KEEPALIVE_INTERVAL);
        let mut config = tls::node_client_config(credentials)?;
        config.alpn_protocols = vec![tls::STANDBY_PROTOCOL.to_vec()];
        let client = builder.tls_backend_preconfigured(config).build()?;
        Ok(Self { client, url: format!("https://{node}:{}/standby/{set}", address.port()) })
    }

    pub(crate) async fn ask_for_lease(&self, request: LeaseRequest) -> Option<Grant> {
        send(self.client.post(format!("{}/lease", self.url)).json(&request)).await.ok()?
    }

    pub(crate) async fn list(&self) -> Result<Vec<SnapshotName>, ReplicatorError> {
        let names: Vec<Name> = send(self.client.get(format!("{}/snapshots", self.url))).await?;
        Ok(names.into_iter().map(|(pairing, number)| SnapshotName { pairing, number }).collect())
    }

    pub(crate) async fn transfer(
        &self,
        snapshot: Snapshot,
        base: Option<SnapshotName>,
        stream: DuplexStream,
    ) -> Result<(), ReplicatorError> {
        let header = serde_json::to_string(&(snapshot, base.map(|base| (base.pairing, base.number)))).map_err(unreachable)?;
        let body = reqwest::Body::wrap_stream(ReaderStream::with_capacity(stream, CHUNK_BYTES));
        send(self.client.put(format!("{}/snapshots", self.url)).header(SNAPSHOT_HEADER, header).body(body)).await
    }
}

async fn send<T: DeserializeOwned>(request: RequestBuilder) -> Result<T, ReplicatorError> {
    let (mut response, mut body) = (request.send().await.map_err(unreachable)?, Vec::new());
    while let Some(chunk) = response.chunk().await.map_err(unreachable)?.filter(|_| body.len() < MAX_RESPONSE_BYTES) {
        body.extend(chunk);
    }
    let reason = || String::from_utf8_lossy(&body).replace(char::is_control, " ");
    match response.status() {
        StatusCode::OK => serde_json::from_slice(&body).map_err(unreachable),
        StatusCode::PRECONDITION_FAILED => Err(ReplicatorError::BaseRejected(reason())),
        _ => Err(ReplicatorError::Refused(reason())),
    }
}

fn unreachable(error: impl Into<anyhow::Error>) -> ReplicatorError {
    ReplicatorError::Unreachable(error.into().root_cause().to_string())
}

/// Returns the routes for the node `from`.
pub(crate) fn routes(standbys: Standbys, from: NodeId) -> Router {
    let routes = Router::new().route("/standby/{set}/lease", post(grant)).route("/standby/{set}/snapshots", get(list).put(receive));
    routes.with_state((standbys, from))
}

fn find(standbys: &Standbys, set: &str) -> Result<(Arc<Worker>, Arc<Replicator>), (StatusCode, String)> {
    let worker = set.parse().ok().and_then(|id| standbys.worker(id));
    let found = worker.and_then(|worker| Some((Arc::clone(&worker), worker.replicator()?)));
    found.ok_or_else(|| (StatusCode::NOT_FOUND, "it is not ready for this volume".to_owned()))
}

async fn grant(State((standbys, from)): Caller, Path(set): Path<String>, body: Bytes) -> Reply {
    let ((worker, replicator), request) = (find(&standbys, &set)?, parse::<LeaseRequest>(&body)?);
    let grant = replicator.grant_lease(from, &request).await;
    if grant.is_some() {
        worker.record_grant(&request);
    }
    reply(Ok(grant))
}

async fn list(State((standbys, from)): Caller, Path(set): Path<String>) -> Reply {
    let names = find(&standbys, &set)?.1.snapshots(from).await;
    reply(names.map(|names| Vec::from_iter(names.iter().map(|name| (name.pairing, name.number)))))
}

async fn receive(State((standbys, from)): Caller, Path(set): Path<String>, headers: HeaderMap, body: Body) -> Reply {
    let (snapshot, base): (Snapshot, Option<Name>) = parse(headers.get(SNAPSHOT_HEADER).map_or(&[], |value| value.as_bytes()))?;
    let base = base.map(|(pairing, number)| SnapshotName { pairing, number });
    let mut stream = StreamReader::new(body.into_data_stream().map_err(io::Error::other));
    let stored = find(&standbys, &set)?.1.receive(from, snapshot, base, &mut stream).await;
    cluster_async::spawn(
        async move { drop(tokio::time::timeout(LINGER_TIME, tokio::io::copy(&mut stream, &mut tokio::io::sink())).await) },
    );
    reply(stored)
}

fn parse<T: DeserializeOwned>(text: &[u8]) -> Result<T, (StatusCode, String)> {
    serde_json::from_slice(text).map_err(|error| (StatusCode::BAD_REQUEST, error.to_string()))
}

fn reply(result: Result<impl Serialize, ReplicatorError>) -> Reply {
    match result {
        Ok(value) => serde_json::to_vec(&value).map_err(|error| (StatusCode::INTERNAL_SERVER_ERROR, error.to_string())),
        Err(ReplicatorError::BaseRejected(reason)) => Err((StatusCode::PRECONDITION_FAILED, reason)),
        Err(error) => Err((StatusCode::CONFLICT, error.to_string())),
    }
}
