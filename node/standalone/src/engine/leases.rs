//! Attaches standalone containers to cluster networks. The host leases address blocks for these
//! containers and releases the blocks that are no longer used (docs/decisions/0032).
//!
//! The host keeps no list of its leases and reads them from the network view that the managers
//! send. A crash therefore cannot leak a lease, and no lease outlives the node's membership.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use cluster_async::compile_once;
use cluster_types::{NetworkView, Subnet, TaskAddress, ViewItem, ViewItems};
use tokio::time::timeout;

use super::entry::Entry;
use super::{Index, StandaloneEngine};
use crate::{BlockLeaseClient, Container, Endpoint, Phase, StandaloneError, view};

/// How long to wait for the daemon to find its cluster, and for a new lease to appear in the view.
const LEASE_TIMEOUT: Duration = Duration::from_secs(20);
/// The interval for checking leases and retrying failed requests.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

impl StandaloneEngine {
    /// Returns the cluster networks in which this host has leased blocks.
    #[must_use]
    pub fn leased_networks(&self) -> Vec<NetworkView> {
        borrowed(&self.config.network.view()).cloned().collect()
    }

    /// Maintains leases and DNS names through `lease_client` until the future is dropped.
    #[compile_once]
    pub async fn maintain_leases(self: Arc<Self>, lease_client: Arc<dyn BlockLeaseClient>) {
        self.lease_client.send_replace(Some(Arc::clone(&lease_client)));
        tokio::join!(self.maintain_blocks(&*lease_client), self.sync_names(&*lease_client));
    }

    async fn maintain_blocks(&self, lease_client: &dyn BlockLeaseClient) {
        let mut views = self.config.network.views();
        loop {
            views.mark_unchanged();
            self.reconcile_addresses().await;
            if let Err(error) = self.release_unused(lease_client).await {
                tracing::debug!(%error, "failed to release unused address blocks; will retry");
                tokio::time::sleep(POLL_INTERVAL).await;
            } else if self.leased_networks().is_empty() {
                drop(views.changed().await);
            } else {
                drop(timeout(POLL_INTERVAL, views.changed()).await);
            }
        }
    }

    /// Publishes the DNS names in this host's blocks whenever the managers' copy differs. Container
    /// starts do not wait for this.
    async fn sync_names(&self, lease_client: &dyn BlockLeaseClient) {
        let (mut views, mut last_error) = (self.config.network.views(), None);
        loop {
            let (view, mut failed) = (Arc::clone(&views.borrow_and_update()), None);
            for (network, names) in borrowed(&view).filter_map(|network| Some((network.id, view::unpublished_names(&view, network)?))) {
                failed = lease_client.publish_names(network, &names).await.err().map(|error| error.to_string()).or(failed);
            }
            if let Some(error) = failed.as_ref().filter(|_| failed != last_error) {
                tracing::warn!(%error, "failed to publish the DNS names of standalone containers to other hosts; will retry");
            }
            last_error = failed;
            if last_error.is_some() { tokio::time::sleep(POLL_INTERVAL).await } else { drop(views.changed().await) }
        }
    }

    /// Ensures that a cluster network has an address for a container, leasing a block if necessary.
    /// The caller must hold `lending`.
    pub(super) async fn ensure_leased_address(&self, container: &Container, endpoint: &Endpoint) -> Result<(), StandaloneError> {
        if let Some(address) = endpoint.fixed {
            let (name, why) = (&endpoint.name, "only services can request a static address in a cluster network");
            return Err(StandaloneError::Invalid(format!("cannot assign {address}: this host has no local network {name}, and {why}")));
        }
        if self.index().leased_address(&self.leased_networks(), container, endpoint).is_some() {
            return Ok(());
        }
        let late = |what: &str| StandaloneError::Failed(format!("Could not attach to network {}: {what}: try again", endpoint.name));
        let mut lease_clients = self.lease_client.subscribe();
        let lease_client =
            timeout(LEASE_TIMEOUT, lease_clients.wait_for(Option::is_some)).await.ok().and_then(|lease_client| lease_client.ok()?.clone());
        let lease_client = lease_client.ok_or_else(|| late("the daemon is locked or has not connected to its cluster yet"))?;
        // Finish pending releases first, because they count against the host's lease limit.
        self.send_releases(&*lease_client).await?;
        let lease_id = rand::random::<u64>().max(1);
        BlockLeaseClient::acquire(&*lease_client, &endpoint.name, lease_id).await?;
        let mut views = self.config.network.views();
        let has_come = views.wait_for(|view| borrowed(view).any(|network| network.leased.iter().any(|(has, _)| *has == lease_id)));
        timeout(LEASE_TIMEOUT, has_come)
            .await
            .map(drop)
            .map_err(|_| late("this host has not yet received the IP range that the managers assigned to it"))
    }

    /// Releases the leases that no container uses. While no manager is reachable, no new release is
    /// started, so the blocks remain usable.
    async fn release_unused(&self, lease_client: &dyn BlockLeaseClient) -> Result<(), StandaloneError> {
        self.prune_released()?;
        if !self.unused_leases().is_empty() {
            lease_client.release(&[]).await?;
            let _one = self.lending.lock().await;
            for lease_id in self.unused_leases() {
                self.endings.save(&lease_id.to_string(), &lease_id, true).await?;
                self.index().ending.insert(lease_id);
            }
        }
        self.send_releases(lease_client).await
    }

