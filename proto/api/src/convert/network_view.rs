//! Conversions for network views and endpoint deltas.

use std::net::Ipv4Addr;
use std::sync::Arc;

use cluster_types::{
    EndpointDelta, EndpointView, LocalNodeView, NetworkView, PeerView, ServiceNetworkView, ServiceView, ViewItem, ViewKey, ViewUpdate,
};
use prost::Message as _;

use super::network::{block, port};
use super::{FieldError, list, optional, parsed, required, variant};
use crate::pb;
use crate::pb::endpoint_delta::Newcomer;
use crate::pb::view_item::Item;
use crate::pb::view_key::Key;

impl From<&ViewKey> for pb::ViewKey {
    fn from(key: &ViewKey) -> Self {
        let key = match key {
            ViewKey::Own => Key::Own(true),
            ViewKey::Routing => Key::Routing(true),
            ViewKey::Peer(id) => Key::Peer(id.to_string()),
            ViewKey::Network(id) => Key::Network(id.to_string()),
            ViewKey::Service(id) => Key::Service(id.to_string()),
        };
        Self { key: Some(key) }
    }
}

impl TryFrom<pb::ViewKey> for ViewKey {
    type Error = FieldError;

    fn try_from(key: pb::ViewKey) -> Result<Self, FieldError> {
        match key.key.ok_or_else(|| FieldError::new("key", "is missing"))? {
            Key::Own(_) => Ok(Self::Own),
            Key::Routing(_) => Ok(Self::Routing),
            Key::Peer(id) => parsed("peer", &id).map(Self::Peer),
            Key::Network(id) => parsed("network", &id).map(Self::Network),
            Key::Service(id) => parsed("service", &id).map(Self::Service),
        }
    }
}

impl From<&ViewItem> for pb::ViewItem {
    fn from(item: &ViewItem) -> Self {
        let item = match item {
            ViewItem::Own(own) => Item::Own(pb::OwnView {
                node: own.node.to_string(),
                number: own.number.into(),
                pool: Some((&own.pool).into()),
                overlay: own.overlay.map(Into::into),
                is_relay: own.is_relay,
                ipv6: own.ipv6,
            }),
            ViewItem::Peer(peer) => Item::Peer(peer.into()),
            ViewItem::Network(network) => Item::Network(network.into()),
            ViewItem::Service(service) => Item::Service(service.into()),
            ViewItem::Routing(routing) => Item::Routing(routing.into()),
        };
        Self { item: Some(item) }
    }
}

impl TryFrom<pb::OwnView> for LocalNodeView {
    type Error = FieldError;

    fn try_from(own: pb::OwnView) -> Result<Self, FieldError> {
        Ok(Self {
            node: parsed("own.node", &own.node)?,
            number: port("own.number", own.number)?,
            pool: required("own.pool", own.pool)?,
            overlay: optional("own.overlay", own.overlay)?,
            is_relay: own.is_relay,
            ipv6: own.ipv6,
        })
    }
}

impl From<&PeerView> for pb::PeerView {
    fn from(peer: &PeerView) -> Self {
        Self {
            node: peer.node.to_string(),
            number: peer.number.into(),
            underlay: peer.underlay.map(|address| address.to_string()).unwrap_or_default(),
            tunnel: peer.tunnel.as_ref().map(Into::into),
            blocks: peer.blocks.iter().map(ToString::to_string).collect(),
        }
    }
}

impl TryFrom<pb::PeerView> for PeerView {
    type Error = FieldError;

    fn try_from(peer: pb::PeerView) -> Result<Self, FieldError> {
        Ok(Self {
            node: parsed("peer.node", &peer.node)?,
            number: port("peer.number", peer.number)?,
            underlay: if peer.underlay.is_empty() { None } else { Some(parsed("peer.underlay", &peer.underlay)?) },
            tunnel: optional("peer.tunnel", peer.tunnel)?,
            blocks: peer.blocks.iter().map(|text| block("peer.blocks", text)).collect::<Result<_, _>>()?,
        })
    }
}

