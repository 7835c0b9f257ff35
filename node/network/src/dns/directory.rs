//! An index of the DNS names in a view, grouped by network, so that a query does not scan all
//! services. It is pure, is built once per view, and deals with names and addresses, not DNS
//! messages.
//!
//! When names collide in a network, a service name takes precedence over an alias, and an alias
//! over a container's host name. Entries of equal priority share the name. The names that other
//! hosts report for their standalone containers are considered last, after all of the client's
//! networks, so a compromised host cannot take over a service's name.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use cluster_types::{EndpointMode, NetworkId, NetworkView, ServiceNetworkView, ServiceView, Subnet, ViewItem, ViewItems};

/// The names and addresses of a view.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Directory {
    networks: BTreeMap<NetworkId, NetworkAttributes>,
    names: BTreeMap<NetworkId, BTreeMap<String, NameEntry>>,
    owners: BTreeMap<Ipv4Addr, (NetworkId, String)>,
    subnets: Vec<Subnet>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct NetworkAttributes {
    name: String,
    internal: bool,
}

/// The addresses of one name in a network.
#[derive(Debug, Clone, PartialEq, Eq)]
struct NameEntry {
    rank: NamePriority,
    /// The addresses of the name itself.
    addresses: Vec<Ipv4Addr>,
    /// The addresses of `tasks.<name>`.
    tasks: Vec<Ipv4Addr>,
}

/// The priority of a name. If two names collide, the higher priority wins.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum NamePriority {
    Standalone,
    Host,
    Alias,
    Service,
}

/// Whether a client's queries for external names may be forwarded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ExternalAccess {
    /// Queries are forwarded.
    Open,
    /// The client is attached only to internal networks.
    Closed,
    /// The client's networks are not in the view yet.
    Unknown,
}

/// The result of a reverse lookup.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum AddressOwner<'a> {
    /// The address has a name that is visible to the client.
    Name(&'a str),
    /// The address belongs to the cluster but has no name that is visible to the client. Upstream
    /// servers cannot resolve it either.
    Hidden,
    /// The address is outside the cluster.
    Foreign,
}

impl Directory {
    /// Builds the index of a view.
    #[must_use]
    pub fn of(items: &ViewItems) -> Self {
        let mut directory = Self::default();
        for item in items.values() {
            match &**item {
                ViewItem::Own(own) => directory.subnets.push(own.pool.pool),
                ViewItem::Peer(_) | ViewItem::Routing(_) => {}
                ViewItem::Network(network) => {
                    directory.subnets.push(network.subnet);
                    let facts = NetworkAttributes { name: network.name.to_ascii_lowercase(), internal: network.internal };
                    directory.networks.insert(network.id, facts);
                    directory.add_standalone(network);
                }
                ViewItem::Service(service) => service.networks.iter().for_each(|part| directory.add(service, part)),
            }
        }
        directory
    }

    /// Adds the standalone containers of other hosts. Containers on this host are skipped, because
    /// the host has more current information about them than the managers do.
    fn add_standalone(&mut self, network: &NetworkView) {
        let known = self.names.entry(network.id).or_default();
        for (address, names) in network.names.iter().filter(|(address, _)| !network.lent.iter().any(|(_, own)| own.contains(**address))) {
            self.owners.extend(names.first().map(|name| (*address, (network.id, name.clone()))));
            let distinct: BTreeSet<String> = names.iter().map(|name| name.to_ascii_lowercase()).collect();
            distinct.iter().for_each(|name| {
                put(known, name, NameEntry { rank: NamePriority::Standalone, addresses: vec![*address], tasks: Vec::new() })
            });
        }
    }

