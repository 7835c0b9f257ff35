//! Tests the unencrypted path to each peer before encryption is turned off.
//!
//! The VXLAN device still sends through the tunnels at that time, so the probe is a VXLAN packet that
//! we build ourselves. The reply returns through the tunnel, and each node tests its own direction.

use std::collections::BTreeSet;
use std::io;
use std::net::{Ipv4Addr, UdpSocket};

use cluster_types::{LocalNodeView, PeerView};

use super::echo::{EchoSocket, Reply, checksum};
use super::path::SMALL;
use crate::fabric::Underlay;
use crate::naming::{VNI, VXLAN_OVERHEAD, node_mac};

/// The overlay addresses of the peers that have received a full-size packet without encryption.
#[derive(Debug, Default)]
pub(super) struct PlainProbe(BTreeSet<Ipv4Addr>);

impl PlainProbe {
    pub(super) fn has_reached(&self, own: &LocalNodeView, peer: &PeerView) -> bool {
        own.pool.node_address(peer.number).is_some_and(|address| self.0.contains(&address))
    }

    pub(super) fn record(&mut self, replies: &[Reply]) {
        self.0.extend(replies.iter().filter(|reply| reply.size > SMALL).map(|reply| reply.from));
    }

    /// Probes the peers that have not been reached yet.
    pub(super) fn send<'a>(
        &self,
        echo: &EchoSocket,
        own: &LocalNodeView,
        underlay: &Underlay,
        peers: impl Iterator<Item = &'a PeerView>,
    ) -> io::Result<()> {
        let socket = UdpSocket::bind((underlay.local, 0))?;
        socket.set_nonblocking(true)?;
        let size = u16::try_from(underlay.mtu.saturating_sub(VXLAN_OVERHEAD)).unwrap_or(u16::MAX);
        for peer in peers.filter(|peer| !self.has_reached(own, peer)) {
            let [Some(host), Some(from), Some(to)] = [peer.underlay, own.pool.node_address(own.number), own.pool.node_address(peer.number)]
            else {
                continue;
            };
            // This request makes a stateful firewall on this host expect the reply.
            echo.send(to, SMALL);
            let vxlan = [[8, 0, 0, 0], (VNI << 8).to_be_bytes()].concat();
            let ethernet = [&node_mac(peer.number)[..], &node_mac(own.number), &[8, 0]].concat();
            let _ = socket.send_to(&[vxlan, ethernet, ip_header(from, to, size), echo.request(size)].concat(), (host, own.vxlan_port()));
        }
        Ok(())
    }
}

/// Builds the header of an ICMP packet.
fn ip_header(from: Ipv4Addr, to: Ipv4Addr, size: u16) -> Vec<u8> {
    let [high, low] = size.to_be_bytes();
    let mut header = [[0x45, 0, high, low], [0; 4], [64, 1, 0, 0], from.octets(), to.octets()].concat();
    let sum = checksum(&header);
    header[10..12].copy_from_slice(&sum);
    header
}