impl From<&NetworkView> for pb::NetworkView {
    fn from(network: &NetworkView) -> Self {
        let leased = network.leased.iter().map(|(lease_id, block)| pb::LentBlock { loan: *lease_id, subnet: block.to_string() }).collect();
        Self {
            id: network.id.to_string(),
            name: network.name.clone(),
            subnet: network.subnet.to_string(),
            internal: network.internal,
            lent: leased,
            names: network.names.iter().map(Into::into).collect(),
        }
    }
}

impl TryFrom<pb::NetworkView> for NetworkView {
    type Error = FieldError;

    fn try_from(network: pb::NetworkView) -> Result<Self, FieldError> {
        let leased = network.lent.iter().map(|leased| Ok((leased.loan, block("network.lent", &leased.subnet)?)));
        Ok(Self {
            leased: leased.collect::<Result<_, FieldError>>()?,
            names: network.names.into_iter().map(pb::LentAddress::read).collect::<Result<_, _>>()?,
            id: parsed("network.id", &network.id)?,
            name: network.name,
            subnet: block("network.subnet", &network.subnet)?,
            internal: network.internal,
        })
    }
}

impl From<(&Ipv4Addr, &Vec<String>)> for pb::LentAddress {
    fn from((address, names): (&Ipv4Addr, &Vec<String>)) -> Self {
        Self { address: address.to_string(), names: names.clone() }
    }
}

impl pb::LentAddress {
    /// Returns the address and its DNS names.
    ///
    /// # Errors
    /// Fails if the address is not a valid IPv4 address.
    pub fn read(self) -> Result<(Ipv4Addr, Vec<String>), FieldError> {
        let address = self.address.parse().map_err(|_| FieldError::new("names.address", "is not a valid IPv4 address"))?;
        Ok((address, self.names))
    }
}

impl From<&ServiceView> for pb::ServiceView {
    fn from(service: &ServiceView) -> Self {
        Self {
            id: service.id.to_string(),
            name: service.name.clone(),
            mode: pb::EndpointMode::from(service.mode).into(),
            affinity: pb::EndpointAffinity::from(service.affinity).into(),
            networks: service.networks.iter().map(Into::into).collect(),
            ports: service.ports.iter().map(Into::into).collect(),
            routes: service.routes.as_ref().map(Into::into),
            groups: service.groups.map(Into::into),
        }
    }
}

impl TryFrom<pb::ServiceView> for ServiceView {
    type Error = FieldError;

    fn try_from(service: pb::ServiceView) -> Result<Self, FieldError> {
        Ok(Self {
            id: parsed("service.id", &service.id)?,
            name: service.name,
            mode: variant::<pb::EndpointMode, _>("service.mode", service.mode)?,
            affinity: variant::<pb::EndpointAffinity, _>("service.affinity", service.affinity)?,
            networks: list("service.networks", service.networks)?,
            ports: list("service.ports", service.ports)?,
            routes: optional("service.routes", service.routes)?,
            groups: optional("service.groups", service.groups)?,
        })
    }
}

impl From<&ServiceNetworkView> for pb::ServiceNetworkView {
    fn from(part: &ServiceNetworkView) -> Self {
        let endpoint = |view: std::borrow::Cow<'_, EndpointView>| pb::EndpointView {
            address: view.address.to_string(),
            hostname: view.hostname.to_string(),
            replica: view.replica.as_deref().copied().map(Into::into),
        };
        Self {
            network: part.network.to_string(),
            vip: part.vip.map(|vip| vip.to_string()).unwrap_or_default(),
            aliases: part.aliases.clone(),
            endpoints: part.endpoints.iter().map(endpoint).collect(),
            containers: part.containers.as_ref().map(Into::into),
            packed: None,
        }
    }
}

impl TryFrom<pb::ServiceNetworkView> for ServiceNetworkView {
    type Error = FieldError;

