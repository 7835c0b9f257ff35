//! Moves the overlay to another transport, in order to turn encryption on or off or to rotate keys.
//!
//! Each stage begins when every node that is not down has acknowledged the previous one, so no node
//! sends on a transport that another does not accept. A rotation changes the transport twice,
//! because two WireGuard devices cannot share a port and the cluster should end on its usual one.

use std::sync::Arc;
use std::time::Duration;

use cluster_state::View;
use cluster_types::overlay::{OverlayConfig, OverlayPhase, OverlayStage, Transport};
use cluster_types::{Change, Cluster, Node, NodeState, Object, Timestamp};

use crate::base::draft::Draft;

const DAY: Duration = Duration::from_secs(24 * 60 * 60);
/// The age at which keys are rotated automatically.
const KEY_LIFETIME: Duration = DAY.saturating_mul(90);
/// How long nodes may take to reach each other on a new transport. It allows for trying several
/// addresses of each peer.
const PROBE_TIMEOUT: Duration = Duration::from_secs(45);

/// Returns the settings after a request to turn encryption on or off.
#[must_use]
pub fn set_encryption(config: &OverlayConfig, is_encrypted: bool) -> OverlayConfig {
    let wanted = match (is_encrypted, config.wanted) {
        (true, Transport::Plain) => return with_new_keys(config),
        (true, wanted) => wanted,
        (false, _) => Transport::Plain,
    };
    OverlayConfig { wanted, failure: None, ..config.clone() }
}

/// Returns the settings after a request for new keys.
#[must_use]
pub fn with_new_keys(config: &OverlayConfig) -> OverlayConfig {
    let generation = config.generation + 2;
    OverlayConfig { wanted: Transport::Encrypted(generation), generation, failure: None, ..config.clone() }
}

/// Describes what the current change is waiting for, or returns `None` if all nodes have finished.
#[must_use]
pub fn progress(view: &View, config: &OverlayConfig) -> Option<String> {
    let activity = match config.stage.phase {
        OverlayPhase::Preparing(_) => "probing every pair of nodes",
        OverlayPhase::Retiring(_) => "switching the traffic",
        OverlayPhase::Stable => "updating the nodes",
    };
    // A node that has just joined does not make a finished change unfinished.
    let nodes = participants(view).filter(|node| config.is_changing() || node.network.tunnel.is_some());
    let waiting = obstacle(view, nodes, config.stage).map(|obstacle| format!("{activity}: {obstacle}"));
    waiting.or_else(|| config.is_changing().then(|| activity.to_owned()))
}

pub(crate) fn step(draft: &mut Draft<'_>, leader_since: Timestamp) {
    let Some((cluster, config)) = draft.view.cluster().and_then(|cluster| Some((cluster, cluster.overlay.as_ref()?))) else { return };
    let deadline = deadline(config, leader_since);
    let is_due = deadline.is_some_and(|deadline| deadline <= draft.now);
    let next = if config.is_changing() { advance(draft.view, config, draft.now, is_due) } else { is_due.then(|| with_new_keys(config)) };
    match (next, deadline) {
        (Some(next), _) => {
            let updated = Cluster { overlay: Some(next), ..Cluster::clone(cluster) };
            draft.push(Change::Update { object: Object::Cluster(Arc::new(updated)), expect: cluster.meta.version });
        }
        (None, Some(deadline)) => draft.wake_any(deadline),
        (None, None) => {}
    }
}

/// Returns when the probes time out or the next rotation is due. A failed rotation is retried daily.
fn deadline(config: &OverlayConfig, leader_since: Timestamp) -> Option<Timestamp> {
    match config.stage.phase {
        OverlayPhase::Preparing(_) => Some(config.since.max(leader_since).plus(PROBE_TIMEOUT)),
        _ if config.is_changing() || config.stage.sending == Transport::Plain => None,
        _ => Some(config.switched.plus(KEY_LIFETIME).max(config.since.plus(DAY))),
    }
}

/// Returns the settings for the next stage, if it can begin.
fn advance(view: &View, config: &OverlayConfig, now: Timestamp, has_timed_out: bool) -> Option<OverlayConfig> {
    let OverlayStage { number, sending, phase, .. } = config.stage;
    let enter = |sending, phase| OverlayConfig {
        stage: OverlayStage { number: number + 1, sending, phase, ..config.stage },
        since: now,
        ..config.clone()
    };
    let next = next_transport(config);
    match (phase, obstacle(view, participants(view), config.stage)) {
        (OverlayPhase::Stable, _) => Some(enter(sending, OverlayPhase::Preparing(next))),
        (OverlayPhase::Preparing(prepared), _) if prepared != next => Some(enter(sending, OverlayPhase::Stable)),
        (OverlayPhase::Preparing(_), None) => Some(OverlayConfig { switched: now, ..enter(next, OverlayPhase::Retiring(sending)) }),
        (OverlayPhase::Preparing(_), failure) => {
            has_timed_out.then(|| OverlayConfig { wanted: sending, failure, ..enter(sending, OverlayPhase::Stable) })
        }
        (OverlayPhase::Retiring(_), obstacle) => obstacle.is_none().then(|| enter(sending, OverlayPhase::Stable)),
    }
}

/// Returns the wanted transport, or a temporary one if the wanted one needs the port that is in use.
fn next_transport(config: &OverlayConfig) -> Transport {
    match (config.stage.sending, config.wanted) {
        (Transport::Encrypted(current), Transport::Encrypted(wanted)) if current != wanted && current % 2 == wanted % 2 => {
            Transport::Encrypted(wanted - 1)
        }
        (_, wanted) => wanted,
    }
}

/// Returns the nodes that a change waits for. A node without a registry has no container network.
fn participants(view: &View) -> impl Iterator<Item = &Arc<Node>> {
    view.nodes().filter(|node| node.status.state != NodeState::Down && node.description.registry.is_some())
}

/// Describes the first reason why a stage is not complete.
fn obstacle<'a>(view: &View, nodes: impl Iterator<Item = &'a Arc<Node>>, stage: OverlayStage) -> Option<String> {
    let mut blocked = None;
    for node in nodes {
        let name = &node.description.hostname;
        let Some(report) = node.network.tunnel.as_ref().filter(|report| report.stage == stage.number) else {
            let cause = node.network_fault().map(|fault| format!(" ({fault})")).unwrap_or_default();
            return Some(format!("{name} has not applied the change{cause}"));
        };
        if let (None, OverlayPhase::Preparing(next), Some(peer)) = (&blocked, stage.phase, report.unreachable.first()) {
            let peer = view.node(*peer).map_or_else(|| peer.short(), |peer| peer.description.hostname.clone());
            blocked = Some(format!("{name} has not reached {peer} on UDP port {}", stage.ports.of(next)));
        }
    }
    blocked
}

#[cfg(test)]
mod tests;
