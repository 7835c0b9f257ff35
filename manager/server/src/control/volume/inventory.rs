//! Asks nodes which volume directories they have, and keeps the state in agreement with them. The
//! decisions are in `cluster_decide::storage::volume::inventory`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use cluster_api::pb::relay_request::What;
use cluster_api::{ApiError, pb};
use cluster_decide::queries::volumes::node_of;
use cluster_decide::storage::backup::SpareBytes;
use cluster_decide::storage::volume::generations::{deletion, has_inventory};
use cluster_decide::storage::volume::inventory::{claims, expectations, reconcile};
use cluster_decide::storage::volume::renames::awaits_rename;
use cluster_decide::storage::volume::surveys::{affected_nodes, is_unsettled, nodes_with_data};
use cluster_raft::StateUpdate;
use cluster_types::volume::{Deletion, VolumeInventory};
use cluster_types::{Generation, Named, NamedId, Node, NodeId, NodeState, PendingRename};
use tokio::time::{Instant, sleep_until};

use crate::control::explain::hostname;
use crate::control::{ControlService, connect_back};
use crate::core::Core;
use crate::request::IdempotencyKey;
use crate::usage;

/// The delay after a change, in which further changes can join the same round.
const GATHERING_DELAY: Duration = Duration::from_millis(100);
/// The delay before a node is asked again while data is missing, or after a round that failed.
const RETRY_DELAY: Duration = Duration::from_secs(2);
/// The interval at which the nodes that have volumes are asked without a cause.
const ROUTINE_INTERVAL: Duration = Duration::from_secs(60);
/// The number of times that a node is asked before an operation fails. A busy disk delays the response.
const MAX_ATTEMPTS: usize = 10;

/// Runs until the future is dropped.
pub(crate) async fn run(control: &ControlService) {
    let (_, mut feed) = control.core.raft.subscribe();
    let mut arrivals = control.core.arrivals.subscribe();
    let all = || control.core.raft.view().nodes().map(|node| node.id).collect::<BTreeSet<_>>();
    let (mut due, mut next, mut routine) = (all(), Instant::now(), Instant::now() + ROUTINE_INTERVAL);
    loop {
        tokio::select! {
            update = feed.next() => {
                let affected = match update {
                    Some(StateUpdate::Applied(applied)) => {
                        let view = control.core.raft.view();
                        applied.events.iter().flat_map(|event| affected_nodes(&view, event)).collect()
                    }
                    Some(StateUpdate::Resync) => all(),
                    None => return,
                };
                if !affected.is_empty() {
                    let soon = Instant::now() + GATHERING_DELAY;
                    next = if due.is_empty() { soon } else { next.min(soon) };
                    due.extend(affected);
                }
            }
            // A host can boot with other disks so quickly that its status never changes.
            arrival = arrivals.recv() => {
                next = if due.is_empty() { Instant::now() + GATHERING_DELAY } else { next };
                due.extend(arrival.map_or_else(|_| all(), |node| [node].into()));
            }
            () = sleep_until(routine) => {
                due.extend(nodes_with_data(&control.core.raft.view()));
                (next, routine) = (Instant::now(), Instant::now() + ROUTINE_INTERVAL);
            }
            () = sleep_until(next), if !due.is_empty() => {
                due = survey(control, due).await;
                next = Instant::now() + RETRY_DELAY;
            }
        }
    }
}

/// Compares the inventories of nodes with the state, and returns the nodes to ask again.
async fn survey(control: &ControlService, mut nodes: BTreeSet<NodeId>) -> BTreeSet<NodeId> {
    let (core, before) = (&control.core, control.core.raft.view());
    nodes.retain(|node| before.node(*node).is_some_and(|node| has_inventory(node) && node.status.state == NodeState::Ready));
    if nodes.is_empty() {
        return BTreeSet::new();
    }
    let inventories = fetch(core, nodes.iter().copied()).await;
    // A removal deletes the data first, so until it ends, that data would seem to be missing.
    if control.moves.removals.try_write().is_err() {
        return nodes;
    }
    for (node, inventory) in inventories {
        let (view, mut is_done) = (core.raft.view(), true);
        if expectations(&before, node) != expectations(&view, node) {
            continue;
        }
        for changes in inventory.iter().flat_map(|inventory| reconcile(&view, core.clock.now(), rand::random(), node, inventory)) {
            is_done &= core.propose(IdempotencyKey::random(), changes).await.is_ok();
        }
        if is_done && !is_unsettled(&view, node) {
            nodes.remove(&node);
        }
    }
    nodes
}

/// Returns the result for each node that responds in time. It is `None` if the node cannot list its volumes.
async fn fetch(core: &Arc<Core>, nodes: impl Iterator<Item = NodeId>) -> BTreeMap<NodeId, Option<VolumeInventory>> {
    let view = core.raft.view();
    let query =
        |node| pb::UsageWanted { inventory: true, claimed_volumes: claims(&view, node).into_iter().collect(), ..Default::default() };
    let queries = nodes.map(|node| (node, query(node))).collect();
    let responses = usage::responses(core, queries).await.into_iter();
    responses.filter_map(|response| Some((response.node.parse().ok()?, response.inventory.map(Into::into)))).collect()
}

