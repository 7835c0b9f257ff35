//! Keeps the spare endpoints of a divided service out of load balancing while the node's own group has an endpoint. The
//! code is pure.

use std::sync::Arc;

use cluster_types::{ViewItem, ViewItems};

/// Returns the view without the spares that are not needed.
pub(crate) fn without_spares(view: Arc<ViewItems>) -> Arc<ViewItems> {
    let narrow = |item: &ViewItem| {
        let ViewItem::Service(service) = item else { return None };
        let groups = service.groups.filter(|groups| groups.own.is_some())?;
        let mut service = service.clone();
        for network in &mut service.networks {
            if !network.endpoints.addresses().all(|address| groups.is_spare(address)) {
                network.endpoints.retain(|address| !groups.is_spare(address));
            }
        }
        Some(Arc::new(ViewItem::Service(service)))
    };
    let narrowed: Vec<_> = view.iter().filter_map(|(key, item)| Some((*key, narrow(item)?))).collect();
    if narrowed.is_empty() {
        return view;
    }
    let mut view = Arc::unwrap_or_clone(view);
    view.extend(narrowed);
    Arc::new(view)
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use cluster_types::*;

    use super::*;
    use crate::unreachable_peers::without_endpoints_on;

    /// The host N has the block 10.0.N.0/24. Even addresses are in the group 0.
    fn targets(own: Option<u16>, dead: &[u8]) -> Vec<[u8; 2]> {
        let endpoint =
            |[host, last]: [u8; 2]| EndpointView { address: Ipv4Addr::new(10, 0, host, last), hostname: Default::default(), replica: None };
        let endpoints = [[1, 2], [2, 4], [3, 5]].into_iter().map(endpoint).collect();
        let item = ViewItem::Service(ServiceView {
            id: ServiceId::from_bits(1),
            name: String::new(),
            mode: EndpointMode::Vip,
            affinity: EndpointAffinity::None,
            networks: vec![ServiceNetworkView {
                network: NetworkId::from_bits(1),
                vip: None,
                aliases: vec![],
                endpoints,
                containers: None,
            }],
            ports: Vec::new(),
            routes: None,
            groups: Some(EndpointGroups { count: 2.try_into().unwrap(), own }),
        });
        let peer = |host: &u8| {
            let blocks = vec![format!("10.0.{host}.0/24").parse().unwrap()];
            PeerView { node: NodeId::from_bits((*host).into()), number: (*host).into(), underlay: None, blocks, tunnel: None }
        };
        let dead: Vec<PeerView> = dead.iter().map(peer).collect();
        let view = Arc::new(ViewItems::from([(item.key(), Arc::new(item))]));
        let view = without_spares(without_endpoints_on(&view, &Vec::from_iter(&dead), |_| true));
        let Some(ViewItem::Service(service)) = view.values().next().map(|item| &**item) else { panic!("{view:?}") };
        service.networks[0].targets().map(|address| [address.octets()[2], address.octets()[3]]).collect()
    }

    #[test]
    fn a_spare_gets_traffic_only_when_the_whole_group_is_unreachable() {
        assert_eq!(targets(Some(0), &[]), [[1, 2], [2, 4]]);
        assert_eq!(targets(Some(0), &[1]), [[2, 4]]);
        assert_eq!(targets(Some(0), &[1, 2]), [[3, 5]]);
        assert_eq!(targets(None, &[]).len(), 3);
    }
}
