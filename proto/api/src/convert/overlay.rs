//! Conversions for the stages of the overlay and the nodes' tunnels.

use std::net::IpAddr;

use cluster_types::overlay::{
    MAX_ADDRESSES, MAX_UNREACHABLE, OverlayPhase, OverlayPorts, OverlayStage, PeerTunnel, Transport, TunnelKey, TunnelReport,
};

use super::network::port;
use super::{FieldError, list, parsed};
use crate::pb;
use crate::pb::overlay_stage::Phase;

/// A node has a second key while it changes to another generation.
const MAX_KEYS: usize = 2;

impl From<Transport> for pb::Transport {
    fn from(transport: Transport) -> Self {
        Self { generation: transport.generation() }
    }
}

impl From<pb::Transport> for Transport {
    fn from(transport: pb::Transport) -> Self {
        transport.generation.map_or(Self::Plain, Self::Encrypted)
    }
}

impl From<OverlayStage> for pb::OverlayStage {
    fn from(stage: OverlayStage) -> Self {
        Self {
            number: stage.number,
            vxlan_port: stage.ports.vxlan.into(),
            wireguard_port: stage.ports.wireguard.into(),
            rotation_port: stage.ports.rotation.into(),
            sending: Some(stage.sending.into()),
            phase: match stage.phase {
                OverlayPhase::Stable => None,
                OverlayPhase::Preparing(next) => Some(Phase::Preparing(next.into())),
                OverlayPhase::Retiring(former) => Some(Phase::Retiring(former.into())),
            },
        }
    }
}

impl TryFrom<pb::OverlayStage> for OverlayStage {
    type Error = FieldError;

    fn try_from(stage: pb::OverlayStage) -> Result<Self, FieldError> {
        Ok(Self {
            number: stage.number,
            ports: OverlayPorts {
                vxlan: port("vxlan_port", stage.vxlan_port)?,
                wireguard: port("wireguard_port", stage.wireguard_port)?,
                rotation: port("rotation_port", stage.rotation_port)?,
            },
            sending: stage.sending.ok_or_else(|| FieldError::new("sending", "is missing"))?.into(),
            phase: match stage.phase {
                None => OverlayPhase::Stable,
                Some(Phase::Preparing(next)) => OverlayPhase::Preparing(next.into()),
                Some(Phase::Retiring(former)) => OverlayPhase::Retiring(former.into()),
            },
        })
    }
}

impl From<&TunnelKey> for pb::TunnelKey {
    fn from(key: &TunnelKey) -> Self {
        Self { generation: key.generation, public: key.public.to_vec() }
    }
}

impl TryFrom<pb::TunnelKey> for TunnelKey {
    type Error = FieldError;

    fn try_from(key: pb::TunnelKey) -> Result<Self, FieldError> {
        Ok(Self {
            generation: key.generation,
            public: key.public.try_into().map_err(|_| FieldError::new("public", "must be 32 bytes long"))?,
        })
    }
}

impl From<&TunnelReport> for pb::TunnelReport {
    fn from(report: &TunnelReport) -> Self {
        Self {
            stage: report.stage,
            keys: report.keys.iter().map(Into::into).collect(),
            addresses: report.addresses.iter().map(ToString::to_string).collect(),
            unreachable: report.unreachable.iter().map(ToString::to_string).collect(),
            is_distant: report.is_distant,
        }
    }
}

/// Shortens the lists to their limits, because the report is written to the Raft log.
impl TryFrom<pb::TunnelReport> for TunnelReport {
    type Error = FieldError;

    fn try_from(mut report: pb::TunnelReport) -> Result<Self, FieldError> {
        report.keys.truncate(MAX_KEYS);
        report.addresses.truncate(MAX_ADDRESSES);
        Ok(Self {
            stage: report.stage,
            keys: list("keys", report.keys)?,
            addresses: addresses(&report.addresses)?,
            unreachable: report
                .unreachable
                .iter()
                .take(MAX_UNREACHABLE)
                .map(|node| parsed("unreachable", node))
                .collect::<Result<_, _>>()?,
            is_distant: report.is_distant,
        })
    }
}

impl From<&PeerTunnel> for pb::PeerTunnel {
    fn from(peer: &PeerTunnel) -> Self {
        Self {
            hostname: peer.hostname.clone(),
            keys: peer.keys.iter().map(Into::into).collect(),
            addresses: peer.addresses.iter().map(ToString::to_string).collect(),
            is_relay: peer.is_relay,
            is_down: peer.is_down,
        }
    }
}

impl TryFrom<pb::PeerTunnel> for PeerTunnel {
    type Error = FieldError;

    fn try_from(peer: pb::PeerTunnel) -> Result<Self, FieldError> {
        let (keys, addresses) = (list("keys", peer.keys)?, addresses(&peer.addresses)?);
        Ok(Self { hostname: peer.hostname, keys, addresses, is_relay: peer.is_relay, is_down: peer.is_down })
    }
}

fn addresses(texts: &[String]) -> Result<Vec<IpAddr>, FieldError> {
    texts.iter().map(|text| parsed("addresses", text)).collect()
}
