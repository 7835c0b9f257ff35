//! Replaces the certificate authority while the cluster runs.
//!
//! A node receives the trusted roots together with its certificate. In each phase, the leader asks
//! every node to renew until the node authenticates a renewal with a certificate from that phase,
//! which proves that it has installed the phase's roots. A new leader asks again.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cluster_api::pb::manager_message::Item;
use cluster_api::{ApiError, pb};
use cluster_state::View;
use cluster_types::{CaRotation, Change, Cluster, JoinSecrets, Node, NodeId, Object, StateVersion, Timestamp};

use super::{CaError, join_secret, root};
use crate::core::Core;
use crate::request::IdempotencyKey;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The number of nodes that are asked to renew in each interval.
const RENEWALS_PER_INTERVAL: usize = 100;
/// The number of rotations that an access token survives.
const MAX_LINEAGE: usize = 4;

/// Advances rotations until the future is dropped. Runs only on the leader.
pub(crate) async fn run(core: &Core) {
    loop {
        cluster_async::tick(POLL_INTERVAL).await;
        if let Err(error) = advance(core).await {
            tracing::warn!(%error, "failed to advance the rotation of the certificate authority; retrying");
        }
    }
}

async fn advance(core: &Core) -> Result<(), ApiError> {
    let view = core.raft.view();
    let Some(cluster) = view.cluster().filter(|cluster| cluster.ca_rotation.is_some()) else { return Ok(()) };
    let pending = pending_nodes(&view, cluster, &core.presented_certificates());
    for session in pending.iter().filter_map(|node| core.sessions.get(node.id)).take(RENEWALS_PER_INTERVAL) {
        session.send(Item::RenewNow(pb::RenewNow {}));
    }
    if pending.is_empty() {
        let next = next_phase(cluster, core.clock.now()).map_err(|error| ApiError::internal(error.to_string()))?;
        let change = Change::Update { object: Object::Cluster(Arc::new(next)), expect: cluster.meta.version };
        core.propose(IdempotencyKey::random(), vec![change]).await?;
    }
    Ok(())
}

/// Describes what a rotation is waiting for, or returns `None` if none is in progress.
pub(crate) fn progress(core: &Core, view: &View, cluster: &Cluster) -> Option<String> {
    let activity = match cluster.ca_rotation.as_ref()? {
        CaRotation::Distributing(_) => "distributing the new root certificate",
        CaRotation::Reissuing(_) => "issuing new node certificates",
        CaRotation::Retiring => "removing the former root certificate",
    };
    let pending = pending_nodes(view, cluster, &core.presented_certificates());
    let name = |node: &&Arc<Node>| format!("{} ({})", node.description.hostname, node.status.state.as_str());
    Some(match pending.len() {
        0 => activity.to_owned(),
        1..=3 => format!("{activity}: waiting for {}", pending.iter().map(name).collect::<Vec<_>>().join(", ")),
        count => format!("{activity}: waiting for {count} nodes"),
    })
}

/// Returns the nodes that have not presented a certificate from the current phase. Nodes that are
/// down count too, because they could never connect again if the rotation went on without them.
fn pending_nodes<'a>(view: &'a View, cluster: &Cluster, presented: &BTreeMap<NodeId, StateVersion>) -> Vec<&'a Arc<Node>> {
    let phase = StateVersion { incarnation: cluster.incarnation, index: cluster.meta.version };
    view.nodes().filter(|node| presented.get(&node.id).is_none_or(|version| *version < phase)).collect()
}

fn next_phase(cluster: &Cluster, now: Timestamp) -> Result<Cluster, CaError> {
    let mut next = cluster.clone();
    next.ca_rotation = match &cluster.ca_rotation {
        Some(CaRotation::Distributing(new)) => {
            next.ca = new.clone();
            // Whoever had the former key could also read the join secrets.
            next.join =
                JoinSecrets { worker: join_secret(rand::random(), None), manager: join_secret(rand::random(), None), limited: Vec::new() };
            next.ca_lineage.push(format!("{}{}", cluster.ca.certificate, root::cross_sign(cluster.id, &cluster.ca, new, now)?));
            next.ca_lineage.drain(..next.ca_lineage.len().saturating_sub(MAX_LINEAGE));
            Some(CaRotation::Reissuing(cluster.ca.certificate.clone()))
        }
        Some(CaRotation::Reissuing(_)) => Some(CaRotation::Retiring),
        Some(CaRotation::Retiring) | None => None,
    };
    Ok(next)
}
