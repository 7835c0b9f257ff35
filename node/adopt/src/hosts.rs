//! Reaches the daemons of all nodes, and through them the Docker daemons.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Error, Result, anyhow, bail};
use cluster_api::pb;
use cluster_api::pb::local_client::LocalClient;
use cluster_client::{Cause, Client, Connection, Failure};
use cluster_types::NodeId;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::host::{DockerResponse, Operation, Request, Version};
use crate::json::text;

/// The maximum size of a host's response, which can list all services of a swarm.
const MAX_RESPONSE_BYTES: usize = 64 << 20;
/// How long a host may take for an operation on its own state, for one that involves Docker, and for an image.
const QUICK_TIMEOUT: Duration = Duration::from_secs(10);
const DOCKER_TIMEOUT: Duration = Duration::from_secs(620);
const IMAGE_TIMEOUT: Duration = Duration::from_secs(3_600);
/// A connection that fails after this time is attempted once more.
const SLOW_FAILURE: Duration = Duration::from_secs(1);

/// The context of an error of a host or of its Docker, as opposed to a state that has not been reached yet.
#[derive(Debug)]
pub(crate) struct FailedHost(pub(crate) String);

impl std::fmt::Display for FailedHost {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

/// The connections of one step of an adoption, or of one survey.
pub(crate) struct Hosts {
    pub(crate) client: Client,
    adoption: (String, Version),
    names: BTreeMap<NodeId, String>,
    daemons: Mutex<BTreeMap<NodeId, LocalClient<Connection>>>,
}

impl Hosts {
    pub(crate) fn new(client: &Client, adoption: (String, Version), names: BTreeMap<NodeId, String>) -> Self {
        Self { client: client.clone(), adoption, names, daemons: Mutex::default() }
    }

    pub(crate) fn name(&self, node: NodeId) -> &str {
        self.names.get(&node).map_or("a node", String::as_str)
    }

    pub(crate) async fn daemon(&self, node: NodeId) -> Result<LocalClient<Connection>> {
        if let Some(known) = self.daemons.lock().unwrap_or_else(PoisonError::into_inner).get(&node) {
            return Ok(known.clone());
        }
        let (reference, started) = (node.to_string(), Instant::now());
        let mut connected = Box::pin(self.client.daemon_of(&reference)).await;
        // A busy node that loses its session also loses the request to connect. One that is down fails at once.
        if connected.is_err() && started.elapsed() >= SLOW_FAILURE {
            connected = Box::pin(self.client.daemon_of(&reference)).await;
        }
        let daemon = connected.map_err(failed)?.max_decoding_message_size(MAX_RESPONSE_BYTES);
        self.daemons.lock().unwrap_or_else(PoisonError::into_inner).insert(node, daemon.clone());
        Ok(daemon)
    }

    /// Performs an operation on a node. An error names the node.
    pub(crate) async fn ask<T: DeserializeOwned>(&self, node: NodeId, operation: Operation) -> Result<T> {
        let response = Box::pin(self.exchange(node, operation)).await.with_context(|| FailedHost(self.name(node).to_owned()))?;
        Ok(serde_json::from_slice(&response)?)
    }

    async fn exchange(&self, node: NodeId, operation: Operation) -> Result<Vec<u8>> {
        let limit = match &operation {
            Operation::ImportImage { .. } | Operation::ExportImage(_) => IMAGE_TIMEOUT,
            Operation::Docker { method, .. } if method == "GET" => QUICK_TIMEOUT * 4,
            Operation::ExamineNetwork | Operation::WriteSecrets { .. } => QUICK_TIMEOUT * 4,
            Operation::WatchCrashes { period, .. } => QUICK_TIMEOUT + *period,
            Operation::Docker { .. } | Operation::Volume(..) => DOCKER_TIMEOUT,
            _ => QUICK_TIMEOUT,
        };
        let json = serde_json::to_vec(&Request { adoption: self.adoption.clone(), operation })?;
        let call =
            async { self.daemon(node).await?.adopt_on_host(pb::AdoptHostMessage { json }).await.map_err(|status| failed(status.into())) };
        let response = tokio::time::timeout(limit, call).await.unwrap_or_else(|_| Err(anyhow!("no response within {} s", limit.as_secs())));
        if response.is_err() {
            // A tunnel does not connect again by itself.
            self.daemons.lock().unwrap_or_else(PoisonError::into_inner).remove(&node);
        }
        Ok(response?.into_inner().json)
    }

    /// Sends a request to a node's Docker. Returns `None` if the object does not exist.
    pub(crate) async fn try_docker(&self, node: NodeId, method: &str, path: &str, body: Value) -> Result<Option<Value>> {
        let operation = Operation::Docker { method: method.to_owned(), path: path.to_owned(), body };
        match self.ask(node, operation).await? {
            DockerResponse { status: 404, .. } => Ok(None),
            DockerResponse { status: ..400, body } => Ok(Some(body)),
            DockerResponse { body, status } => bail!("{}: Docker responded with {status}: {}", self.name(node), text(&body["message"])),
        }
    }

    pub(crate) async fn find(&self, node: NodeId, path: &str) -> Result<Option<Value>> {
        self.try_docker(node, "GET", path, Value::Null).await
    }

    pub(crate) async fn get(&self, node: NodeId, path: &str) -> Result<Value> {
        self.find(node, path).await?.with_context(|| format!("{}: Docker does not have {path}", self.name(node)))
    }

    pub(crate) async fn post(&self, node: NodeId, path: &str, body: Value) -> Result<Value> {
        self.try_docker(node, "POST", path, body).await?.with_context(|| format!("{}: Docker lacks an object for {path}", self.name(node)))
    }

    /// Removes an object of Docker, if it exists.
    pub(crate) async fn delete(&self, node: NodeId, path: &str) -> Result<()> {
        self.try_docker(node, "DELETE", path, Value::Null).await.map(drop)
    }
}

/// Converts a failure of the cluster to an error with all of its causes.
pub(crate) fn failed(failure: Failure) -> Error {
    anyhow!("{}", reasons(&failure).join("; "))
}

/// Returns the invalid fields of a failure, or else its message with its causes.
pub(crate) fn reasons(failure: &Failure) -> Vec<String> {
    let (mut fields, mut message) = (Vec::new(), failure.what.clone());
    for cause in &failure.causes {
        match cause {
            Cause::Field(field) => fields.push(field.to_string()),
            Cause::Message(text) | Cause::Present(text) => message = format!("{message}: {text}"),
        }
    }
    if fields.is_empty() { vec![message] } else { fields }
}
