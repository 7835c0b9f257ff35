//! Carries the overlay's VXLAN packets inside WireGuard.
//!
//! There is one `device` for each key generation in the view. Every second, it probes its active peers, and
//! `peer` and `path` choose an endpoint, a relay and an MTU for each. The forwarding entries of the
//! VXLAN device then point to the `addresses` of the chosen paths.

pub(crate) mod addresses;
mod device;
mod echo;
mod keys;
mod path;
mod peer;
mod plain_probe;
mod report;

use std::collections::BTreeMap;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::Path;

use cluster_types::overlay::{OverlayPhase, OverlayStage, PeerTunnel, Transport};
use cluster_types::{LocalNodeView, PeerView, ViewItem, ViewItems};

use self::addresses::{AddressPlan, DIRECT, Lane};
use self::device::TunnelDevice;
use self::echo::EchoSocket;
use self::plain_probe::PlainProbe;
pub use self::report::{PathKind, PeerPath};
use crate::fabric::kernel::{HostAddress, KernelState};
use crate::fabric::{FabricEntry, RouteTarget, Underlay};
use crate::naming::{KernelNames, MAIN_TABLE, node_mac};
use crate::rules::desired::own_view;
use crate::{NetworkError, veth};

/// The host on which the devices are.
pub(crate) struct Host<'a> {
    pub(crate) handle: &'a rtnetlink::Handle,
    pub(crate) names: &'a KernelNames,
    /// The directory for keys and control sockets.
    pub(crate) dir: &'a Path,
    pub(crate) underlay: Option<&'a Underlay>,
    pub(crate) addresses: &'a [HostAddress],
}

impl Host<'_> {
    fn device_name(&self, generation: u32) -> String {
        format!("{}{}", self.names.tunnels, generation % 2)
    }

    fn tunnel_mtu(&self) -> u16 {
        let uplink = self.underlay.map_or(1500, |underlay| u16::try_from(underlay.mtu).unwrap_or(u16::MAX));
        uplink.saturating_sub(cluster_wireguard::OVERHEAD).min(cluster_wireguard::max_mtu())
    }
}

/// The parts of a view that concern the tunnels.
struct Topology<'a> {
    own: &'a LocalNodeView,
    stage: OverlayStage,
    /// The peers, by node number.
    peers: BTreeMap<u16, (&'a PeerView, &'a PeerTunnel)>,
    /// The node number of the relay of each lane.
    relays: BTreeMap<Lane, u16>,
}

impl<'a> Topology<'a> {
    fn of(view: &'a ViewItems) -> Option<Self> {
        let own = own_view(view)?;
        let stage = own.overlay?;
        let peers = view.values().filter_map(|item| if let ViewItem::Peer(peer) = &**item { Some(peer) } else { None });
        let peers: BTreeMap<_, _> = peers.filter_map(|peer| Some((peer.number, (peer, peer.tunnel.as_ref()?)))).collect();
        let relays = peers.iter().filter(|(_, (_, tunnel))| tunnel.is_relay).map(|(number, _)| *number);
        Some(Self { own, stage, relays: addresses::relay_lanes(relays.chain(own.is_relay.then_some(own.number))), peers })
    }

    fn lanes(&self) -> impl Iterator<Item = Lane> {
        [DIRECT].into_iter().chain(self.relays.keys().copied())
    }
}

/// The WireGuard devices of a host.
#[derive(Default)]
pub(crate) struct Tunnels {
    devices: BTreeMap<u32, TunnelDevice>,
    /// The generations for which other devices and keys were last removed.
    generations: Option<Vec<u32>>,
    echo: Option<EchoSocket>,
    plain: PlainProbe,
    /// The MTU of the devices.
    mtu: u16,
    /// The number of the last stage that was completely applied to the kernel.
    pub(crate) applied_stage: u64,
    /// Why the devices do not match the view.
    pub(crate) error: Option<String>,
}

impl Tunnels {
    /// Makes the devices match the view. Returns whether an interface changed, which affects its routes.
    pub(crate) async fn sync(&mut self, host: &Host<'_>, view: &ViewItems) -> bool {
        let topology = Topology::of(view);
        let generations: Vec<u32> =
            topology.iter().flat_map(|topology| topology.stage.accepted()).filter_map(Transport::generation).collect();
        let mut has_changed = self.remove_others(host, &generations).await;
        self.error = None;
        let Some(topology) = topology else { return has_changed };
        for generation in generations {
            match self.sync_device(host, &topology, generation).await {
                Ok(is_new) => has_changed |= is_new,
                Err(error) => (has_changed, self.error) = (true, Some(error.to_string())),
            }
        }
        has_changed
    }

