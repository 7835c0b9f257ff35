//! Plain containers in the cluster's networks: the host borrows blocks for them, and gives back those that none uses (decision 32).
//!
//! The network view alone says what is lent, so nothing is forgotten in a crash, and nothing outlives a membership.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use cluster_types::{NetworkView, Subnet, TaskAddress, ViewItem, ViewItems};
use tokio::time::timeout;

use super::entry::Entry;
use super::{Book, Plain};
use crate::{Container, Endpoint, Lender, Phase, PlainError, view};

/// For a daemon to begin, and for a view to come.
const PATIENCE: Duration = Duration::from_secs(20);
/// Between two looks at the loans while nothing changes.
const AGAIN: Duration = Duration::from_secs(2);

impl Plain {
    /// The cluster's networks of which this host has borrowed blocks.
    #[must_use]
    pub fn borrowed(&self) -> Vec<NetworkView> {
        borrowed(&self.config.network.view()).cloned().collect()
    }

    /// Borrows from this lender and gives back to it, for as long as this is awaited.
    pub async fn keep_loans(self: Arc<Self>, lender: Arc<dyn Lender>) {
        self.lender.send_replace(Some(Arc::clone(&lender)));
        tokio::join!(self.keep_blocks(&*lender), self.keep_names(&*lender));
    }

    async fn keep_blocks(&self, lender: &dyn Lender) {
        let mut views = self.config.network.views();
        loop {
            views.mark_unchanged();
            self.mend().await;
            if let Err(error) = self.give_back(lender).await {
                tracing::debug!(%error, "blocks that no container uses are not given back yet");
                tokio::time::sleep(AGAIN).await;
            } else if self.borrowed().is_empty() {
                drop(views.changed().await);
            } else {
                drop(timeout(AGAIN, views.changed()).await);
            }
        }
    }

    /// Tells the managers the names in this host's blocks whenever they have others. No start waits for that.
    async fn keep_names(&self, lender: &dyn Lender) {
        let (mut views, mut trouble) = (self.config.network.views(), None);
        loop {
            let (view, mut failed) = (Arc::clone(&views.borrow_and_update()), None);
            for (network, names) in borrowed(&view).filter_map(|network| Some((network.id, view::untold(&view, network)?))) {
                failed = lender.tell_names(network, &names).await.err().map(|error| error.to_string()).or(failed);
            }
            if let Some(error) = failed.as_ref().filter(|_| failed != trouble) {
                tracing::warn!(%error, "other hosts do not know the names of this one's plain containers yet");
            }
            trouble = failed;
            if trouble.is_some() { tokio::time::sleep(AGAIN).await } else { drop(views.changed().await) }
        }
    }

    /// Sees to it that a network of the cluster has an address for a container. Called with `lending` held.
    pub(super) async fn provide(&self, container: &Container, endpoint: &Endpoint) -> Result<(), PlainError> {
        if let Some(address) = endpoint.fixed {
            let (name, why) = (&endpoint.name, "in a network of the cluster only a service can ask for an address");
            return Err(PlainError::Invalid(format!("this host has no network {name} that could give {address}, and {why}")));
        }
        if self.book().borrowed_address(&self.borrowed(), container, endpoint).is_some() {
            return Ok(());
        }
        let late = |what: &str| PlainError::Failed(format!("Could not attach to network {}: {what}: try again", endpoint.name));
        let mut lenders = self.lender.subscribe();
        let lender = timeout(PATIENCE, lenders.wait_for(Option::is_some)).await.ok().and_then(|lender| lender.ok()?.clone());
        let lender = lender.ok_or_else(|| late("this daemon is locked, or has not found its cluster yet"))?;
        // They count against what a host may have.
        self.end_loans(&*lender).await?;
        let loan = rand::random::<u64>().max(1);
        Lender::borrow(&*lender, &endpoint.name, loan).await?;
        let mut views = self.config.network.views();
        let has_come = views.wait_for(|view| borrowed(view).any(|network| network.lent.iter().any(|(has, _)| *has == loan)));
        timeout(PATIENCE, has_come).await.map(drop).map_err(|_| late("the managers have lent addresses, but not told this host of them"))
    }

    /// Ends the loans that no container uses. While no manager answers they stay of use.
    async fn give_back(&self, lender: &dyn Lender) -> Result<(), PlainError> {
        self.forget_ended()?;
        if !self.idle().is_empty() {
            lender.give_back(&[]).await?;
            let _one = self.lending.lock().await;
            for loan in self.idle() {
                self.endings.save(&loan.to_string(), &loan, true).await?;
                self.book().ending.insert(loan);
            }
        }
        self.end_loans(lender).await
    }

    async fn end_loans(&self, lender: &dyn Lender) -> Result<(), PlainError> {
        let ending: Vec<u64> = self.book().ending.iter().copied().collect();
        if ending.is_empty() { Ok(()) } else { lender.give_back(&ending).await }
    }

