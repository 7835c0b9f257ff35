//! Manages host-local networks and container addresses, and applies them to the data path.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;

use cluster_async::compile_once;
use cluster_types::{NetworkId, NetworkMode, NetworkView, Subnet, TaskAddress, ViewItem, ViewKey};

use super::entry::Entry;
use super::{Index, StandaloneEngine};
use crate::network::free_subnet;
use crate::{BRIDGE, Container, Endpoint, Network, StandaloneError, view};

impl StandaloneEngine {
    /// Returns all host-local networks.
    #[must_use]
    pub fn networks(&self) -> Vec<Network> {
        self.index().networks.values().cloned().collect()
    }

    /// Finds a host-local network by ID, name or ID prefix.
    ///
    /// # Errors
    /// Fails if no network matches or the prefix is ambiguous.
    pub fn network(&self, reference: &str) -> Result<Network, StandaloneError> {
        let all = self.networks();
        let named = all.iter().find(|network| network.name == reference);
        let begun: Vec<_> = all.iter().filter(|network| !reference.is_empty() && network.id().starts_with(reference)).collect();
        match (named, begun.as_slice()) {
            (Some(found), _) | (None, &[found]) => Ok(found.clone()),
            (None, []) => Err(StandaloneError::Missing(format!("network {reference} not found"))),
            (None, found) => Err(StandaloneError::Invalid(format!(
                "network {reference} is ambiguous ({} matches found based on ID prefix)",
                found.len()
            ))),
        }
    }

    /// Returns a cluster network by ID, if a container on this host is attached to it.
    #[must_use]
    pub fn cluster_network(&self, id: NetworkId) -> Option<NetworkView> {
        if let ViewItem::Network(network) = &**self.config.network.view().get(&ViewKey::Network(id))? {
            Some(network.clone())
        } else {
            None
        }
    }

    /// Creates a network.
    ///
    /// # Errors
    /// Fails if its name is in use or its subnet overlaps another.
    #[compile_once]
    pub async fn add_network(&self, network: Network) -> Result<Network, StandaloneError> {
        let _one = self.networking.lock().await;
        let all = self.networks();
        if all.iter().any(|other| other.name == network.name) {
            return Err(StandaloneError::Conflict(format!("network with name {} already exists", network.name)));
        }
        let others = all.iter().filter_map(|other| other.subnet);
        let taken: Vec<Subnet> = others.chain(self.config.network.cluster_subnets().await).chain((self.config.host_subnets)()).collect();
        let none = || {
            StandaloneError::Invalid(
                "all predefined address pools have been fully subnetted: remove a network, or specify --subnet".to_owned(),
            )
        };
        let subnet = network.subnet.or_else(|| free_subnet(&taken)).ok_or_else(none)?;
        if let Some(other) = taken.iter().find(|taken| taken.overlaps(subnet)) {
            return Err(StandaloneError::Forbidden(format!(
                "invalid pool request: Pool overlaps with other one on this address space ({other})"
            )));
        }
        let network = Network { subnet: Some(subnet), ..network };
        self.networks.save(&network.id(), &network, true).await?;
        self.index().networks.insert(network.key, network.clone());
        self.emit_network_event(&network, "create");
        Ok(network)
    }

    /// Removes a network.
    ///
    /// # Errors
    /// Fails if a running container is connected to it.
    #[compile_once]
    pub async fn remove_network(&self, network: &Network) -> Result<(), StandaloneError> {
        if network.name == BRIDGE {
            return Err(StandaloneError::Forbidden(format!("{BRIDGE} is a pre-defined network and cannot be removed")));
        }
        {
            let mut index = self.index();
            if index.all().any(|container| container.address(network.key).is_some()) {
                return Err(StandaloneError::Forbidden(format!(
                    "error while removing network: network {} id {} has active endpoints",
                    network.name,
                    network.id()
                )));
            }
            self.networks.remove(&network.id())?;
            index.networks.remove(&network.key);
            index.used.remove(&network.key);
            index.last.remove(&network.key);
        }
        self.emit_network_event(network, "destroy");
        self.sync_data_path().await
    }

