//! Decides when the spare endpoints of a divided service get traffic. The code is pure.

use std::collections::BTreeMap;
use std::net::SocketAddrV4;
use std::sync::Arc;

use cluster_types::{Protocol, ServiceId, ServiceView, ViewItem, ViewItems};

/// The number of endpoints that stand for a whole group in a check.
const MAX_CHECKED_ENDPOINTS: usize = 8;

/// What a node without a manager has found out about its group. No entry means that the group is in order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum GroupDoubt {
    /// None of the checked endpoints accepts connections, so only the spares get traffic.
    Dead,
    /// The service has no known TCP port, so the spares get traffic too.
    Unchecked,
}

pub(crate) type GroupDoubts = BTreeMap<ServiceId, GroupDoubt>;

/// Returns the endpoints to connect to in order to check a node's group, or `None` if that is not possible.
pub(crate) fn checked_endpoints(service: &ServiceView) -> Option<Vec<SocketAddrV4>> {
    let published = service.ports.iter().filter(|port| port.protocol == Protocol::Tcp).map(|port| port.target);
    let port = published.chain(service.routes.iter().flat_map(|routes| &routes.list).map(|route| route.port)).next()?;
    let groups = service.groups?;
    let own = Vec::from_iter(service.networks.first()?.endpoints.addresses().filter(|address| !groups.is_spare(*address)));
    Some(own.iter().step_by(own.len().div_ceil(MAX_CHECKED_ENDPOINTS).max(1)).map(|address| SocketAddrV4::new(*address, port)).collect())
}

/// Returns the view with only the endpoints that get traffic: those of the node's group if it has any, or else the spares.
pub(crate) fn choose_endpoints(view: Arc<ViewItems>, doubts: &GroupDoubts) -> Arc<ViewItems> {
    let narrow = |item: &ViewItem| {
        let ViewItem::Service(service) = item else { return None };
        let doubt = doubts.get(&service.id);
        let groups = service.groups.filter(|_| service.is_partial() && doubt != Some(&GroupDoubt::Unchecked))?;
        let is_preferred = |address| groups.is_spare(address) == doubt.is_some();
        let mut service = service.clone();
        for network in &mut service.networks {
            if network.endpoints.addresses().any(is_preferred) {
                network.endpoints.retain(is_preferred);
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
    fn targets(own: Option<u16>, dead: &[u8], doubt: Option<GroupDoubt>) -> Vec<[u8; 2]> {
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
        let doubts = GroupDoubts::from_iter(doubt.map(|doubt| (ServiceId::from_bits(1), doubt)));
        let view = choose_endpoints(without_endpoints_on(&view, &Vec::from_iter(&dead), |_| true), &doubts);
        let Some(ViewItem::Service(service)) = view.values().next().map(|item| &**item) else { panic!("{view:?}") };
        service.networks[0].targets().map(|address| [address.octets()[2], address.octets()[3]]).collect()
    }

    #[test]
    fn a_spare_gets_traffic_only_when_the_whole_group_is_unreachable_or_in_doubt() {
        assert_eq!(targets(Some(0), &[], None), [[1, 2], [2, 4]]);
        assert_eq!(targets(Some(0), &[1], None), [[2, 4]]);
        assert_eq!(targets(Some(0), &[1, 2], None), [[3, 5]]);
        assert_eq!(targets(None, &[], None).len(), 3);
        assert_eq!(targets(Some(0), &[], Some(GroupDoubt::Dead)), [[3, 5]]);
        assert_eq!(targets(Some(0), &[], Some(GroupDoubt::Unchecked)).len(), 3);
    }
}
