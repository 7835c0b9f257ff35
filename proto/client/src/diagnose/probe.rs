//! Checks through the relay whether a container listens on its target ports. This requires the
//! deploy role; without it, the ports are reported as not checked.
//!
//! The container's socket tables are read first, because they also show the other listeners and
//! whether a listener is bound to loopback. An image without `cat` is checked by connecting.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cluster_api::pb;
use cluster_api::pb::errand::What;
use cluster_diagnosis::ports::{Port, PortProbe, PortState};
use cluster_types::Protocol;
use futures::{StreamExt as _, stream};
use tokio::time::timeout;

use super::sockets::{SOCKET_TABLES, exposed_ports, listening_ports};
use crate::{Client, Exit, Failure, RelayMessage, RelayStream, TaskView};

/// The timeout of each step of a check.
const STEP_TIMEOUT: Duration = Duration::from_secs(5);
/// How long to wait for a refusal once the node is connecting. A refusal comes immediately, whereas
/// a server that accepts the connection may remain silent.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(1);
/// The size above which the socket tables are not used.
const MAX_TABLE_BYTES: usize = 8 << 20;
/// The number of connections that are attempted, which matters for a published range of ports.
const MAX_CONNECTIONS: usize = 16;

/// Checks the `targets` of one running task.
pub(super) async fn probe(client: &Client, view: &TaskView, targets: &BTreeSet<Port>) -> PortProbe {
    let task = view.task.id.to_string();
    let listening = timeout(STEP_TIMEOUT, read_listeners(client, &task)).await.ok().flatten();
    let mut states = BTreeMap::new();
    let mut unchecked = Vec::new();
    for target in targets {
        match listening.as_ref().map(|ports| ports.get(target)) {
            Some(state) => drop(states.insert(*target, state.cloned().unwrap_or(PortState::Closed))),
            None if target.1 == Protocol::Tcp => unchecked.push(*target),
            None => {}
        }
    }
    let task = task.as_str();
    let attempts =
        stream::iter(unchecked).take(MAX_CONNECTIONS).map(|target| async move { (target, connect(client, task, target.0).await) });
    states.extend(attempts.buffered(MAX_CONNECTIONS).collect::<Vec<_>>().await);
    let mut exposed = BTreeSet::new();
    if states.values().any(|state| *state == PortState::Closed) {
        exposed = timeout(STEP_TIMEOUT, read_exposed(client, view)).await.ok().flatten().unwrap_or_default();
    }
    PortProbe { task: view.task.id, targets: states, listening, exposed }
}

async fn read_listeners(client: &Client, task: &str) -> Option<BTreeMap<Port, PortState>> {
    let command = ["cat"].into_iter().chain(SOCKET_TABLES).map(str::to_owned).collect();
    let mut stream = RelayStream::open(client, task, What::Exec(pb::Exec { command, ..Default::default() })).await.ok()?;
    stream.sender().close_input().await;
    let mut tables = Vec::new();
    while tables.len() <= MAX_TABLE_BYTES {
        match stream.next().await.ok()? {
            RelayMessage::Stdout(bytes) => tables.extend_from_slice(&bytes),
            RelayMessage::Stderr(_) | RelayMessage::OutputClosed => {}
            // `cat` exits with 1 on a host without IPv6, which has only two of the tables.
            RelayMessage::Exited(0 | 1) => return listening_ports(&String::from_utf8_lossy(&tables)),
            RelayMessage::Exited(_) => return None,
        }
    }
    None
}

async fn connect(client: &Client, task: &str, port: u16) -> PortState {
    let attempt = async {
        let mut stream = RelayStream::open(client, task, What::Connect(pb::Connect { port: port.into() })).await?;
        stream.sender().close_input().await;
        timeout(REFUSAL_TIMEOUT, stream.next()).await.ok().transpose()
    };
    let result: Result<Result<_, Failure>, _> = timeout(STEP_TIMEOUT, attempt).await;
    match result {
        Ok(Ok(_)) => PortState::Open,
        Ok(Err(failure)) if failure.what.contains("Connection refused") => PortState::Closed,
        Ok(Err(failure)) if failure.exit == Exit::Denied => PortState::Unknown("your role may not connect to the container".to_owned()),
        Ok(Err(failure)) => PortState::Unknown(failure.what),
        Err(_) => PortState::Unknown("the node did not respond".to_owned()),
    }
}

/// Asks the task's node for the ports that the image exposes, which requires the operator role.
async fn read_exposed(client: &Client, view: &TaskView) -> Option<BTreeSet<Port>> {
    let mut daemon = client.daemon_of(&view.task.node?.to_string()).await.ok()?;
    let image = daemon.inspect_image(pb::InspectImageRequest { reference: view.image.clone() }).await.ok()?;
    Some(exposed_ports(&image.into_inner().config))
}
