//! The networks of a host, the addresses of containers in them, and the word to the data path.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;

use cluster_types::{NetworkId, NetworkMode, NetworkView, Subnet, TaskAddress, ViewItem, ViewKey};

use super::entry::Entry;
use super::{Book, Plain};
use crate::network::free_subnet;
use crate::{BRIDGE, Container, Endpoint, Network, PlainError, view};

impl Plain {
    /// All of them.
    #[must_use]
    pub fn networks(&self) -> Vec<Network> {
        self.book().networks.values().cloned().collect()
    }

    /// The one with an id, a name, or an id that begins so.
    ///
    /// # Errors
    /// When there is none, or several.
    pub fn network(&self, reference: &str) -> Result<Network, PlainError> {
        let all = self.networks();
        let named = all.iter().find(|network| network.name == reference);
        let begun: Vec<_> = all.iter().filter(|network| !reference.is_empty() && network.id().starts_with(reference)).collect();
        match (named, begun.as_slice()) {
            (Some(found), _) | (None, &[found]) => Ok(found.clone()),
            (None, []) => Err(PlainError::Missing(format!("network {reference} not found"))),
            (None, found) => {
                Err(PlainError::Invalid(format!("network {reference} is ambiguous ({} matches found based on ID prefix)", found.len())))
            }
        }
    }

    /// A network of the cluster that has a container on this host.
    #[must_use]
    pub fn cluster_network(&self, id: NetworkId) -> Option<NetworkView> {
        if let ViewItem::Network(network) = &**self.config.network.view().get(&ViewKey::Network(id))? {
            Some(network.clone())
        } else {
            None
        }
    }

    /// Makes one.
    ///
    /// # Errors
    /// When its name or its addresses are taken.
    pub async fn add_network(&self, network: Network) -> Result<Network, PlainError> {
        let _one = self.networking.lock().await;
        let all = self.networks();
        if all.iter().any(|other| other.name == network.name) {
            return Err(PlainError::Conflict(format!("network with name {} already exists", network.name)));
        }
        let others = all.iter().filter_map(|other| other.subnet);
        let taken: Vec<Subnet> = others.chain(self.config.network.cluster_subnets().await).chain((self.config.host_subnets)()).collect();
        let none =
            || PlainError::Invalid("all predefined address pools have been fully subnetted: remove a network, or give --subnet".to_owned());
        let subnet = network.subnet.or_else(|| free_subnet(&taken)).ok_or_else(none)?;
        if let Some(other) = taken.iter().find(|taken| taken.overlaps(subnet)) {
            return Err(PlainError::Forbidden(format!(
                "invalid pool request: Pool overlaps with other one on this address space ({other})"
            )));
        }
        let network = Network { subnet: Some(subnet), ..network };
        self.networks.save(&network.id(), &network, true).await?;
        self.book().networks.insert(network.key, network.clone());
        self.tell_network(&network, "create");
        Ok(network)
    }

    /// Removes one in which no container runs.
    ///
    /// # Errors
    /// When one does.
    pub async fn remove_network(&self, network: &Network) -> Result<(), PlainError> {
        if network.name == BRIDGE {
            return Err(PlainError::Forbidden(format!("{BRIDGE} is a pre-defined network and cannot be removed")));
        }
        {
            let mut book = self.book();
            if book.all().any(|container| container.address(network.key).is_some()) {
                return Err(PlainError::Forbidden(format!(
                    "error while removing network: network {} id {} has active endpoints",
                    network.name,
                    network.id()
                )));
            }
            self.networks.forget(&network.id())?;
            book.networks.remove(&network.key);
            book.used.remove(&network.key);
            book.last.remove(&network.key);
        }
        self.tell_network(network, "destroy");
        self.tell_data_path().await
    }

