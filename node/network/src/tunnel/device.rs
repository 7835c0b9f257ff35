//! The WireGuard device of one key generation, with its peers and the paths to them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use cluster_types::overlay::{OverlayPorts, Transport};
use cluster_wireguard::{Device, Key, PeerChange, Status, public_key};
use netlink_packet_route::address::AddressScope;
use rtnetlink::LinkUnspec;

use super::addresses::{AddressPlan, DIRECT, Lane, candidates};
use super::echo::{EchoSocket, Reply};
use super::path::{Path, Probe, SMALL};
use super::peer::Peer;
use super::{Host, Topology, keys};
use crate::fabric::desired::host_prefix;
use crate::fabric::kernel::{self, KernelState};
use crate::fabric::{FabricEntry, RouteTarget};
use crate::naming::MAIN_TABLE;
use crate::{NetworkError, sysctl, veth};

/// The number of idle peers that are probed in each round. With more peers, they take turns.
const IDLE_PEERS_PER_ROUND: usize = 32;
/// The number of rounds between the probes of a direct path that works and carries nothing.
const RESTING_ROUNDS: usize = 5;

pub(super) struct TunnelDevice {
    pub(super) public: Key,
    pub(super) plan: AddressPlan,
    /// The peers that have a key of this generation, by node number.
    pub(super) peers: BTreeMap<u16, Peer>,
    generation: u32,
    private: Key,
    port: u16,
    device: Device,
    /// The keys of the peers that the device last reported.
    present: BTreeSet<Key>,
    /// How the interface was last configured, or `None` if it must be checked.
    link: Option<LinkSettings>,
    rounds: usize,
}

#[derive(Debug, PartialEq, Eq)]
struct LinkSettings {
    mtu: u16,
    addresses: BTreeSet<Ipv4Addr>,
}

impl TunnelDevice {
    pub(super) fn new(host: &Host<'_>, ports: OverlayPorts, generation: u32) -> Self {
        let private = keys::load_or_create(host.dir, generation);
        Self {
            public: public_key(private),
            plan: AddressPlan::new(ports, generation),
            peers: BTreeMap::new(),
            generation,
            private,
            port: ports.of(Transport::Encrypted(generation)),
            device: Device::new(host.device_name(generation), host.dir),
            present: BTreeSet::new(),
            link: None,
            rounds: 0,
        }
    }

    /// Makes the device match the topology. Returns whether its interface had to be configured.
    pub(super) async fn sync(&mut self, host: &Host<'_>, topology: &Topology<'_>, echo: &EchoSocket) -> Result<bool, NetworkError> {
        let addresses = topology.lanes().map(|lane| self.plan.address(lane, topology.own.number)).collect();
        let link = LinkSettings { mtu: host.tunnel_mtu(), addresses };
        let is_outdated = self.link.as_ref() != Some(&link);
        let resumed = if is_outdated && self.peers.is_empty() {
            kernel::read_state(host.handle, host.names).await?.fabric.entries
        } else {
            BTreeSet::new()
        };
        self.update_peers(host, topology, &resumed);
        if is_outdated {
            self.link = None;
            self.create_if_missing(host).await?;
            self.configure_link(host, &link).await?;
            self.link = Some(link);
        }
        let added: Vec<u16> = self.peers.iter().filter(|(_, peer)| !self.present.contains(&peer.key)).map(|(number, _)| *number).collect();
        if !self.pending_changes().is_empty() {
            self.exchange().await?;
        }
        // The peer's own handshake may have arrived before its key did, so start one now.
        added.into_iter().filter(|_| !is_outdated).for_each(|number| echo.send(self.plan.address(DIRECT, number), SMALL));
        Ok(is_outdated)
    }

