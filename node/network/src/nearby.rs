//! Makes load balancing prefer replicas on nearby hosts. The code is pure. DNS does not use the result,
//! so every replica can still be found by name.

use std::collections::BTreeSet;
use std::sync::Arc;

use cluster_types::{EndpointAffinity, ServiceView, ViewItems};

use crate::unreachable_peers::{peers, without_endpoints_on};

/// Returns the view without the endpoints on `distant` nodes, for services that have nearer ones.
pub(crate) fn prefer_nearby(view: &Arc<ViewItems>, distant: &BTreeSet<u16>) -> Arc<ViewItems> {
    if distant.is_empty() {
        return Arc::clone(view);
    }
    let distant: Vec<_> = peers(view).map(|(_, peer)| peer).filter(|peer| distant.contains(&peer.number)).collect();
    without_endpoints_on(view, &distant, are_replicas_interchangeable)
}

/// Affinity, sticky sessions and canaries need all nodes to choose among the same replicas.
fn are_replicas_interchangeable(service: &ServiceView) -> bool {
    let selects_replicas =
        service.routes.as_ref().is_some_and(|routes| routes.canary.is_some() || routes.list.iter().any(|route| route.sticky.is_some()));
    service.affinity == EndpointAffinity::None && !selects_replicas
}

#[cfg(test)]
mod tests {
    use cluster_types::*;

    use super::*;

    /// Returns the numbers of the nodes that get connections, for a service with replicas on nodes 2 and 3.
    fn targets(distant: &[u16], affinity: EndpointAffinity) -> Vec<u8> {
        let address = |node| std::net::Ipv4Addr::new(10, 196, node, 1);
        let peer = |number: u8| {
            let blocks = vec![Subnet::containing(address(number), 26).unwrap()];
            ViewItem::Peer(PeerView { node: NodeId::from_bits(number.into()), number: number.into(), underlay: None, blocks, tunnel: None })
        };
        let endpoints =
            [2, 3].map(|node| EndpointView { address: address(node), hostname: Default::default(), replica: None }).to_vec().into();
        let networks = vec![ServiceNetworkView { network: DEFAULT_NETWORK, vip: None, aliases: Vec::new(), endpoints, containers: None }];
        let id = ServiceId::from_bits(1);
        let service = ServiceView {
            id,
            name: String::new(),
            mode: EndpointMode::Vip,
            affinity,
            networks,
            ports: Vec::new(),
            routes: None,
            groups: None,
        };
        let own = ViewItem::Own(LocalNodeView::plain(NodeId::from_bits(1), 1, NetworkPool::large()));
        let view = [own, peer(2), peer(3), ViewItem::Service(service)].map(|item| (item.key(), Arc::new(item)));
        let view = prefer_nearby(&Arc::new(view.into()), &distant.iter().copied().collect());
        let ViewItem::Service(service) = &*view[&ViewKey::Service(id)] else { panic!("the service is missing") };
        service.networks[0].targets().map(|address| address.octets()[2]).collect()
    }

    #[test]
    fn distant_replicas_are_used_only_without_nearby_ones_or_with_affinity() {
        assert_eq!(targets(&[3], EndpointAffinity::None), [2]);
        assert_eq!(targets(&[2, 3], EndpointAffinity::None), [2, 3]);
        assert_eq!(targets(&[3], EndpointAffinity::ClientIp), [2, 3]);
    }
}