    async fn sync_device(&mut self, host: &Host<'_>, topology: &Topology<'_>, generation: u32) -> Result<bool, NetworkError> {
        let echo = match &mut self.echo {
            Some(echo) => echo,
            closed => {
                let created = std::fs::DirBuilder::new().recursive(true).mode(0o700).create(host.dir);
                closed.insert(created.and_then(|()| EchoSocket::open()).map_err(NetworkError::file("preparing the overlay's tunnels"))?)
            }
        };
        self.mtu = host.tunnel_mtu();
        self.devices
            .entry(generation)
            .or_insert_with(|| TunnelDevice::new(host, topology.stage.ports, generation))
            .sync(host, topology, echo)
            .await
    }

    /// Removes the devices and keys of all other generations, including those of a previous daemon.
    async fn remove_others(&mut self, host: &Host<'_>, generations: &[u32]) -> bool {
        if self.generations.replace(generations.to_vec()).is_some_and(|before| before == generations) {
            return false;
        }
        self.devices.retain(|generation, _| generations.contains(generation));
        for parity in [0, 1] {
            if generations.iter().all(|generation| generation % 2 != parity) {
                veth::delete(host.handle, &host.device_name(parity)).await;
                cluster_wireguard::Device::new(host.device_name(parity), host.dir).wait_for_removal().await;
            }
        }
        keys::retain(host.dir, generations);
        self.echo.take_if(|_| generations.is_empty());
        true
    }

    /// Returns whether another program has changed an interface.
    pub(crate) fn detect_drift(&mut self, seen: &KernelState) -> bool {
        self.devices.values_mut().fold(false, |found, device| device.detect_drift(seen) | found)
    }

    /// Runs one round of probes. Returns whether the kernel must be reconciled, because a path has
    /// changed or a device needs repair.
    pub(crate) async fn probe(&mut self, view: &ViewItems, underlay: Option<&Underlay>) -> bool {
        let Some(topology) = Topology::of(view) else { return false };
        let before = self.choices();
        let mut needs_repair = self.error.is_some() || self.applied_stage != topology.stage.number;
        let Some(echo) = &mut self.echo else { return needs_repair };
        let replies = echo.take_replies();
        for device in self.devices.values_mut() {
            needs_repair |= device.probe(&topology, &replies, echo).await.is_err();
        }
        if let (OverlayPhase::Preparing(Transport::Plain), Some(underlay)) = (topology.stage.phase, underlay) {
            self.plain.record(&replies);
            if let Err(error) = self.plain.send(echo, topology.own, underlay, topology.peers.values().map(|(peer, _)| *peer)) {
                tracing::warn!(%error, "failed to probe the unencrypted paths");
            }
        } else {
            self.plain = PlainProbe::default();
        }
        needs_repair || before != self.choices()
    }

    fn choices(&self) -> Vec<(Lane, u16, bool)> {
        let paths = self.devices.values().flat_map(|device| device.peers.values()).map(|peer| &peer.path);
        paths.map(|path| (path.lane, path.mtu.unwrap_or(self.mtu), path.is_distant)).collect()
    }

    /// Returns the routes of the devices, and the forwarding entries that send the traffic through them.
    /// The entries do not depend on a working device, so that a broken tunnel drops the traffic.
    pub(crate) fn entries(&self, view: &ViewItems, has_vxlan: bool) -> Vec<FabricEntry> {
        let Some(topology) = Topology::of(view) else { return Vec::new() };
        let ports = topology.stage.ports;
        let mut entries =
            vec![FabricEntry::Route { table: MAIN_TABLE, destination: addresses::range(ports), target: RouteTarget::Unreachable }];
        entries.extend(self.devices.values().flat_map(|device| device.routes(&topology)));
        if let Some(generation) = topology.stage.sending.generation().filter(|_| has_vxlan) {
            entries.extend(topology.peers.keys().map(|number| {
                let lane = self.peer(generation, *number).map_or(DIRECT, |peer| peer.path.lane);
                FabricEntry::Tunnel { mac: node_mac(*number), underlay: AddressPlan::new(ports, generation).address(lane, *number) }
            }));
        }
        entries
    }

    fn peer(&self, generation: u32, number: u16) -> Option<&peer::Peer> {
        self.devices.get(&generation)?.peers.get(&number)
    }
}