    fn update_peers(&mut self, host: &Host<'_>, topology: &Topology<'_>, resumed: &BTreeSet<FabricEntry>) {
        let (mut former, mut paths) = (std::mem::take(&mut self.peers), self.resumed_paths(resumed));
        let mut keys = BTreeSet::from([self.public]);
        for (number, (_, tunnel)) in &topology.peers {
            let key = tunnel.keys.iter().find(|key| key.generation == self.generation).map(|key| key.public);
            let Some(key) = key.filter(|key| keys.insert(*key)) else { continue };
            let mut peer = former
                .remove(number)
                .filter(|peer| peer.key == key)
                .unwrap_or_else(|| Peer::new(key, paths.remove(number).unwrap_or_default()));
            if !topology.lanes().any(|lane| lane == peer.path.lane) {
                peer.path = Path::default();
            }
            let hosts = candidates(&tunnel.addresses, host.underlay.map(|underlay| underlay.address), host.addresses);
            peer.configure(self.allowed_subnets(topology, *number), hosts.into_iter().map(|address| (address, self.port).into()).collect());
            self.peers.insert(*number, peer);
        }
    }

    /// Returns the lanes and MTUs that the previous daemon left in the kernel, by node number.
    fn resumed_paths(&self, entries: &BTreeSet<FabricEntry>) -> BTreeMap<u16, Path> {
        let path = |entry: &FabricEntry| {
            let (address, mtu) = match entry {
                FabricEntry::Tunnel { underlay, .. } => (*underlay, None),
                FabricEntry::Route { destination, target: RouteTarget::Tunnel { mtu: Some(mtu), .. }, .. } => {
                    (destination.base(), u16::try_from(*mtu).ok())
                }
                _ => return None,
            };
            self.plan.parse(address).map(|(lane, number)| (number, Path::resume(lane, mtu)))
        };
        entries.iter().filter_map(path).collect()
    }

    /// A peer owns its direct address, its address in this node's lane, and all of its own lane.
    fn allowed_subnets(&self, topology: &Topology<'_>, peer: u16) -> Vec<(Ipv4Addr, u8)> {
        let single = |lane| host_prefix(self.plan.address(lane, peer));
        let relayed = topology.relays.iter().filter_map(|(lane, relay)| {
            if *relay == peer { Some(self.plan.lane(*lane)) } else { (*relay == topology.own.number).then(|| single(*lane)) }
        });
        [single(DIRECT)].into_iter().chain(relayed).map(|subnet| (subnet.base(), subnet.prefix())).collect()
    }

    async fn create_if_missing(&mut self, host: &Host<'_>) -> Result<(), NetworkError> {
        let status = self.device.update(Vec::new()).await.map_err(|source| self.error(source))?;
        let exists = kernel::link_index(host.handle, self.device.name()).await.is_ok();
        let status = status.filter(|status| exists && self.is_same_device(status));
        if status.is_none() {
            veth::delete(host.handle, self.device.name()).await;
            self.device.create(host.handle, self.private, self.port).await.map_err(|source| self.error(source))?;
        }
        self.observe(&status.unwrap_or_default());
        Ok(())
    }

    fn is_same_device(&self, status: &Status) -> bool {
        (status.key, status.port) == (self.public, self.port)
    }

    async fn configure_link(&self, host: &Host<'_>, link: &LinkSettings) -> Result<(), NetworkError> {
        let index = kernel::link_index(host.handle, self.device.name()).await?;
        sysctl::configure_interface(self.device.name(), false);
        let up = LinkUnspec::new_with_index(index).mtu(link.mtu.into()).up().build();
        host.handle.link().set(up).execute().await.map_err(|error| self.error(std::io::Error::other(error)))?;
        let present: BTreeSet<Ipv4Addr> = kernel::read_interfaces(host.handle, host.names).await?.addresses_of(index).collect();
        for address in &link.addresses - &present {
            // With link scope, the host does not use the address as a source for other interfaces.
            kernel::add_address(host.handle, index, address, AddressScope::Link).await?;
        }
        for address in &present - &link.addresses {
            kernel::remove_address(host.handle, index, address).await;
        }
        Ok(())
    }

    /// Returns whether another program has changed the interface. The next `sync` then repairs it.
    pub(super) fn detect_drift(&mut self, seen: &KernelState) -> bool {
        let found = seen.links.get(self.device.name()).filter(|link| link.up);
        let found = found.map(|link| LinkSettings {
            mtu: u16::try_from(link.mtu).unwrap_or_default(),
            addresses: seen.addresses_of(link.index).collect(),
        });
        self.link.take_if(|link| found.as_ref() != Some(link)).is_some()
    }

