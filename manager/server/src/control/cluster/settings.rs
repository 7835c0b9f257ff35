//! Validates the requests that start a longer change: of the overlay's encryption, of the set of
//! managers, or of the certificate authority.

use std::ops::RangeInclusive;
use std::time::Duration;

use cluster_api::{ApiError, FieldError, pb};
use cluster_decide::networking::overlay;
use cluster_state::View;
use cluster_types::overlay::{OverlayConfig, OverlayPorts, Transport};
use cluster_types::{CaRotation, Cluster, ManagerPolicy, NodeState, Protocol, Timestamp};

use crate::ca;

const MANAGER_TIMEOUTS: RangeInclusive<Duration> = Duration::from_secs(5)..=Duration::from_secs(7 * 24 * 60 * 60);

pub(super) fn overlay_status(view: &View, cluster: &Cluster) -> pb::OverlayStatus {
    let plain = pb::OverlayStatus { port: cluster.overlay_port().into(), ipv6: cluster.ipv6, ..pb::OverlayStatus::default() };
    let Some(config) = &cluster.overlay else { return plain };
    pb::OverlayStatus {
        encrypted: !config.stage.accepts_plain(),
        keys_since_ms: config.switched.0,
        progress: overlay::progress(view, config).unwrap_or_default(),
        failure: config.failure.clone().unwrap_or_default(),
        ..plain
    }
}

pub(super) fn update_overlay(
    view: &View,
    cluster: &mut Cluster,
    request: &pb::UpdateClusterRequest,
    now: Timestamp,
) -> Result<(), ApiError> {
    match request.overlay_encryption {
        Some(true) if cluster.overlay.is_none() => {
            check_ports_unpublished(view, cluster.network.data_port)?;
            cluster.overlay = Some(OverlayConfig::plain(cluster.network.data_port, now));
        }
        Some(false) if cluster.is_overlay_encrypted() => check_no_node_needs_tunnels(view)?,
        _ => {}
    }
    if let (Some(config), Some(is_encrypted)) = (&mut cluster.overlay, request.overlay_encryption) {
        *config = overlay::set_encryption(config, is_encrypted);
    }
    if request.rotate_overlay_keys {
        let unencrypted = || {
            ApiError::precondition("the overlay has no keys because it is not encrypted")
                .hint("encrypt it: cluster update --overlay-encryption")
        };
        let config = cluster.overlay.as_mut().filter(|config| config.wanted != Transport::Plain).ok_or_else(unencrypted)?;
        *config = overlay::with_new_keys(config);
    }
    Ok(())
}

fn check_ports_unpublished(view: &View, data_port: u16) -> Result<(), ApiError> {
    let needed = OverlayPorts::around(data_port);
    for service in view.services() {
        let mut ports = service.spec.ports.iter().chain(&service.endpoint.ports);
        if let Some(port) = ports.find(|port| port.protocol == Protocol::Udp && needed.contains(&port.published)) {
            let what = format!("encryption needs UDP port {}, which service {} publishes", port.published, service.spec.name);
            return Err(ApiError::precondition(what).hint("publish the service on another port"));
        }
    }
    Ok(())
}

fn check_no_node_needs_tunnels(view: &View) -> Result<(), ApiError> {
    view.nodes().find(|node| node.needs_tunnels()).map_or(Ok(()), |node| {
        let what =
            format!("node {} is behind NAT or advertises an IPv6 address, so it needs the encrypted overlay", node.description.hostname);
        Err(ApiError::precondition(what).hint("keep the encryption, or remove that node first"))
    })
}

pub(super) fn update_manager_policy(cluster: &mut Cluster, request: &pb::UpdateClusterRequest) -> Result<(), FieldError> {
    match request.managers {
        None => {}
        Some(0) => cluster.manager_policy = None,
        Some(count @ (3 | 5 | 7)) => {
            let new = ManagerPolicy { count, replace_after: ManagerPolicy::DEFAULT_DELAY, candidate: None, failed: None };
            cluster.manager_policy.get_or_insert(new).count = count;
        }
        Some(count) => {
            return Err(FieldError::new("managers", format!("{count} is not supported: use 3, 5 or 7, or 0 to turn replacement off")));
        }
    }
    let Some(timeout) = request.manager_timeout_ms.map(Duration::from_millis) else { return Ok(()) };
    if !MANAGER_TIMEOUTS.contains(&timeout) {
        return Err(FieldError::new("manager_timeout", format!("{timeout:?} is out of range: use 5s to 168h")));
    }
    let policy = cluster.manager_policy.as_mut();
    policy
        .ok_or_else(|| FieldError::new("manager_timeout", "has no effect while replacement is off: also set the number of managers"))?
        .replace_after = timeout;
    Ok(())
}

/// Starts a rotation, unless one is in progress.
pub(super) fn begin_ca_rotation(view: &View, cluster: &mut Cluster, now: Timestamp) -> Result<(), ApiError> {
    if cluster.ca_rotation.is_some() {
        return Ok(());
    }
    if let Some(name) = view.nodes().find(|node| node.status.state == NodeState::Down).map(|node| &node.description.hostname) {
        let error = ApiError::precondition(format!("node {name} is down, and every node needs a certificate from the new authority"));
        return Err(error.hint(format!("start that node, or remove it: cluster node rm {name}")));
    }
    let root = ca::generate_root(cluster.id, now).map_err(|error| ApiError::internal(error.to_string()))?;
    cluster.ca_rotation = Some(CaRotation::Distributing(root));
    Ok(())
}
