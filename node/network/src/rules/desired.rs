//! Builds a host's desired nftables table from its view and its containers.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use cluster_types::{
    EndpointAffinity, EndpointMode, LocalNodeView, NetworkId, Protocol, ServiceId, ServiceNetworkView, ServiceView, Subnet, ViewItem,
    ViewItems, ViewKey,
};

use super::{Condition, DnatTarget, ElementKey, ElementValue, Rule, RuleAction, Ruleset, Selector, Set, SetKind, base};
use crate::naming::{KernelNames, PUBLISHED_MARK, node_mac};

/// The borrowed inputs of a host's table.
#[derive(Debug, Clone, Copy)]
pub struct RuleInputsRef<'a> {
    /// The daemon's tag.
    pub tag: &'a str,
    /// The network view. A node without a node number has no rules.
    pub view: &'a ViewItems,
    /// The addresses of the containers on this host.
    pub attached: &'a BTreeSet<Ipv4Addr>,
    /// The host-mode ports of the containers on this host.
    pub forwards: &'a [PortForward],
    /// The ingress ports that this host could not reserve.
    pub closed: &'a BTreeSet<(u16, Protocol)>,
    /// Whether the host forwards traffic that is neither from nor to a container.
    pub is_router: bool,
    /// The networks in the view that are host-local.
    pub local: &'a BTreeSet<NetworkId>,
    /// The connections to former addresses of single replicas.
    pub redirects: &'a Redirects,
    /// The packet sizes that the tunnels carry.
    pub limits: &'a super::PacketLimits,
}

/// Maps a container and an address that it has looked up to the service that no longer has that
/// address, and to the network of the lookup.
pub type Redirects = BTreeMap<(Ipv4Addr, Ipv4Addr), (ServiceId, NetworkId)>;

/// A host-mode port that is forwarded to a container.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct PortForward {
    /// The protocol.
    pub protocol: Protocol,
    /// The port on the host.
    pub published: u16,
    /// The host address on which the port is published, or `None` for all addresses.
    pub at: Option<Ipv4Addr>,
    /// The container's address.
    pub address: Ipv4Addr,
    /// The container's port.
    pub target: u16,
}

const ADDRESSES: SetKind = SetKind { word: "set", of: "type ipv4_addr", intervals: false };
const SUBNETS: SetKind = SetKind { word: "set", of: "type ipv4_addr", intervals: true };
const PAIRS: SetKind = SetKind { word: "set", of: "type ipv4_addr . ipv4_addr", intervals: false };
const ADDRESS_SUBNET_PAIRS: SetKind = SetKind { word: "set", of: "type ipv4_addr . ipv4_addr", intervals: true };
const ORIGINS: SetKind = SetKind { word: "map", of: "type ether_addr : mark", intervals: false };
const ZONES: SetKind = SetKind { word: "map", of: "typeof ether saddr : ct zone", intervals: false };
const NETWORKS: SetKind = SetKind { word: "map", of: "type ipv4_addr : verdict", intervals: true };
const VIPS: SetKind = SetKind { word: "map", of: "type ipv4_addr : verdict", intervals: false };
const REDIRECTS: SetKind = SetKind { word: "map", of: "type ipv4_addr . ipv4_addr : verdict", intervals: false };
const PORTS: SetKind = SetKind { word: "map", of: "type inet_service : verdict", intervals: false };

/// Returns the desired table, which is empty if the node has no number yet.
#[must_use]
pub fn desired(wanted: &RuleInputsRef<'_>) -> Ruleset {
    let places = KernelNames::of(wanted.tag);
    let mut rules = Ruleset { table: places.table.clone(), ..Ruleset::default() };
    let Some(own) = own_view(wanted.view) else { return rules };
    let Some(address) = own.pool.node_address(own.number) else { return rules };
    rules.base = base::chains(&places, own, address) + &super::tunnel::chains(&places, own, wanted.limits);
    rules.chains.insert("passing".to_owned(), base::forwarding_rules(wanted.is_router));
    rules.sets = sets();
    ranges(own, wanted.view).iter().for_each(|range| rules.put("overlay", ElementKey::Subnet(*range), None));
    for forward in sorted(wanted.forwards) {
        forward_port(&mut rules, forward);
    }
    wanted.attached.iter().for_each(|container| add_hairpin(&mut rules, *container));
    for item in wanted.view.values() {
        match &**item {
            ViewItem::Own(_) => {}
            ViewItem::Routing(_) => {}
            ViewItem::Peer(peer) => {
                if let Some(underlay) = peer.underlay {
                    rules.put("peers", ElementKey::Address(underlay), None);
                    peer.blocks.iter().for_each(|block| rules.put("homeward", ElementKey::AddressToSubnet(underlay, *block), None));
                }
                let mac = ElementKey::Mac(node_mac(peer.number));
                rules.put("origins", mac, Some(ElementValue::Mark(PUBLISHED_MARK | u32::from(peer.number))));
                rules.put("zones", mac, Some(ElementValue::Zone(peer.number)));
            }
            ViewItem::Network(network) => {
                let (name, inward) = (format!("net_{}", network.id), Condition::DestinationSubnet(network.subnet));
                rules.chains.insert(name.clone(), vec![RuleAction::Accept.when(inward), RuleAction::Drop.always()]);
                rules.put("networks", ElementKey::Subnet(network.subnet), Some(ElementValue::Goto(name)));
                if wanted.local.contains(&network.id) {
                    rules.chains.entry("local".to_owned()).or_default().push(RuleAction::Drop.when(inward));
                }
                if network.internal {
                    rules.put("internal", ElementKey::Subnet(network.subnet), None);
                }
            }
            ViewItem::Service(service) => add_service(&mut rules, wanted, service),
        }
    }
    for ((client, former), (service, network)) in wanted.redirects {
        rules.put("redirects", ElementKey::Pair(*client, *former), Some(ElementValue::Goto(vip_chain(*service, *network))));
    }
    if rules.chains.contains_key("local") {
        rules.base.push_str(&base::local_isolation_chain(&places));
    }
    rules
}

