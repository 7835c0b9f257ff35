//! Tracks which peers do not reply to pings and removes their endpoints from the view. The code is
//! pure.
//!
//! The managers normally remove a lost host from the views. When they cannot because they have lost
//! quorum, each host excludes the peers that it cannot reach, and includes them again when they
//! reply. A peer that has never replied is not excluded, because a firewall may be blocking the
//! pings.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;

use cluster_types::{PeerView, ServiceView, ViewItem, ViewItems};

use crate::rules::desired::own_view;

/// The number of consecutive missed replies after which a peer is unreachable. It is more than one
/// so that a single lost packet is tolerated.
const UNREACHABLE_AFTER_MISSES: u8 = 2;
/// The number of pings sent to a peer that has never replied.
const MAX_INITIAL_PINGS: u8 = 5;

/// The ping history of each peer, by overlay address.
#[derive(Debug, Default)]
pub(crate) struct PeerReachability {
    heard: BTreeMap<Ipv4Addr, PingHistory>,
}

/// The ping history of one peer.
#[derive(Debug, Default)]
struct PingHistory {
    /// Whether the peer has ever replied.
    once: bool,
    /// The number of consecutive missed replies.
    missed: u8,
}

impl PeerReachability {
    /// Returns the peers to ping. Every peer is pinged initially, and after that only while the
    /// node is disconnected from the managers.
    pub(crate) fn peers_to_ping(&mut self, view: &ViewItems, is_alone: bool) -> BTreeSet<Ipv4Addr> {
        let all: BTreeSet<Ipv4Addr> = peers(view).map(|(address, _)| address).collect();
        self.heard.retain(|address, _| all.contains(address));
        let is_asked = |heard: &PingHistory| if heard.once { is_alone } else { heard.missed < MAX_INITIAL_PINGS };
        all.into_iter().filter(|address| self.heard.get(address).is_none_or(is_asked)).collect()
    }

    /// Records the replies of the pinged peers. While the managers are connected, their view takes
    /// precedence and missed replies are discarded.
    pub(crate) fn record_replies(&mut self, asked: &BTreeSet<Ipv4Addr>, answered: &BTreeSet<Ipv4Addr>, is_alone: bool) {
        for address in asked {
            let heard = self.heard.entry(*address).or_default();
            heard.missed = heard.missed.saturating_add(1);
            if answered.contains(address) {
                *heard = PingHistory { once: true, missed: 0 };
            }
        }
        if !is_alone {
            self.heard.values_mut().filter(|heard| heard.once).for_each(|heard| heard.missed = 0);
        }
    }

    /// Returns the view without the endpoints on unreachable peers. If all of a service's endpoints
    /// in a network are unreachable, they are kept.
    pub(crate) fn filter_view(&self, view: &Arc<ViewItems>) -> Arc<ViewItems> {
        let is_silent =
            |address: &Ipv4Addr| self.heard.get(address).is_some_and(|heard| heard.once && heard.missed >= UNREACHABLE_AFTER_MISSES);
        let silent: Vec<&PeerView> = peers(view).filter(|(address, _)| is_silent(address)).map(|(_, peer)| peer).collect();
        without_endpoints_on(view, &silent, |_| true)
    }
}

/// Returns the view in which the selected services have no endpoints on `peers`, unless they have
/// no others.
pub(crate) fn without_endpoints_on(view: &Arc<ViewItems>, peers: &[&PeerView], is_selected: fn(&ServiceView) -> bool) -> Arc<ViewItems> {
    if peers.is_empty() {
        return Arc::clone(view);
    }
    let without = |item: &Arc<ViewItem>| match &**item {
        ViewItem::Service(service) if is_selected(service) => {
            without_unreachable(service, peers).map_or_else(|| Arc::clone(item), |less| Arc::new(ViewItem::Service(less)))
        }
        _ => Arc::clone(item),
    };
    Arc::new(view.iter().map(|(key, item)| (*key, without(item))).collect())
}

/// Returns a service without its endpoints on the given peers, or `None` if that changes nothing.
fn without_unreachable(service: &ServiceView, silent: &[&PeerView]) -> Option<ServiceView> {
    let mut less = service.clone();
    for network in &mut less.networks {
        let is_there = |address| !silent.iter().any(|peer| peer.blocks.iter().any(|block| block.contains(address)));
        if network.endpoints.addresses().any(is_there) {
            network.endpoints.retain(is_there);
        }
    }
    (less != *service).then_some(less)
}

/// Returns the peers with their overlay addresses.
pub(crate) fn peers(view: &ViewItems) -> impl Iterator<Item = (Ipv4Addr, &PeerView)> {
    let pool = own_view(view).map(|own| own.pool);
    view.values().filter_map(move |item| match &**item {
        ViewItem::Peer(peer) => Some((pool?.node_address(peer.number)?, peer)),
        _ => None,
    })
}