    fn add(&mut self, service: &ServiceView, part: &ServiceNetworkView) {
        let tasks: Vec<Ipv4Addr> = part.endpoints.iter().map(|endpoint| endpoint.address).collect();
        // A service that has no VIP yet resolves to its tasks.
        let vip = part.vip.filter(|_| service.mode == EndpointMode::Vip);
        let addresses = vip.map_or_else(|| tasks.clone(), |vip| vec![vip]);
        if let Some(vip) = vip {
            self.owners.insert(vip, (part.network, service.name.clone()));
        }
        let names = self.names.entry(part.network).or_default();
        for endpoint in &part.endpoints {
            self.owners.insert(endpoint.address, (part.network, endpoint.hostname.clone()));
            put(names, &endpoint.hostname, NameEntry { rank: NamePriority::Host, addresses: vec![endpoint.address], tasks: Vec::new() });
        }
        for alias in part.aliases.iter().filter(|alias| !alias.eq_ignore_ascii_case(&service.name)) {
            put(names, alias, NameEntry { rank: NamePriority::Alias, addresses: addresses.clone(), tasks: tasks.clone() });
        }
        put(names, &service.name, NameEntry { rank: NamePriority::Service, addresses, tasks });
    }

    /// Returns the addresses of a lowercase name as seen from `networks`, or `None` if the name
    /// does not exist there.
    pub(super) fn addresses(&self, name: &str, networks: &[NetworkId]) -> Option<&[Ipv4Addr]> {
        // A standalone container resolves only by its bare name, not as `<name>.<network>`.
        // Otherwise, in a network called `net`, a container could shadow an external `.net` domain.
        let lent = || self.entry(name, networks, NamePriority::Standalone).map(|entry| entry.addresses.as_slice());
        self.unqualified(name, networks).or_else(lent).or_else(|| {
            let (front, last) = name.rsplit_once('.')?;
            let named = networks.iter().filter(|id| self.networks.get(id).is_some_and(|facts| facts.name == last));
            named.filter_map(|id| self.unqualified(front, std::slice::from_ref(id))).next()
        })
    }

    /// Resolves a name that has no network suffix.
    fn unqualified(&self, name: &str, networks: &[NetworkId]) -> Option<&[Ipv4Addr]> {
        let own = self.entry(name, networks, NamePriority::Host).map(|entry| entry.addresses.as_slice());
        own.or_else(|| Some(self.entry(name.strip_prefix("tasks.")?, networks, NamePriority::Alias)?.tasks.as_slice()))
    }

    fn entry(&self, name: &str, networks: &[NetworkId], least: NamePriority) -> Option<&NameEntry> {
        networks.iter().filter_map(|network| self.names.get(network)?.get(name)).find(|entry| entry.rank >= least)
    }

    /// Returns the owner of an address as seen from `networks`.
    pub(super) fn owner(&self, address: Ipv4Addr, networks: &[NetworkId]) -> AddressOwner<'_> {
        match self.owners.get(&address) {
            Some((network, name)) if networks.contains(network) => AddressOwner::Name(name),
            Some(_) => AddressOwner::Hidden,
            None if self.subnets.iter().any(|subnet| subnet.contains(address)) => AddressOwner::Hidden,
            None => AddressOwner::Foreign,
        }
    }

    /// Returns whether queries from a client in `networks` may be forwarded upstream.
    pub(super) fn external_access(&self, networks: &[NetworkId]) -> ExternalAccess {
        let known = || networks.iter().filter_map(|id| self.networks.get(id));
        if networks.is_empty() || known().any(|facts| !facts.internal) {
            ExternalAccess::Open
        } else if known().count() == networks.len() {
            ExternalAccess::Closed
        } else {
            ExternalAccess::Unknown
        }
    }
}

fn put(names: &mut BTreeMap<String, NameEntry>, name: &str, entry: NameEntry) {
    let name = name.to_ascii_lowercase();
    match names.get_mut(&name) {
        Some(known) if known.rank == entry.rank => {
            known.addresses.extend(entry.addresses);
            known.tasks.extend(entry.tasks);
        }
        Some(known) if known.rank > entry.rank => {}
        _ => drop(names.insert(name, entry)),
    }
}