    /// Connects a container, even a running one, to a network.
    ///
    /// # Errors
    /// Fails if it is already connected, shares another network namespace, or requests an address
    /// that is in use.
    #[compile_once]
    pub async fn connect(&self, container: &Container, endpoint: Endpoint) -> Result<(), StandaloneError> {
        let entry = self.entry(container)?;
        let _turn = entry.lock_operations().await?;
        let now = entry.current();
        if now.desired.spec.network != NetworkMode::Default {
            return Err(StandaloneError::Invalid(
                "container sharing network namespace with another container or host cannot be connected to any other network".to_owned(),
            ));
        }
        if now.address(endpoint.network).is_some() {
            return Err(StandaloneError::Forbidden(format!(
                "endpoint with name {} already exists in network {}",
                now.desired.name, endpoint.name
            )));
        }
        let others = now.desired.endpoints.iter().filter(|other| other.name != endpoint.name).cloned();
        self.set_endpoints(&entry, others.chain([endpoint.clone()]).collect()).await?;
        let joined = entry.current().state.addresses.iter().map(|has| has.network).find(|network| now.address(*network).is_none());
        joined.into_iter().for_each(|network| self.emit_endpoint_event(network, "connect", &now));
        Ok(())
    }

    /// Disconnects a container from the named network, which may no longer exist.
    ///
    /// # Errors
    /// Fails if the container is not connected to it.
    #[compile_once]
    pub async fn disconnect(&self, container: &Container, name: &str) -> Result<(), StandaloneError> {
        let entry = self.entry(container)?;
        let _turn = entry.lock_operations().await?;
        let now = entry.current();
        let Some(left) = now.desired.endpoints.iter().find(|endpoint| endpoint.name == name) else {
            return Err(StandaloneError::Forbidden(format!("container {} is not connected to network {name}", now.id)));
        };
        self.set_endpoints(&entry, now.desired.endpoints.iter().filter(|endpoint| endpoint.name != name).cloned().collect()).await?;
        now.state.phase.has_process().then(|| self.emit_endpoint_event(left.network, "disconnect", &now));
        Ok(())
    }

    /// Replaces a container's endpoints. The change is rolled back if a step fails.
    pub(super) async fn set_endpoints(&self, entry: &Entry, endpoints: Vec<Endpoint>) -> Result<(), StandaloneError> {
        let old = entry.current();
        entry.change(|now| now.desired.endpoints = endpoints);
        let outcome = async {
            if old.state.phase.has_process() {
                let now = self.allocate_addresses(entry).await?;
                self.config.network.readdress(now.task, &now.state.addresses).await?;
            }
            self.save(entry).await
        };
        let Err(error) = outcome.await else { return Ok(()) };
        entry.change(|now| (now.desired.endpoints, now.state.addresses) = (old.desired.endpoints.clone(), old.state.addresses.clone()));
        self.sync_data_path_best_effort().await;
        if old.state.phase.has_process() {
            drop(self.config.network.readdress(old.task, &old.state.addresses).await);
        }
        Err(error)
    }

    /// Assigns a container an address in each of its networks and registers its DNS names.
    pub(super) async fn allocate_addresses(&self, entry: &Entry) -> Result<Arc<Container>, StandaloneError> {
        let of_cluster = self.config.network.cluster_subnets().await;
        let before = entry.current();
        let foreign: Vec<&Endpoint> =
            before.desired.endpoints.iter().filter(|its| self.index().local_network(&before, its).is_none()).collect();
        // Host-local networks must not wait for a manager, so take the lock only for cluster
        // networks.
        let lending = if foreign.is_empty() { None } else { Some(self.lending.lock().await) };
        for endpoint in foreign {
            self.ensure_leased_address(&before, endpoint).await?;
        }
        let borrowed = self.leased_networks();
        let now = self.index().assign_addresses(entry, &of_cluster, &borrowed)?;
        drop(lending);
        self.sync_data_path().await?;
        Ok(now)
    }

    pub(super) async fn sync_data_path(&self) -> Result<(), StandaloneError> {
        let _one = self.networking.lock().await;
        let items = {
            let index = self.index();
            let running: Vec<_> = index.all().filter(|container| !container.state.addresses.is_empty()).collect();
            view::items(index.used.iter().filter_map(|key| index.networks.get(key)), &running)
        };
        Ok(self.config.network.apply_local(items).await?)
    }

    /// Like `sync_data_path`, but only logs errors, for changes that have already taken effect. The
    /// data path retries by itself.
    pub(super) async fn sync_data_path_best_effort(&self) {
        if let Err(error) = self.sync_data_path().await {
            tracing::warn!(%error, "failed to apply the networks of standalone containers; will retry");
        }
    }

    /// Emits an event for each network in which a container has an address.
    pub(super) fn emit_endpoint_events(&self, container: &Container, action: &str) {
        container.state.addresses.iter().for_each(|has| self.emit_endpoint_event(has.network, action, container));
    }