/// Returns all sets and maps, without elements.
fn sets() -> BTreeMap<String, Set> {
    let kinds: [(&str, SetKind); 12] = [
        ("overlay", SUBNETS),
        ("internal", SUBNETS),
        ("peers", ADDRESSES),
        ("hairpin", PAIRS),
        ("homeward", ADDRESS_SUBNET_PAIRS),
        ("origins", ORIGINS),
        ("zones", ZONES),
        ("networks", NETWORKS),
        ("vips", VIPS),
        ("redirects", REDIRECTS),
        ("ports_tcp", PORTS),
        ("ports_udp", PORTS),
    ];
    kinds.map(|(name, kind)| (name.to_owned(), Set { kind, elements: BTreeMap::new() })).into()
}

/// Returns the node's own entry in a view.
#[must_use]
pub fn own_view(view: &ViewItems) -> Option<&LocalNodeView> {
    match view.get(&ViewKey::Own).map(|item| &**item) {
        Some(ViewItem::Own(own)) => Some(own),
        _ => None,
    }
}

/// Returns the overlay's address ranges, which do not overlap: the pool, and any user-defined
/// subnets outside it.
#[must_use]
pub fn ranges(own: &LocalNodeView, view: &ViewItems) -> BTreeSet<Subnet> {
    let mut ranges = BTreeSet::from([own.pool.pool]);
    for item in view.values() {
        if let ViewItem::Network(network) = &**item
            && !ranges.iter().any(|range| range.overlaps(network.subnet))
        {
            ranges.insert(network.subnet);
        }
    }
    ranges
}

fn sorted(forwards: &[PortForward]) -> BTreeSet<PortForward> {
    forwards.iter().copied().collect()
}

fn forward_port(rules: &mut Ruleset, forward: PortForward) {
    let name = format!("host_{}_{}", forward.protocol.as_str(), forward.published);
    let lead = RuleAction::Dnat(DnatTarget::One(forward.address), Some((forward.protocol, forward.target)));
    // Several containers may publish the same port on different addresses.
    let when = forward.at.map(Condition::Destination);
    rules.chains.entry(name.clone()).or_default().extend([RuleAction::MarkPublished, lead].map(|then| Rule { when, then }));
    rules.put(ports_of(forward.protocol), ElementKey::Port(forward.published), Some(ElementValue::Goto(name)));
}

/// Returns a partial table with only the rules and elements of these services.
pub(super) fn service_rules<'a>(wanted: &RuleInputsRef<'_>, services: impl IntoIterator<Item = &'a ServiceView>) -> Ruleset {
    let mut rules = Ruleset { table: KernelNames::of(wanted.tag).table, sets: sets(), ..Ruleset::default() };
    services.into_iter().for_each(|service| add_service(&mut rules, wanted, service));
    rules
}

fn add_service(rules: &mut Ruleset, wanted: &RuleInputsRef<'_>, service: &ServiceView) {
    // The counter has its own chain, because rewriting a chain resets its counters.
    let count = service.groups.map(|_| RuleAction::Jump(counter_chain(service.id)).always());
    if count.is_some() {
        rules.chains.insert(counter_chain(service.id), vec![RuleAction::Count.always()]);
    }
    for network in &service.networks {
        let Some(vip) = served_vip(service, network) else { continue };
        let name = vip_chain(service.id, network.network);
        rules.chains.insert(name.clone(), count.iter().cloned().chain(load_balancing_rules(service.affinity, network, None)).collect());
        rules.put("vips", ElementKey::Address(vip), Some(ElementValue::Goto(name)));
    }
    let Some(first) = service.networks.first().filter(|first| first.targets().next().is_some()) else { return };
    for port in service.ports.iter().filter(|port| !wanted.closed.contains(&(port.published, port.protocol))) {
        let name = format!("port_{}_{}", port.protocol.as_str(), port.published);
        if rules.has(ports_of(port.protocol), ElementKey::Port(port.published)) {
            continue;
        }
        let chosen = load_balancing_rules(service.affinity, first, Some((port.protocol, port.target)));
        rules.chains.insert(name.clone(), count.iter().cloned().chain([RuleAction::MarkPublished.always()]).chain(chosen).collect());
        rules.put(ports_of(port.protocol), ElementKey::Port(port.published), Some(ElementValue::Goto(name)));
    }
}