/// Returns the inventory of a node, or `None` if the node is lost or cannot list its volumes.
pub(crate) async fn of_node(core: &Arc<Core>, node: NodeId) -> Result<Option<VolumeInventory>, ApiError> {
    for _ in 0..MAX_ATTEMPTS {
        let next = Instant::now() + RETRY_DELAY / 2;
        if core.raft.view().node(node).is_none_or(|node| !has_inventory(node) || node.status.state == NodeState::Down) {
            return Ok(None);
        }
        if let Some(inventory) = fetch(core, [node].into_iter()).await.remove(&node) {
            return Ok(inventory);
        }
        sleep_until(next).await;
    }
    Err(ApiError::precondition(format!("{} does not respond", hostname(&core.raft.view(), node))).hint("check the nodes: cluster node ls"))
}

/// Has a node confirm that it holds these new directories. Returns their generations if the state can
/// record them.
pub(crate) async fn confirm(core: &Arc<Core>, node: NodeId, names: &[&str]) -> Result<Vec<Option<Generation>>, ApiError> {
    let (inventory, view) = (of_node(core, node).await?, core.raft.view());
    let lacks = |name| ApiError::precondition(format!("{} no longer has the data of volume {name}", hostname(&view, node)));
    let generation = |name: &&str| match inventory.as_ref().map(|inventory| inventory.directories.get(*name)) {
        Some(None) => Err(lacks((*name).to_owned())),
        directory => Ok(directory.flatten().and_then(|it| it.generation)),
    };
    names.iter().map(generation).collect()
}

/// Fails if the directory of one of the volumes is not the one that the state records. The state may not
/// have learned that yet, and the directory's data would be taken for the volume's.
pub(crate) async fn check_generations(core: &Arc<Core>, volumes: &[NamedId]) -> Result<(), ApiError> {
    let view = core.raft.view();
    for named in volumes.iter().filter_map(|id| view.named(*id)) {
        let Some((node, expected)) = named.content.volume().and_then(|volume| volume.node.zip(volume.generation)) else { continue };
        if of_node(core, node).await?.is_some_and(|inventory| inventory.generation(&named.name) != Some(expected)) {
            let error = ApiError::precondition(format!("the data of volume {} is missing on {}", named.name, hostname(&view, node)));
            return Err(error.hint("check the host's disks, and see `cluster status`"));
        }
    }
    Ok(())
}

/// Fails if a standalone container is running on one of the volumes. What it wrote after their
/// directories were replaced would be lost.
pub(crate) async fn check_no_containers(core: &Arc<Core>, volumes: &[NamedId]) -> Result<(), ApiError> {
    let view = core.raft.view();
    for (named, node) in volumes.iter().filter_map(|id| view.named(*id)).filter_map(|named| Some((named, node_of(named)?))) {
        check_names_are_unused(core, node, &[&named.name]).await?;
    }
    Ok(())
}

/// Fails if a standalone container is running on a node's directory with one of these names. The node
/// could not give that name to other data until the container had stopped.
pub(crate) async fn check_names_are_unused(core: &Arc<Core>, node: NodeId, names: &[&str]) -> Result<(), ApiError> {
    let view = core.raft.view();
    let is_ready = view.node(node).is_some_and(|node| node.status.state == NodeState::Ready);
    let inventory = if is_ready { of_node(core, node).await? } else { None };
    let user = |name: &&str| Some((name.to_string(), inventory.as_ref()?.directories.get(*name)?.containers.first()?));
    let Some((name, container)) = names.iter().find_map(user) else { return Ok(()) };
    let host = hostname(&view, node);
    let error = ApiError::precondition(format!("volume {name} is used by the container {container} on {host}"));
    Err(error.hint(format!("stop it first, on {host}: docker stop {container}")))
}

/// Fails if a volume waits for a rename that a standalone container prevents. That wait does not end by itself.
pub(crate) async fn check_rename_is_possible(core: &Arc<Core>, named: &Named) -> Result<(), ApiError> {
    let Some(node) = node_of(named).filter(|_| awaits_rename(&core.raft.view(), named)) else { return Ok(()) };
    let pending = named.content.volume().and_then(|volume| volume.pending.as_ref());
    let source = pending.map_or(&named.name, |(PendingRename::SetAside(from) | PendingRename::Adopt(from))| from);
    check_names_are_unused(core, node, &[source, &named.name]).await
}

/// Has a node delete the data or the stale copy of a volume.
pub(crate) async fn delete(control: &ControlService, node: &Node, named: &Named) -> Result<(), ApiError> {
    let name = named.name.clone();
    let request = match deletion(&control.core.raft.view(), named, node.id) {
        Deletion::ByName => What::RemoveVolume(name),
        Deletion::Only(generation) => What::RemoveGeneration(pb::RemoveGeneration { name, generation: generation.to_string() }),
        Deletion::Transfers => What::RemoveGeneration(pb::RemoveGeneration { name, generation: String::new() }),
    };
    connect_back::run(control, node, request).await
}

/// Returns the space for restores on each ready node that responds in time.
pub(crate) async fn spare_bytes(core: &Arc<Core>) -> SpareBytes {
    let view = core.raft.view();
    let nodes = view.nodes().filter(|node| has_inventory(node) && node.status.state == NodeState::Ready).map(|node| node.id);
    fetch(core, nodes).await.into_iter().filter_map(|(node, inventory)| Some((node, inventory?.spare_bytes))).collect()
}