    /// Puts a container into one more network, also while it runs.
    ///
    /// # Errors
    /// When it is there, shares a network, or its address is taken.
    pub async fn connect(&self, container: &Container, endpoint: Endpoint) -> Result<(), PlainError> {
        let entry = self.entry(container)?;
        let _turn = entry.turn().await?;
        let now = entry.now();
        if now.wish.spec.network != NetworkMode::Default {
            return Err(PlainError::Invalid(
                "container sharing network namespace with another container or host cannot be connected to any other network".to_owned(),
            ));
        }
        if now.address(endpoint.network).is_some() {
            return Err(PlainError::Forbidden(format!("endpoint with name {} already exists in network {}", now.wish.name, endpoint.name)));
        }
        let others = now.wish.endpoints.iter().filter(|other| other.name != endpoint.name).cloned();
        self.rewire(&entry, others.chain([endpoint.clone()]).collect()).await?;
        let joined = entry.now().state.addresses.iter().map(|has| has.network).find(|network| now.address(*network).is_none());
        joined.into_iter().for_each(|network| self.tell_endpoint(network, "connect", &now));
        Ok(())
    }

    /// Takes a container out of the network with a name, which may be gone.
    ///
    /// # Errors
    /// When it is not there.
    pub async fn disconnect(&self, container: &Container, name: &str) -> Result<(), PlainError> {
        let entry = self.entry(container)?;
        let _turn = entry.turn().await?;
        let now = entry.now();
        let Some(left) = now.wish.endpoints.iter().find(|endpoint| endpoint.name == name) else {
            return Err(PlainError::Forbidden(format!("container {} is not connected to network {name}", now.id)));
        };
        self.rewire(&entry, now.wish.endpoints.iter().filter(|endpoint| endpoint.name != name).cloned().collect()).await?;
        now.state.phase.has_process().then(|| self.tell_endpoint(left.network, "disconnect", &now));
        Ok(())
    }

    /// Gives it other networks; nothing when a step fails.
    pub(super) async fn rewire(&self, entry: &Entry, endpoints: Vec<Endpoint>) -> Result<(), PlainError> {
        let old = entry.now();
        entry.change(|now| now.wish.endpoints = endpoints);
        let outcome = async {
            if old.state.phase.has_process() {
                let now = self.take_addresses(entry).await?;
                self.config.network.readdress(now.task, &now.state.addresses).await?;
            }
            self.save(entry).await
        };
        let Err(error) = outcome.await else { return Ok(()) };
        entry.change(|now| (now.wish.endpoints, now.state.addresses) = (old.wish.endpoints.clone(), old.state.addresses.clone()));
        self.retell_data_path().await;
        if old.state.phase.has_process() {
            drop(self.config.network.readdress(old.task, &old.state.addresses).await);
        }
        Err(error)
    }

    /// Gives it an address in each of its networks, and its names there.
    pub(super) async fn take_addresses(&self, entry: &Entry) -> Result<Arc<Container>, PlainError> {
        let of_cluster = self.config.network.cluster_subnets().await;
        let before = entry.now();
        let foreign: Vec<&Endpoint> = before.wish.endpoints.iter().filter(|its| self.book().own_network(&before, its).is_none()).collect();
        // The host's own networks wait for no manager.
        let lending = if foreign.is_empty() { None } else { Some(self.lending.lock().await) };
        for endpoint in foreign {
            self.provide(&before, endpoint).await?;
        }
        let borrowed = self.borrowed();
        let now = self.book().give_addresses(entry, &of_cluster, &borrowed)?;
        drop(lending);
        self.tell_data_path().await?;
        Ok(now)
    }

    pub(super) async fn tell_data_path(&self) -> Result<(), PlainError> {
        let _one = self.networking.lock().await;
        let items = {
            let book = self.book();
            let running: Vec<_> = book.all().filter(|container| !container.state.addresses.is_empty()).collect();
            view::items(book.used.iter().filter_map(|key| book.networks.get(key)), &running)
        };
        Ok(self.config.network.apply_local(items).await?)
    }

    /// The same after something that has happened anyway. The data path tries again by itself.
    pub(super) async fn retell_data_path(&self) {
        if let Err(error) = self.tell_data_path().await {
            tracing::warn!(%error, "the networks of plain containers are not as they should be yet");
        }
    }

    /// Tells of each network in which a container has an address.
    pub(super) fn tell_endpoints(&self, container: &Container, action: &str) {
        container.state.addresses.iter().for_each(|has| self.tell_endpoint(has.network, action, container));
    }