    fn emit_endpoint_event(&self, network: NetworkId, action: &str, container: &Container) {
        let own = self.index().networks.get(&network).map(|own| (own.id(), BRIDGE));
        let (id, kind) = own.unwrap_or_else(|| (network.to_string(), "overlay"));
        let name = container.desired.endpoints.iter().find(|its| its.network == network).map(|its| its.name.clone());
        let name = name.or_else(|| Some(self.cluster_network(network)?.name)).unwrap_or_default();
        self.journal.emit("network", action, &id, attributes(&[("name", &name), ("type", kind), ("container", &container.id)]));
    }

    fn emit_network_event(&self, network: &Network, action: &str) {
        self.journal.emit("network", action, &network.id(), attributes(&[("name", &network.name), ("type", BRIDGE)]));
    }
}

fn attributes(facts: &[(&str, &str)]) -> BTreeMap<String, String> {
    facts.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
}

impl Index {
    /// Returns an endpoint's host-local network, or `None` for a cluster network. A container that
    /// is connected to a cluster network stays connected to it even if a local network with the
    /// same name is created later.
    fn local_network(&self, container: &Container, endpoint: &Endpoint) -> Option<&Network> {
        if container.address(endpoint.network).is_some() {
            return self.networks.get(&endpoint.network);
        }
        self.networks.values().find(|network| network.name == endpoint.name)
    }

    /// Assigns addresses, keeping existing ones. Networks with external connectivity come first.
    fn assign_addresses(
        &mut self,
        entry: &Entry,
        of_cluster: &[Subnet],
        borrowed: &[NetworkView],
    ) -> Result<Arc<Container>, StandaloneError> {
        let (now, mut given, mut endpoints) = (entry.current(), Vec::new(), Vec::<Endpoint>::new());
        for endpoint in &now.desired.endpoints {
            let (network, name, is_internal, address) = match self.local_network(&now, endpoint) {
                Some(own) => (own.key, &own.name, own.is_internal, self.local_address(own, &now, endpoint, of_cluster)?),
                None => {
                    let missing = || StandaloneError::Missing(format!("network {} not found", endpoint.name));
                    let (network, address) = self.leased_address(borrowed, &now, endpoint).ok_or_else(missing)?;
                    (network.id, &network.name, network.internal, address)
                }
            };
            // A cluster network may be listed twice, by name and by ID.
            if endpoints.iter().all(|other| other.network != network) {
                endpoints.push(Endpoint { network, name: name.clone(), ..endpoint.clone() });
                given.push((is_internal, TaskAddress { network, address }));
            }
        }
        given.sort_by_key(|(is_internal, _)| *is_internal);
        let addresses: Vec<TaskAddress> = given.into_iter().map(|(_, has)| has).collect();
        self.used.extend(addresses.iter().map(|has| has.network));
        self.last.extend(addresses.iter().map(|has| (has.network, has.address)));
        Ok(entry.change(|now| (now.desired.endpoints, now.state.addresses) = (endpoints, addresses)))
    }

    fn local_address(
        &self,
        network: &Network,
        now: &Container,
        endpoint: &Endpoint,
        of_cluster: &[Subnet],
    ) -> Result<Ipv4Addr, StandaloneError> {
        if network.subnet.is_some_and(|subnet| of_cluster.iter().any(|other| other.overlaps(subnet))) {
            return Err(StandaloneError::Conflict(format!(
                "network {} now overlaps the cluster's address range: create another network",
                network.name
            )));
        }
        let taken: BTreeSet<Ipv4Addr> = self.all().flat_map(|other| other.state.addresses.clone()).map(|has| has.address).collect();
        now.address(network.key).map_or_else(|| choose_address(network, endpoint, &taken, self.last.get(&network.key).copied()), Ok)
    }
}

fn choose_address(
    network: &Network,
    endpoint: &Endpoint,
    taken: &BTreeSet<Ipv4Addr>,
    last: Option<Ipv4Addr>,
) -> Result<Ipv4Addr, StandaloneError> {
    match endpoint.fixed {
        Some(address) if !network.allows(address) => {
            Err(StandaloneError::Invalid(format!("the address {address} cannot be assigned in network {}", network.name)))
        }
        Some(address) if taken.contains(&address) => Err(StandaloneError::Forbidden(format!("Address already in use: {address}"))),
        Some(address) => Ok(address),
        None => network
            .next_address(taken, last)
            .ok_or_else(|| StandaloneError::Failed(format!("no available IPv4 addresses on network {}", network.name))),
    }
}