    fn forget_ended(&self) -> Result<(), PlainError> {
        let lent: BTreeSet<u64> = self.borrowed().iter().flat_map(|network| &network.lent).map(|(loan, _)| *loan).collect();
        let mut book = self.book();
        book.ending.difference(&lent).try_for_each(|loan| self.endings.forget(&loan.to_string()))?;
        book.ending.retain(|loan| lent.contains(loan));
        Ok(())
    }

    /// The loans that are not ending and that nobody needs. A container that is restarting keeps those of its networks.
    fn idle(&self) -> Vec<u64> {
        let (networks, book) = (self.borrowed(), self.book());
        let needs = |container: &Container, network: &NetworkView, block: Subnet| {
            let is_due = container.state.phase == Phase::Restarting && container.wish.endpoints.iter().any(|its| its.network == network.id);
            is_due || container.address(network.id).is_some_and(|address| block.contains(address))
        };
        let all = networks.iter().flat_map(|network| book.usable(network).map(move |(loan, block)| (network, loan, block)));
        all.filter(|(network, _, block)| !book.all().any(|container| needs(&container, network, *block))).map(|(_, loan, _)| loan).collect()
    }

    /// No container keeps an address that is not lent any more, after a `leave` or a restored backup: it may be another's soon.
    async fn mend(&self) {
        let entries: Vec<_> = self.book().containers.values().cloned().collect();
        for entry in entries {
            if self.lost(&entry.now()).is_empty() {
                continue;
            }
            if let Err(error) = self.replace_lost(&entry).await {
                tracing::warn!(%error, container = entry.now().wish.name, "it has an address that is not this host's any more");
            }
        }
    }

    /// It gets other addresses, or leaves these networks.
    async fn replace_lost(&self, entry: &Entry) -> Result<(), PlainError> {
        let _turn = entry.turn().await?;
        let now = entry.now();
        let (lost, mut endpoints) = (self.lost(&now), now.wish.endpoints.clone());
        if lost.is_empty() {
            return Ok(());
        }
        let Err(error) = self.rewire(entry, endpoints.clone()).await else { return Ok(()) };
        tracing::warn!(%error, container = now.wish.name, "it is disconnected from a network of the cluster");
        endpoints.retain(|endpoint| lost.iter().all(|has| has.network != endpoint.network));
        self.rewire(entry, endpoints).await
    }

    fn lost(&self, container: &Container) -> Vec<TaskAddress> {
        let foreign: Vec<_> = container.state.addresses.iter().filter(|has| !self.book().networks.contains_key(&has.network)).collect();
        let is_lent = |has: &TaskAddress| {
            self.cluster_network(has.network).is_some_and(|network| network.lent.iter().any(|(_, block)| block.contains(has.address)))
        };
        foreign.into_iter().filter(|has| !is_lent(has)).copied().collect()
    }
}

impl Book {
    /// The borrowed network that an endpoint means, and the address there that a container has, or else a free one.
    pub(super) fn borrowed_address<'a>(
        &self,
        networks: &'a [NetworkView],
        container: &Container,
        endpoint: &Endpoint,
    ) -> Option<(&'a NetworkView, Ipv4Addr)> {
        let network = meant(networks, &endpoint.name)?;
        let all: Vec<Ipv4Addr> =
            self.usable(network).flat_map(|(_, block)| (0..block.size()).filter_map(move |index| block.address(index))).collect();
        let taken: BTreeSet<Ipv4Addr> = self.all().filter_map(|other| other.address(network.id)).collect();
        // One that has just come free has to be forgotten by the kernel first.
        let first = all.iter().position(|address| self.last.get(&network.id) == Some(address)).map_or(0, |last| last + 1);
        let free = || all[first..].iter().chain(&all[..first]).copied().find(|address| !taken.contains(address));
        Some((network, container.address(network.id).filter(|address| all.contains(address)).or_else(free)?))
    }

    fn usable<'a>(&'a self, network: &'a NetworkView) -> impl Iterator<Item = (u64, Subnet)> + 'a {
        network.lent.iter().copied().filter(|(loan, _)| !self.ending.contains(loan))
    }
}

/// The one of these networks with a name, or with an id as lists show it.
#[must_use]
pub fn meant<'a>(networks: &'a [NetworkView], reference: &str) -> Option<&'a NetworkView> {
    let begun = || networks.iter().find(|network| network.id.is_written(reference));
    networks.iter().find(|network| network.name == reference).or_else(begun)
}

fn borrowed(view: &ViewItems) -> impl Iterator<Item = &NetworkView> {
    let networks = view.values().filter_map(|item| if let ViewItem::Network(network) = &**item { Some(network) } else { None });
    networks.filter(|network| !network.lent.is_empty())
}
