//! Reports this host's swarm state for `/_ping` and `/info`, which must respond even if the
//! managers are unavailable.

use std::time::Duration;

use cluster_api::pb;
use cluster_api::status::code;
use cluster_client::{NodeView, call_with_timeout};
use serde_json::{Value, json};
use tokio::time::timeout;

use super::settings::Settings;
use super::{cache, cluster};
use crate::engine::Engine;
use crate::wire::{ApiError, reply};

/// The timeouts for querying the local daemon and the managers. The daemon needs a timeout because
/// it does not respond while it joins or leaves a cluster.
const DAEMON_TIMEOUT: Duration = Duration::from_secs(2);
const MANAGER_TIMEOUT: Duration = Duration::from_secs(4);

/// This host's role and state in a cluster.
pub(super) enum LocalNodeState {
    Inactive,
    /// The daemon is starting, joining or leaving.
    Pending,
    Locked,
    Worker(pb::StatusResponse),
    Manager(pb::StatusResponse),
}

impl LocalNodeState {
    pub(super) async fn query(engine: &Engine) -> Self {
        let Ok(mut local) = engine.local() else { return Self::Inactive };
        match timeout(DAEMON_TIMEOUT, call_with_timeout(local.status(pb::StatusRequest {}))).await {
            Ok(Ok(host)) if host.node_id.is_empty() => Self::Inactive,
            Ok(Ok(host)) if host.role() == pb::Role::ManagerNode => Self::Manager(host),
            Ok(Ok(host)) => Self::Worker(host),
            Ok(Err(failure)) if failure.code.as_deref() == Some(code::LOCKED) => Self::Locked,
            Ok(Err(_)) | Err(_) => Self::Pending,
        }
    }

    fn as_str(&self) -> &'static str {
        match self {
            Self::Inactive => "inactive",
            Self::Pending => "pending",
            Self::Locked => "locked",
            Self::Worker(_) => "active/worker",
            Self::Manager(_) => "active/manager",
        }
    }
}

/// Returns the value of the `Swarm` header in a ping response.
pub(crate) async fn state(engine: &Engine) -> &'static str {
    LocalNodeState::query(engine).await.as_str()
}

/// Returns the `Swarm` section of `/info`.
pub(crate) async fn info(engine: &Engine) -> Value {
    let node_state = LocalNodeState::query(engine).await;
    let mut info = json!({
        "NodeID": "",
        "NodeAddr": "",
        "LocalNodeState": node_state.as_str().split('/').next(),
        "ControlAvailable": matches!(node_state, LocalNodeState::Manager(_)),
        "Error": "",
        "RemoteManagers": null,
    });
    if let LocalNodeState::Worker(host) | LocalNodeState::Manager(host) = &node_state {
        info["NodeID"] = json!(host.node_id);
        info["NodeAddr"] = json!(without_port(&host.advertise_address));
        // A worker only has the addresses of its managers, so `NodeID` is left empty.
        info["RemoteManagers"] = host.manager_addresses.iter().map(|address| json!({ "NodeID": "", "Addr": address })).collect();
    }
    let more = match node_state {
        LocalNodeState::Manager(_) => match timeout(MANAGER_TIMEOUT, cluster_info(engine)).await {
            Ok(told) => told.unwrap_or_else(|fault| json!({ "Error": fault.message })),
            Err(_) => json!({ "Error": "The swarm does not have a leader. Make sure more than half of the managers are online." }),
        },
        LocalNodeState::Worker(host) => json!({ "Error": host.last_error }),
        LocalNodeState::Locked => json!({ "Error": ApiError::LOCKED }),
        LocalNodeState::Inactive | LocalNodeState::Pending => Value::Null,
    };
    more.as_object().into_iter().flatten().for_each(|(key, value)| info[key] = value.clone());
    info
}

/// Returns the fields that are only available on a manager.
async fn cluster_info(engine: &Engine) -> Result<Value, ApiError> {
    let moment = cache::snapshot(engine).await?;
    let told = moment.cached_response("info".to_owned(), |moment| async move {
        let nodes: Vec<NodeView> = moment.client.all().await?;
        let manager = |view: &NodeView| Some(json!({ "NodeID": view.node.id.to_string(), "Addr": view.node.manager.as_ref()?.address }));
        let managers: Value = nodes.iter().filter_map(manager).collect();
        let (cluster, _) = cluster::swarm_and_tokens(&moment).await?;
        let mut told = json!({ "RemoteManagers": managers, "Nodes": nodes.len(), "Managers": moment.cluster.managers, "Cluster": cluster });
        if let Some(warning) = Settings::of(&moment.cluster).warning() {
            told["Warnings"] = json!([warning]);
        }
        Ok(reply::line(&told))
    });
    serde_json::from_slice(&told.await?).map_err(ApiError::internal)
}

/// Returns the host part of an address that may have a port.
pub(super) fn without_port(address: &str) -> &str {
    match address.rsplit_once(':') {
        Some((host, _)) if !host.contains(':') || host.ends_with(']') => host.trim_matches(['[', ']']),
        _ => address,
    }
}
