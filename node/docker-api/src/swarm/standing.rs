//! Reports this host's swarm state for `/_ping` and `/info`, which must respond even if the
//! managers are unavailable.

use std::time::Duration;

use cluster_api::pb;
use cluster_api::status::code;
use cluster_client::{NodeView, answer};
use serde_json::{Value, json};
use tokio::time::timeout;

use super::{cluster, memory};
use crate::engine::Engine;
use crate::wire::{Fault, reply};

/// The timeouts for the daemon, which does not respond while it joins or leaves, and for the
/// managers.
const DAEMON: Duration = Duration::from_secs(2);
const MANAGERS: Duration = Duration::from_secs(4);

/// This host's role and state in a cluster.
pub(super) enum Standing {
    Inactive,
    /// The daemon is starting, joining or leaving.
    Pending,
    Locked,
    Worker(pb::StatusResponse),
    Manager(pb::StatusResponse),
}

impl Standing {
    pub(super) async fn of(engine: &Engine) -> Self {
        let Ok(mut local) = engine.local() else { return Self::Inactive };
        match timeout(DAEMON, answer(local.status(pb::StatusRequest {}))).await {
            Ok(Ok(host)) if host.node_id.is_empty() => Self::Inactive,
            Ok(Ok(host)) if host.role() == pb::Role::ManagerNode => Self::Manager(host),
            Ok(Ok(host)) => Self::Worker(host),
            Ok(Err(failure)) if failure.code.as_deref() == Some(code::LOCKED) => Self::Locked,
            Ok(Err(_)) | Err(_) => Self::Pending,
        }
    }

    fn word(&self) -> &'static str {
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
    Standing::of(engine).await.word()
}

/// Returns the `Swarm` section of `/info`.
pub(crate) async fn info(engine: &Engine) -> Value {
    let standing = Standing::of(engine).await;
    let mut info = json!({
        "NodeID": "",
        "NodeAddr": "",
        "LocalNodeState": standing.word().split('/').next(),
        "ControlAvailable": matches!(standing, Standing::Manager(_)),
        "Error": "",
        "RemoteManagers": null,
    });
    if let Standing::Worker(host) | Standing::Manager(host) = &standing {
        info["NodeID"] = json!(host.node_id);
        info["NodeAddr"] = json!(without_port(&host.advertise_address));
        // A worker only has the addresses of its managers, not their IDs.
        info["RemoteManagers"] = host.manager_addresses.iter().map(|address| json!({ "NodeID": "", "Addr": address })).collect();
    }
    let more = match standing {
        Standing::Manager(_) => match timeout(MANAGERS, of_cluster(engine)).await {
            Ok(told) => told.unwrap_or_else(|fault| json!({ "Error": fault.message })),
            Err(_) => json!({ "Error": "The swarm does not have a leader. Make sure more than half of the managers are online." }),
        },
        Standing::Worker(host) => json!({ "Error": host.trouble }),
        Standing::Locked => json!({ "Error": Fault::LOCKED }),
        Standing::Inactive | Standing::Pending => Value::Null,
    };
    more.as_object().into_iter().flatten().for_each(|(key, value)| info[key] = value.clone());
    info
}

/// Returns the fields that are only available on a manager.
async fn of_cluster(engine: &Engine) -> Result<Value, Fault> {
    let moment = memory::now(engine).await?;
    let told = moment.answer("info".to_owned(), |moment| async move {
        let nodes: Vec<NodeView> = moment.client.all().await?;
        let manager = |view: &NodeView| Some(json!({ "NodeID": view.node.id.to_string(), "Addr": view.node.manager.as_ref()?.address }));
        let managers: Value = nodes.iter().filter_map(manager).collect();
        let (cluster, _) = cluster::described(&moment).await?;
        let told = json!({ "RemoteManagers": managers, "Nodes": nodes.len(), "Managers": moment.cluster.managers, "Cluster": cluster });
        Ok(reply::line(&told))
    });
    serde_json::from_slice(&told.await?).map_err(Fault::failed)
}

/// Returns the host part of an address that may have a port.
pub(super) fn without_port(address: &str) -> &str {
    match address.rsplit_once(':') {
        Some((host, _)) if !host.contains(':') || host.ends_with(']') => host.trim_matches(['[', ']']),
        _ => address,
    }
}