    fn tell_endpoint(&self, network: NetworkId, action: &str, container: &Container) {
        let own = self.book().networks.get(&network).map(|own| (own.id(), BRIDGE));
        let (id, kind) = own.unwrap_or_else(|| (network.to_string(), "overlay"));
        let name = container.wish.endpoints.iter().find(|its| its.network == network).map(|its| its.name.clone());
        let name = name.or_else(|| Some(self.cluster_network(network)?.name)).unwrap_or_default();
        self.journal.tell("network", action, &id, attributes(&[("name", &name), ("type", kind), ("container", &container.id)]));
    }

    fn tell_network(&self, network: &Network, action: &str) {
        self.journal.tell("network", action, &network.id(), attributes(&[("name", &network.name), ("type", BRIDGE)]));
    }
}

fn attributes(facts: &[(&str, &str)]) -> BTreeMap<String, String> {
    facts.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
}

impl Book {
    /// The network of this host that an endpoint means. A container that is in one of the cluster stays there when one is made here with that name.
    fn own_network(&self, container: &Container, endpoint: &Endpoint) -> Option<&Network> {
        if container.address(endpoint.network).is_some() {
            return self.networks.get(&endpoint.network);
        }
        self.networks.values().find(|network| network.name == endpoint.name)
    }

    /// Addresses that it has stay. A network with a way out comes first.
    fn give_addresses(&mut self, entry: &Entry, of_cluster: &[Subnet], borrowed: &[NetworkView]) -> Result<Arc<Container>, PlainError> {
        let (now, mut given, mut endpoints) = (entry.now(), Vec::new(), Vec::<Endpoint>::new());
        for endpoint in &now.wish.endpoints {
            let (network, name, is_internal, address) = match self.own_network(&now, endpoint) {
                Some(own) => (own.key, &own.name, own.is_internal, self.own_address(own, &now, endpoint, of_cluster)?),
                None => {
                    let missing = || PlainError::Missing(format!("network {} not found", endpoint.name));
                    let (network, address) = self.borrowed_address(borrowed, &now, endpoint).ok_or_else(missing)?;
                    (network.id, &network.name, network.internal, address)
                }
            };
            // One of the cluster may have been named twice, by its name and by its id.
            if endpoints.iter().all(|other| other.network != network) {
                endpoints.push(Endpoint { network, name: name.clone(), ..endpoint.clone() });
                given.push((is_internal, TaskAddress { network, address }));
            }
        }
        given.sort_by_key(|(is_internal, _)| *is_internal);
        let addresses: Vec<TaskAddress> = given.into_iter().map(|(_, has)| has).collect();
        self.used.extend(addresses.iter().map(|has| has.network));
        self.last.extend(addresses.iter().map(|has| (has.network, has.address)));
        Ok(entry.change(|now| (now.wish.endpoints, now.state.addresses) = (endpoints, addresses)))
    }

    fn own_address(&self, network: &Network, now: &Container, endpoint: &Endpoint, of_cluster: &[Subnet]) -> Result<Ipv4Addr, PlainError> {
        if network.subnet.is_some_and(|subnet| of_cluster.iter().any(|other| other.overlaps(subnet))) {
            return Err(PlainError::Conflict(format!(
                "network {} has addresses that are the cluster's now: make another one",
                network.name
            )));
        }
        let taken: BTreeSet<Ipv4Addr> = self.all().flat_map(|other| other.state.addresses.clone()).map(|has| has.address).collect();
        now.address(network.key).map_or_else(|| choose(network, endpoint, &taken, self.last.get(&network.key).copied()), Ok)
    }
}

fn choose(network: &Network, endpoint: &Endpoint, taken: &BTreeSet<Ipv4Addr>, last: Option<Ipv4Addr>) -> Result<Ipv4Addr, PlainError> {
    match endpoint.fixed {
        Some(address) if !network.allows(address) => {
            Err(PlainError::Invalid(format!("network {} cannot give the address {address}", network.name)))
        }
        Some(address) if taken.contains(&address) => Err(PlainError::Forbidden(format!("Address already in use: {address}"))),
        Some(address) => Ok(address),
        None => network
            .next_address(taken, last)
            .ok_or_else(|| PlainError::Failed(format!("no available IPv4 addresses on network {}", network.name))),
    }
}
