//! One peer of a WireGuard device, and the choice of its endpoint. The code is pure.
//!
//! WireGuard follows the source address of a peer's packets, which is how it reaches a host behind
//! NAT. An endpoint is therefore set only for a new peer, after the direct path has failed, or to
//! return to a preferred address.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use cluster_wireguard::{Key, PeerChange, PeerStatus};

use super::addresses::DIRECT;
use super::path::Path;

/// The bytes that may be sent to a peer between two rounds without counting as traffic.
const IDLE_BYTES: u64 = 2048;
/// The size of a keepalive, to which a peer does not reply.
const KEEPALIVE_BYTES: u64 = 32;
/// How often the preferred endpoint is set after it has come back. A packet that is still on its way
/// from the other address can undo one attempt.
const RETURN_ATTEMPTS: u8 = 3;

#[derive(Debug, Default)]
pub(super) struct Peer {
    pub(super) key: Key,
    pub(super) path: Path,
    /// The endpoint that the device last reported.
    pub(super) endpoint: Option<SocketAddr>,
    /// Whether the last round had traffic, or a packet to which nothing came back.
    pub(super) has_traffic: bool,
    allowed: Vec<(Ipv4Addr, u8)>,
    candidates: Vec<SocketAddr>,
    attempt: usize,
    sent: u64,
    received: u64,
    has_used_preferred: bool,
    return_attempts: u8,
    /// Whether the device has this peer with these subnets.
    is_configured: bool,
    /// The endpoint that the device has not been given yet.
    next_endpoint: Option<SocketAddr>,
}

impl Peer {
    pub(super) fn new(key: Key, path: Path) -> Self {
        Self { key, path, ..Self::default() }
    }

    /// Sets the subnets and the possible endpoints, in order of preference.
    pub(super) fn configure(&mut self, allowed: Vec<(Ipv4Addr, u8)>, candidates: Vec<SocketAddr>) {
        let is_listed = |list: &[SocketAddr]| list.iter().any(|candidate| Some(*candidate) == self.endpoint);
        if candidates != self.candidates {
            if is_listed(&self.candidates) && !is_listed(&candidates) {
                self.next_endpoint = candidates.first().copied();
            }
            (self.attempt, self.has_used_preferred) = (0, false);
        }
        self.is_configured &= allowed == self.allowed;
        (self.allowed, self.candidates) = (allowed, candidates);
    }

    /// Records what the device reports about the peer, or that it does not have the peer.
    pub(super) fn observe(&mut self, status: Option<&PeerStatus>) {
        self.is_configured &= status.is_some();
        self.endpoint = status.and_then(|status| status.endpoint);
        let (sent, received) = status.map_or((0, 0), |status| (status.sent, status.received));
        let is_unanswered = std::mem::replace(&mut self.received, received) == received;
        self.has_traffic =
            sent.saturating_sub(std::mem::replace(&mut self.sent, sent)) > if is_unanswered { KEEPALIVE_BYTES } else { IDLE_BYTES };
    }

    /// Returns the change that the device needs, if any.
    pub(super) fn pending_change(&self) -> Option<PeerChange> {
        let endpoint = self.next_endpoint.or_else(|| self.candidates.first().copied().filter(|_| self.endpoint.is_none()));
        (!self.is_configured || endpoint.is_some()).then(|| PeerChange::Put { key: self.key, endpoint, allowed: self.allowed.clone() })
    }

    pub(super) fn mark_configured(&mut self) {
        (self.is_configured, self.next_endpoint) = (true, None);
    }

    /// Returns the preferred address if it has worked before but is not in use. Setting it as the
    /// endpoint just to test it would lose packets, so it is pinged outside of the tunnel.
    pub(super) fn awaited_address(&self) -> Option<Ipv4Addr> {
        match self.candidates.first()?.ip() {
            IpAddr::V4(address) if self.has_used_preferred && self.endpoint?.ip() != address => Some(address),
            _ => None,
        }
    }

    /// Evaluates a round of probes. `is_back` tells whether the awaited address has replied.
    pub(super) fn end_round(&mut self, is_back: bool) {
        let preferred = self.candidates.first().copied();
        if self.path.end_round() {
            self.attempt = (self.attempt + 1) % self.candidates.len().max(1);
            self.next_endpoint = self.candidates.get(self.attempt).copied().filter(|next| Some(*next) != self.endpoint);
        } else if self.path.lane != DIRECT || self.path.is_in_doubt() {
            // The endpoint is still being tested.
        } else if self.endpoint == preferred {
            (self.attempt, self.has_used_preferred) = (0, true);
        } else if !is_back {
            self.return_attempts = RETURN_ATTEMPTS;
        } else if self.return_attempts > 0 {
            (self.return_attempts, self.next_endpoint) = (self.return_attempts - 1, preferred);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_single_unanswered_packet_ends_the_rest_of_a_path_but_probes_and_keepalives_do_not() {
        let (mut peer, mut status) = (Peer::default(), PeerStatus::default());
        for (sent, received, has_traffic) in [(0, 0, false), (1_520, 1_520, false), (32, 0, false), (144, 0, true), (9_000, 80, true)] {
            (status.sent, status.received) = (status.sent + sent, status.received + received);
            peer.observe(Some(&status));
            assert_eq!(peer.has_traffic, has_traffic, "{sent} and {received}");
        }
    }
}
