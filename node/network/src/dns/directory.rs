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

use cluster_types::{EndpointMode, NetworkId, NetworkView, ServiceId, ServiceNetworkView, ServiceView, Subnet, ViewItem, ViewItems};

/// The names and addresses of a view.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Directory {
    networks: BTreeMap<NetworkId, NetworkAttributes>,
    names: BTreeMap<NetworkId, BTreeMap<String, NameEntry>>,
    owners: BTreeMap<Ipv4Addr, (NetworkId, String)>,
    subnets: Vec<Subnet>,
    partial: Vec<PartialService>,
}

/// A service of which this node knows only some endpoints in a network.
#[derive(Debug, Clone, PartialEq, Eq)]
struct PartialService {
    id: ServiceId,
    network: NetworkId,
    /// The service's name and then its aliases, in lowercase.
    names: Vec<String>,
}

impl PartialService {
    /// Returns whether a name without a network suffix stands for all tasks or for a single one.
    fn is_about_tasks(&self, name: &str) -> bool {
        let is_all = name.strip_prefix("tasks.").is_some_and(|name| self.names.iter().any(|own| own == name));
        is_all || name.rsplit_once('.').is_some_and(|(name, slot)| name == self.names[0] && slot.parse::<u64>().is_ok())
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct NetworkAttributes {
    name: String,
    internal: bool,
    subnet: Subnet,
}

impl NetworkAttributes {
    /// Returns the first part of a name of the form `<name>.<network>`.
    fn strip_suffix<'n>(&self, name: &'n str) -> Option<&'n str> {
        let (front, suffix) = name.split_at_checked(name.len().checked_sub(self.name.len())?)?;
        // A stack's network has hyphens in its name where Compose has underscores.
        front.strip_suffix('.').filter(|_| suffix == self.name || suffix.replace('_', "-") == self.name)
    }
}

/// The addresses of one name in a network.
#[derive(Debug, Clone, PartialEq, Eq)]
struct NameEntry {
    rank: NamePriority,
    /// The addresses of the name itself.
    addresses: Vec<Ipv4Addr>,
    /// The addresses of `tasks.<name>`.
    tasks: Vec<Ipv4Addr>,
    /// The containers that have this name, each with the address that other containers get for it.
    /// An owner gets its own address instead.
    owners: Vec<(Ipv4Addr, Ipv4Addr)>,
    /// The service whose single replica the name stands for, and the network.
    replica_of: Option<(ServiceId, NetworkId)>,
}

impl NameEntry {
    fn new(rank: NamePriority, addresses: Vec<Ipv4Addr>) -> Self {
        Self { rank, addresses, tasks: Vec::new(), owners: Vec::new(), replica_of: None }
    }

    fn answer(&self, own: &[Ipv4Addr]) -> Answer {
        let Some(&(owner, replaced)) = self.owners.iter().find(|(owner, _)| own.contains(owner)) else {
            return Answer { addresses: self.addresses.clone(), replica_of: self.replica_of };
        };
        // The members of a cluster such as Elasticsearch find each other through a shared alias.
        let others = self.addresses.iter().filter(|address| self.rank > NamePriority::Host && ![owner, replaced].contains(address));
        Answer { addresses: [owner].into_iter().chain(others.copied()).collect(), replica_of: None }
    }
}