/// Returns a service's VIP in a network, if it has a chain that leads to a task.
pub(crate) fn served_vip(service: &ServiceView, network: &ServiceNetworkView) -> Option<Ipv4Addr> {
    network.vip.filter(|_| service.mode == EndpointMode::Vip && network.targets().next().is_some())
}

/// Returns the name of the chain that counts the new connections to a divided service.
pub(crate) fn counter_chain(service: ServiceId) -> String {
    format!("count_{service}")
}

fn vip_chain(service: ServiceId, network: NetworkId) -> String {
    format!("vip_{service}_{network}")
}

/// Adds hairpin NAT for a container, so that replies pass through the host when a service forwards
/// the container's connection back to itself.
pub(super) fn add_hairpin(rules: &mut Ruleset, container: Ipv4Addr) {
    rules.put("hairpin", ElementKey::Pair(container, container), None);
}

/// The maximum number of endpoints that get one rule each. Larger services use a map.
const MAX_LINEAR_ENDPOINTS: u32 = 64;

/// Returns the rules that select an endpoint, by round robin or by hashing the client's address.
///
/// A single map lookup would work, but each anonymous map is a separate set, and for each new set
/// the kernel scans all sets of the table and the whole transaction. Loading thousands of services
/// would take quadratic time. Small services therefore get one rule per endpoint, which takes its
/// share of the connections that the earlier rules did not match. Only new connections traverse
/// these rules, at a cost of some tens of nanoseconds each.
fn load_balancing_rules(affinity: EndpointAffinity, network: &ServiceNetworkView, port: Option<(Protocol, u16)>) -> Vec<Rule> {
    let addresses: BTreeSet<Ipv4Addr> = network.targets().collect();
    let all = Selector { affinity, among: u32::try_from(addresses.len()).unwrap_or(u32::MAX) };
    if all.among > MAX_LINEAR_ENDPOINTS {
        return vec![RuleAction::Dnat(DnatTarget::Among(all, addresses.into_iter().collect()), port).always()];
    }
    let share = |at: u32| match (all.among - at, affinity) {
        (1, _) => None,
        (left, EndpointAffinity::None) => Some(Condition::Selected(Selector { affinity, among: left }, 0)),
        (_, EndpointAffinity::ClientIp) => Some(Condition::Selected(all, at)),
    };
    (0..).zip(addresses).map(|(at, address)| Rule { when: share(at), then: RuleAction::Dnat(DnatTarget::One(address), port) }).collect()
}

fn ports_of(protocol: Protocol) -> &'static str {
    match protocol {
        Protocol::Tcp => "ports_tcp",
        Protocol::Udp => "ports_udp",
    }
}

impl Ruleset {
    fn put(&mut self, set: &str, key: ElementKey, value: Option<ElementValue>) {
        if let Some(set) = self.sets.get_mut(set) {
            set.elements.insert(key, value);
        }
    }

    fn has(&self, set: &str, key: ElementKey) -> bool {
        self.sets.get(set).is_some_and(|set| set.elements.contains_key(&key))
    }
}

#[cfg(test)]
mod tests {
    use cluster_types::EndpointView;

    use super::*;

    fn endpoints(count: u8) -> ServiceNetworkView {
        let endpoint = |last| EndpointView { address: Ipv4Addr::new(10, 0, 0, last), hostname: Default::default(), replica: None };
        let (network, endpoints) = (NetworkId::from_bits(1), (0..count).map(endpoint).collect());
        ServiceNetworkView { network, vip: None, aliases: Vec::new(), endpoints, containers: None }
    }

    /// Simulates the kernel's choice for one connection. Each rule counts the connections that
    /// reach it.
    fn walk(rules: &[Rule], counts: &mut [u32]) -> String {
        for (rule, count) in rules.iter().zip(counts) {
            let Some(Condition::Selected(lot, number)) = rule.when else { return rule.to_string() };
            let turn = *count % lot.among;
            *count += 1;
            if turn == number {
                return rule.then.to_string();
            }
        }
        panic!("the last rule must match all remaining connections");
    }

    #[test]
    fn endpoints_are_selected_round_robin() {
        for count in [1, 2, 3, 7, 64] {
            let rules = load_balancing_rules(EndpointAffinity::None, &endpoints(count), None);
            let mut counts = vec![0; rules.len()];
            for round in 0..3 {
                let met: BTreeSet<String> = (0..count).map(|_| walk(&rules, &mut counts)).collect();
                assert_eq!(met.len(), usize::from(count), "round {round} of {count}");
            }
        }
    }

    #[test]
    fn many_endpoints_use_a_single_map_lookup() {
        for affinity in [EndpointAffinity::None, EndpointAffinity::ClientIp] {
            let rules = load_balancing_rules(affinity, &endpoints(65), None).iter().map(Rule::to_string).collect::<Vec<_>>();
            assert!(rules.len() == 1 && rules[0].contains("mod 65") && rules[0].ends_with("64 : 10.0.0.64 }"), "{rules:?}");
        }
    }
}