    fn pending_changes(&self) -> Vec<PeerChange> {
        let wanted: BTreeSet<Key> = self.peers.values().map(|peer| peer.key).collect();
        self.present
            .difference(&wanted)
            .copied()
            .map(PeerChange::Remove)
            .chain(self.peers.values().filter_map(Peer::pending_change))
            .collect()
    }

    /// Sends the pending changes to the device and reads its state.
    async fn exchange(&mut self) -> Result<(), NetworkError> {
        let status = self.device.update(self.pending_changes()).await.map_err(|source| self.error(source))?;
        let Some(status) = status.filter(|status| self.is_same_device(status)) else {
            self.link = None;
            return Err(self.error(std::io::Error::other("the device has disappeared")));
        };
        self.peers.values_mut().for_each(Peer::mark_configured);
        self.observe(&status);
        Ok(())
    }

    fn observe(&mut self, status: &Status) {
        let by_key: BTreeMap<Key, _> = status.peers.iter().map(|peer| (peer.key, peer)).collect();
        self.peers.values_mut().for_each(|peer| peer.observe(by_key.get(&peer.key).copied()));
        self.present = by_key.into_keys().collect();
    }

    fn error(&self, source: std::io::Error) -> NetworkError {
        NetworkError::Tunnel { port: self.port, source }
    }

    /// Evaluates the last round of probes, and starts the next.
    pub(super) async fn probe(&mut self, topology: &Topology<'_>, replies: &[Reply], echo: &EchoSocket) -> Result<(), NetworkError> {
        for reply in replies {
            if let Some((lane, number)) = self.plan.parse(reply.from)
                && let Some(peer) = self.peers.get_mut(&number)
            {
                peer.path.record_reply(Probe { lane, size: reply.size }, reply.round_trip);
            }
        }
        for peer in self.peers.values_mut() {
            peer.end_round(peer.awaited_address().is_some_and(|awaited| replies.iter().any(|reply| reply.from == awaited)));
        }
        self.exchange().await?;
        let Some(link) = &self.link else { return Ok(()) };
        self.rounds += 1;
        let (count, period) = (self.peers.len(), self.peers.len().div_ceil(IDLE_PEERS_PER_ROUND));
        for (number, peer) in &mut self.peers {
            peer.awaited_address().into_iter().for_each(|awaited| echo.send(awaited, SMALL));
            let period = if peer.path.may_rest() { period.max(RESTING_ROUNDS) } else { period };
            let turn = if count > IDLE_PEERS_PER_ROUND { usize::from(*number) } else { 0 };
            if peer.has_traffic || peer.path.is_in_doubt() || (self.rounds + turn).is_multiple_of(period) {
                let relays = topology.relays.iter().filter(|(_, relay)| ![*number, topology.own.number].contains(relay));
                let probes = peer.path.begin_round(relays.map(|(lane, _)| *lane), link.mtu);
                probes.into_iter().for_each(|probe| echo.send(self.plan.address(probe.lane, *number), probe.size));
            }
        }
        Ok(())
    }

    /// Returns the peers whose path carries less than the device, with the lane and the MTU of each.
    pub(super) fn narrow_paths(&self) -> impl Iterator<Item = (u16, Lane, u16)> {
        let paths = self.peers.iter().filter_map(|(number, peer)| Some((*number, peer.path.lane, peer.path.mtu?)));
        paths.filter(|(.., mtu)| self.link.as_ref().is_some_and(|link| *mtu < link.mtu))
    }

    /// Returns the routes through the device. A packet that is too large for its path is fragmented
    /// before it is encrypted, so it arrives even if the network drops fragments and ICMP errors.
    pub(super) fn routes(&self, topology: &Topology<'_>) -> Vec<FabricEntry> {
        let route = |destination, lane, mtu| {
            let (link, source) = (self.device.name().to_owned(), self.plan.address(lane, topology.own.number));
            FabricEntry::Route { table: MAIN_TABLE, destination, target: RouteTarget::Tunnel { link, source, mtu } }
        };
        let lanes = topology.lanes().filter(|_| self.link.is_some()).map(|lane| route(self.plan.lane(lane), lane, None));
        lanes
            .chain(
                self.narrow_paths().map(|(number, lane, mtu)| route(host_prefix(self.plan.address(lane, number)), lane, Some(mtu.into()))),
            )
            .collect()
    }
}