/// The addresses of a name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Answer {
    /// The addresses.
    pub addresses: Vec<Ipv4Addr>,
    /// The service whose single replica has the address, and the network.
    pub replica_of: Option<(ServiceId, NetworkId)>,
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
                    let facts =
                        NetworkAttributes { name: network.name.to_ascii_lowercase(), internal: network.internal, subnet: network.subnet };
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
        for (address, names) in network.names.iter().filter(|(address, _)| !network.leased.iter().any(|(_, own)| own.contains(**address))) {
            self.owners.extend(names.first().map(|name| (*address, (network.id, name.clone()))));
            let distinct: BTreeSet<String> = names.iter().map(|name| name.to_ascii_lowercase()).collect();
            distinct.iter().for_each(|name| put(known, name, NameEntry::new(NamePriority::Standalone, vec![*address])));
        }
    }

    fn add(&mut self, service: &ServiceView, part: &ServiceNetworkView) {
        if service.is_partial() {
            let names = [&service.name].into_iter().chain(&part.aliases).map(|name| name.to_ascii_lowercase()).collect();
            self.partial.push(PartialService { id: service.id, network: part.network, names });
        }
        // As in Docker, a container that has stopped has no names.
        if part.containers.is_some() && part.vip.is_none() && part.members().is_empty() && part.endpoints.is_empty() {
            return;
        }
        let tasks: Vec<Ipv4Addr> = part.endpoints.addresses().collect();
        // A service that has no VIP yet resolves to its tasks.
        let vip = part.vip.filter(|_| service.mode == EndpointMode::Vip);
        let mut entry = NameEntry::new(NamePriority::Alias, vip.map_or_else(|| part.targets().collect(), |vip| vec![vip]));
        if let Some(vip) = vip {
            self.owners.insert(vip, (part.network, service.name.clone()));
        }
        let is_direct = part.containers.as_ref().is_some_and(|containers| containers.is_direct);
        let mut current = part.members().iter().filter(|member| member.is_current);
        if let (Some(replica), None) = (current.next(), current.next()) {
            if is_direct {
                (entry.addresses, entry.replica_of) = (vec![replica.address], Some((service.id, part.network)));
            }
            // Even behind a virtual IP, a single replica must be able to bind to its own name.
            let replaced = entry.addresses.first().copied().unwrap_or(replica.address);
            entry.owners = part.members().iter().map(|member| (member.address, replaced)).collect();
        }
        self.add_containers(part, entry.replica_of);
        entry.tasks = tasks;
        let names = self.names.entry(part.network).or_default();
        for alias in part.aliases.iter().filter(|alias| !alias.eq_ignore_ascii_case(&service.name)) {
            put(names, alias, entry.clone());
        }
        put(names, &service.name, NameEntry { rank: NamePriority::Service, ..entry });
    }

    /// Adds the names of a service's individual containers.
    fn add_containers(&mut self, part: &ServiceNetworkView, replica_of: Option<(ServiceId, NetworkId)>) {
        let names = self.names.entry(part.network).or_default();
        for endpoint in part.endpoints.iter().filter(|_| part.members().is_empty()) {
            self.owners.insert(endpoint.address, (part.network, endpoint.hostname.to_string()));
            put(names, &endpoint.hostname.to_string(), NameEntry::new(NamePriority::Host, vec![endpoint.address]));
        }
        for member in part.members() {
            self.owners.extend(member.names.first().map(|name| (member.address, (part.network, name.clone()))));
            let addresses = Vec::from_iter(member.is_current.then_some(member.address));
            let entry =
                NameEntry { owners: vec![(member.address, member.address)], replica_of, ..NameEntry::new(NamePriority::Host, addresses) };
            member.names.iter().for_each(|name| put(names, name, entry.clone()));
        }
    }

    /// Returns the addresses of a lowercase name as seen from `networks` by the container with the
    /// addresses `own`, or `None` if the name does not exist there.
    pub(super) fn addresses(&self, name: &str, networks: &[NetworkId], own: &[Ipv4Addr]) -> Option<Answer> {
        // A standalone container resolves only by its bare name, not as `<name>.<network>`.
        // Otherwise, in a network called `net`, a container could shadow an external `.net` domain.
        let standalone = || self.entry(name, networks, NamePriority::Standalone).map(|entry| entry.answer(own));
        self.unqualified(name, networks, own).or_else(standalone).or_else(|| {
            let qualified = |id: &NetworkId| self.unqualified(self.networks.get(id)?.strip_suffix(name)?, std::slice::from_ref(id), own);
            networks.iter().find_map(qualified)
        })
    }

    /// Resolves a name that has no network suffix.
    fn unqualified(&self, name: &str, networks: &[NetworkId], own: &[Ipv4Addr]) -> Option<Answer> {
        self.entry(name, networks, NamePriority::Host).map(|entry| entry.answer(own)).or_else(|| {
            let addresses = self.entry(name.strip_prefix("tasks.")?, networks, NamePriority::Alias)?.tasks.clone();
            Some(Answer { addresses, replica_of: None })
        })
    }

    fn entry(&self, name: &str, networks: &[NetworkId], least: NamePriority) -> Option<&NameEntry> {
        networks.iter().filter_map(|network| self.names.get(network)?.get(name)).find(|entry| entry.rank >= least)
    }

    /// Returns the services whose missing endpoints could change the answer for a lowercase name.
    pub(super) fn missing_for_name(&self, name: &str, networks: &[NetworkId]) -> Vec<ServiceId> {
        self.partial_services(networks, |service, network| {
            let bare = network.strip_suffix(name).filter(|bare| service.is_about_tasks(bare)).unwrap_or(name);
            service.is_about_tasks(bare) && self.entry(bare, &[service.network], NamePriority::Host).is_none()
        })
    }

    /// Returns the services whose missing endpoints could have an address.
    pub(super) fn missing_for_address(&self, address: Ipv4Addr, networks: &[NetworkId]) -> Vec<ServiceId> {
        self.partial_services(networks, |_, network| network.subnet.contains(address) && !self.owners.contains_key(&address))
    }

    fn partial_services(&self, networks: &[NetworkId], matches: impl Fn(&PartialService, &NetworkAttributes) -> bool) -> Vec<ServiceId> {
        let visible = self.partial.iter().filter(|service| networks.contains(&service.network));
        visible
            .filter(|service| self.networks.get(&service.network).is_some_and(|network| matches(service, network)))
            .map(|it| it.id)
            .collect()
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
            known.owners.extend(entry.owners);
            known.replica_of = known.replica_of.filter(|_| known.replica_of == entry.replica_of);
        }
        Some(known) if known.rank > entry.rank => {}
        _ => drop(names.insert(name, entry)),
    }
}