    fn try_from(part: pb::ServiceNetworkView) -> Result<Self, FieldError> {
        let endpoint = |view: pb::EndpointView| {
            Ok(EndpointView {
                address: parsed("endpoints.address", &view.address)?,
                hostname: view.hostname.into(),
                replica: optional("endpoints.replica", view.replica)?.map(Box::new),
            })
        };
        Ok(Self {
            network: parsed("network", &part.network)?,
            vip: if part.vip.is_empty() { None } else { Some(parsed("vip", &part.vip)?) },
            aliases: part.aliases,
            containers: optional("containers", part.containers)?,
            endpoints: part.packed.map_or_else(|| part.endpoints.into_iter().map(endpoint).collect(), pb::PackedEndpoints::unpack)?,
        })
    }
}

impl From<EndpointDelta> for pb::ViewItem {
    fn from(delta: EndpointDelta) -> Self {
        Self { item: Some(Item::EndpointDelta(delta.into())) }
    }
}

impl From<EndpointDelta> for pb::EndpointDelta {
    fn from(EndpointDelta { service, network, gone, come }: EndpointDelta) -> Self {
        let added_endpoint = |it: EndpointView| Newcomer {
            address: it.address.into(),
            hostname: it.hostname.into(),
            replica: it.replica.map(|replica| (*replica).into()),
        };
        let (gone, come) = (gone.into_iter().map(Into::into).collect(), Vec::from(come).into_iter().map(added_endpoint).collect());
        Self { service: service.to_string(), network: network.to_string(), gone, come, packed: None }
    }
}

impl TryFrom<pb::EndpointDelta> for EndpointDelta {
    type Error = FieldError;

    fn try_from(endpoint_delta: pb::EndpointDelta) -> Result<Self, FieldError> {
        let endpoint = |Newcomer { address, hostname, replica }| {
            Ok(EndpointView {
                address: address.into(),
                hostname: hostname.into(),
                replica: optional("endpoint_delta.come.replica", replica)?.map(Box::new),
            })
        };
        Ok(Self {
            service: parsed("endpoint_delta.service", &endpoint_delta.service)?,
            network: parsed("endpoint_delta.network", &endpoint_delta.network)?,
            gone: endpoint_delta.gone.into_iter().map(Into::into).collect(),
            come: endpoint_delta
                .packed
                .map_or_else(|| endpoint_delta.come.into_iter().map(endpoint).collect(), pb::PackedEndpoints::unpack)?,
        })
    }
}

/// Decodes one chunk. The caller must handle `more` and `version`.
impl TryFrom<pb::NetworkPiece> for ViewUpdate {
    type Error = FieldError;

    fn try_from(piece: pb::NetworkPiece) -> Result<Self, FieldError> {
        let mut delivery = Self::default();
        (delivery.items.full, delivery.items.remove) = (piece.full, list("remove", piece.remove)?);
        for (place, encoded) in piece.put.iter().enumerate() {
            decode_item(&mut delivery, encoded).map_err(|error| error.within(&format!("put[{place}]")))?;
        }
        Ok(delivery)
    }
}

fn decode_item(delivery: &mut ViewUpdate, encoded: &[u8]) -> Result<(), FieldError> {
    let decoded = pb::ViewItem::decode(encoded).map_err(|error| FieldError::new("item", error.to_string()))?;
    let item = match decoded.item.ok_or_else(|| FieldError::new("item", "is missing"))? {
        Item::Own(own) => ViewItem::Own(own.try_into()?),
        Item::Peer(peer) => ViewItem::Peer(peer.try_into()?),
        Item::Routing(routing) => ViewItem::Routing(routing.try_into()?),
        Item::Network(network) => ViewItem::Network(network.try_into()?),
        Item::Service(service) => ViewItem::Service(service.try_into()?),
        Item::BlockRuns(blocks) => return blocks.unpack().map(|blocks| delivery.blocks.extend(blocks)),
        Item::EndpointDelta(endpoint_delta) => {
            return endpoint_delta.try_into().map(|endpoint_delta| delivery.endpoint_deltas.push(endpoint_delta));
        }
    };
    delivery.items.put.push(Arc::new(item));
    Ok(())
}