    async fn send_releases(&self, lease_client: &dyn BlockLeaseClient) -> Result<(), StandaloneError> {
        let ending: Vec<u64> = self.index().ending.iter().copied().collect();
        if ending.is_empty() { Ok(()) } else { lease_client.release(&ending).await }
    }

    fn prune_released(&self) -> Result<(), StandaloneError> {
        let leased: BTreeSet<u64> =
            self.leased_networks().iter().flat_map(|network| &network.leased).map(|(lease_id, _)| *lease_id).collect();
        let mut index = self.index();
        index.ending.difference(&leased).try_for_each(|lease_id| self.endings.remove(&lease_id.to_string()))?;
        index.ending.retain(|lease_id| leased.contains(lease_id));
        Ok(())
    }

    /// Returns the leases that are unused and not already being released. A lease counts as used if
    /// a container that is waiting to restart is attached to its network.
    fn unused_leases(&self) -> Vec<u64> {
        let (networks, index) = (self.leased_networks(), self.index());
        let needs = |container: &Container, network: &NetworkView, block: Subnet| {
            let is_due =
                container.state.phase == Phase::Restarting && container.desired.endpoints.iter().any(|its| its.network == network.id);
            is_due || container.address(network.id).is_some_and(|address| block.contains(address))
        };
        let all = networks.iter().flat_map(|network| index.usable_blocks(network).map(move |(lease_id, block)| (network, lease_id, block)));
        all.filter(|(network, _, block)| !index.all().any(|container| needs(&container, network, *block)))
            .map(|(_, lease_id, _)| lease_id)
            .collect()
    }

    /// Replaces container addresses whose block is no longer leased to this host, for example after
    /// `leave` or a backup restore, because the managers may reassign those addresses.
    async fn reconcile_addresses(&self) {
        let entries: Vec<_> = self.index().containers.values().cloned().collect();
        for entry in entries {
            if self.unleased_addresses(&entry.current()).is_empty() {
                continue;
            }
            if let Err(error) = self.replace_lost(&entry).await {
                tracing::warn!(%error, container = entry.current().desired.name, "a container has an address that is no longer leased to this host");
            }
        }
    }

    /// Gives a container new addresses, or disconnects it from the affected networks.
    async fn replace_lost(&self, entry: &Entry) -> Result<(), StandaloneError> {
        let _turn = entry.lock_operations().await?;
        let now = entry.current();
        let (lost, mut endpoints) = (self.unleased_addresses(&now), now.desired.endpoints.clone());
        if lost.is_empty() {
            return Ok(());
        }
        let Err(error) = self.set_endpoints(entry, endpoints.clone()).await else { return Ok(()) };
        tracing::warn!(%error, container = now.desired.name, "disconnecting a container from a cluster network");
        endpoints.retain(|endpoint| lost.iter().all(|has| has.network != endpoint.network));
        self.set_endpoints(entry, endpoints).await
    }

    fn unleased_addresses(&self, container: &Container) -> Vec<TaskAddress> {
        let foreign: Vec<_> = container.state.addresses.iter().filter(|has| !self.index().networks.contains_key(&has.network)).collect();
        let is_leased = |has: &TaskAddress| {
            self.cluster_network(has.network).is_some_and(|network| network.leased.iter().any(|(_, block)| block.contains(has.address)))
        };
        foreign.into_iter().filter(|has| !is_leased(has)).copied().collect()
    }
}

impl Index {
    /// Returns the cluster network of an endpoint and an address for the container in this host's
    /// leased blocks. The container keeps its current address if that is still usable; otherwise it
    /// gets a free one.
    pub(super) fn leased_address<'a>(
        &self,
        networks: &'a [NetworkView],
        container: &Container,
        endpoint: &Endpoint,
    ) -> Option<(&'a NetworkView, Ipv4Addr)> {
        let network = find_network(networks, &endpoint.name)?;
        let all: Vec<Ipv4Addr> =
            self.usable_blocks(network).flat_map(|(_, block)| (0..block.size()).filter_map(move |index| block.address(index))).collect();
        let taken: BTreeSet<Ipv4Addr> = self.all().filter_map(|other| other.address(network.id)).collect();
        // Allocate round-robin, because the kernel may still have state for an address that was
        // just freed.
        let first = all.iter().position(|address| self.last.get(&network.id) == Some(address)).map_or(0, |last| last + 1);
        let free = || all[first..].iter().chain(&all[..first]).copied().find(|address| !taken.contains(address));
        Some((network, container.address(network.id).filter(|address| all.contains(address)).or_else(free)?))
    }

    fn usable_blocks<'a>(&'a self, network: &'a NetworkView) -> impl Iterator<Item = (u64, Subnet)> + 'a {
        network.leased.iter().copied().filter(|(lease_id, _)| !self.ending.contains(lease_id))
    }
}

/// Finds a network by name, or by its ID as shown in listings.
#[must_use]
pub fn find_network<'a>(networks: &'a [NetworkView], reference: &str) -> Option<&'a NetworkView> {
    let begun = || networks.iter().find(|network| network.id.matches_text(reference));
    networks.iter().find(|network| network.name == reference).or_else(begun)
}

fn borrowed(view: &ViewItems) -> impl Iterator<Item = &NetworkView> {
    let networks = view.values().filter_map(|item| if let ViewItem::Network(network) = &**item { Some(network) } else { None });
    networks.filter(|network| !network.leased.is_empty())
}
