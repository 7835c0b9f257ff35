//! Turns IPv6 on or off for the host's containers. The rules are written before any interface gets
//! IPv6, and are removed after the last one has lost it.

use std::net::Ipv6Addr;

use cluster_types::ViewKey;

use super::*;
use crate::fabric::{FabricEntry, Operation, RouteTarget};
use crate::ipv6::{MIN_MTU, derive, forwarding, rules};
use crate::rules::RuleInputs;
use crate::rules::desired::own_view;
use crate::{namespace, sysctl};

/// What this daemon has configured for IPv6.
#[derive(Default)]
pub(super) struct Ipv6State {
    /// The document of the table, if it exists. It is empty if the table must be written again.
    document: Option<String>,
    /// The listing of the table just after it was written.
    listing: Option<String>,
    /// The interfaces that have IPv6.
    pub(super) links: BTreeSet<String>,
}

impl HostNetwork {
    /// Finds what the previous daemon has configured.
    pub(super) async fn adopt_ipv6(&self, state: &mut State) -> Result<(), NetworkError> {
        if nft::list_in("ip6", &self.shared.places.table).await?.is_some() {
            let links = state.attached.values().map(|record| self.veth_name(record.index)).chain([self.shared.places.device.clone()]);
            state.ipv6 =
                Ipv6State { document: Some(String::new()), listing: None, links: links.filter(|link| sysctl::has_ipv6(link)).collect() };
        }
        Ok(())
    }

    /// Returns the node's IPv6 overlay address, if the cluster uses IPv6 and this host can.
    fn own_ipv6(&self, state: &State) -> Option<Ipv6Addr> {
        let own = own_view(&state.told).filter(|own| own.ipv6 && !state.closed)?;
        let is_possible = state.underlay.is_some() && pool::mtu(state) >= MIN_MTU && sysctl::has_ipv6("lo");
        own.pool.node_address(own.number).filter(|_| is_possible).map(derive)
    }

    /// Gives IPv6 to the interfaces that should have it, and takes it from the others.
    pub(super) async fn sync_ipv6(&self, state: &mut State) -> Result<(), NetworkError> {
        let own = self.own_ipv6(state);
        if own.is_none() && state.ipv6.document.is_none() {
            return Ok(());
        }
        if state.ipv6.document.as_ref().is_none_or(String::is_empty) {
            self.write_ipv6_rules(state, &self.rule_inputs(state)).await?;
        }
        let device = &self.shared.places.device;
        state.known &= !sysctl::configure_interface(device, own.is_some());
        for task in state.attached.keys().copied().collect::<Vec<_>>() {
            self.sync_container_ipv6(state, task, own.is_some()).await?;
        }
        let Some(own) = own else {
            forwarding::restore(&self.shared.config.dir);
            self.apply_other_table(state, &rules::removal(&self.shared.places)).await?;
            state.ipv6 = Ipv6State::default();
            return Ok(());
        };
        if state.ipv6.links.insert(device.clone()) || !state.known {
            veth::add_ipv6_address(&self.shared.links, self.shared.links.index(device)?, own)?;
        }
        forwarding::enable(&self.shared.config.dir)
    }

    /// Configures IPv6 on the interface of a container that has just been attached.
    pub(super) async fn attach_ipv6(&self, state: &mut State, task: TaskId) -> Result<(), NetworkError> {
        let is_enabled = state.ipv6.links.contains(&self.shared.places.device);
        self.sync_container_ipv6(state, task, is_enabled).await
    }

    /// A container has IPv6 only if its first network belongs to the cluster and is not internal.
    async fn sync_container_ipv6(&self, state: &mut State, task: TaskId, is_enabled: bool) -> Result<(), NetworkError> {
        let Some(record) = state.attached.get(&task) else { return Ok(()) };
        let is_open = |has: &&TaskAddress| matches!(state.told.get(&ViewKey::Network(has.network)).map(|item| &**item), Some(ViewItem::Network(network)) if !network.internal);
        let address = record.attachment.addresses.first().filter(|has| is_enabled && is_open(has)).map(|has| derive(has.address));
        let link = self.veth_name(record.index);
        if state.ipv6.links.contains(&link) == address.is_some() {
            return Ok(());
        }
        namespace::run_in(record.attachment.netns.clone(), move || veth::set_ipv6(address)).await?;
        sysctl::configure_interface(&link, address.is_some());
        if address.is_none() {
            state.ipv6.links.remove(&link);
            return Ok(());
        }
        let routes: Vec<FabricEntry> = self.routes(record).into_iter().map(|route| FabricEntry::Ipv6(Box::new(route))).collect();
        let additions: Vec<Operation> = routes.iter().cloned().map(Operation::Put).collect();
        kernel::apply_operations(&self.shared.handle, &self.shared.places, &additions).await?;
        state.fabric.entries.extend(routes);
        state.ipv6.links.insert(link);
        Ok(())
    }

    /// Returns the IPv6 counterparts of the entries.
    pub(super) fn ipv6_entries(&self, state: &State, entries: &BTreeSet<FabricEntry>) -> Vec<FabricEntry> {
        if !state.ipv6.links.contains(&self.shared.places.device) {
            return Vec::new();
        }
        let has_counterpart = |entry: &&FabricEntry| match entry {
            FabricEntry::Route { target: RouteTarget::Container(link), .. } => state.ipv6.links.contains(link),
            other => !matches!(other, FabricEntry::Tunnel { .. }),
        };
        entries.iter().filter(has_counterpart).map(|entry| FabricEntry::Ipv6(Box::new(entry.clone()))).collect()
    }

    /// Writes the table if it has changed.
    pub(super) async fn write_ipv6_rules(&self, state: &mut State, inputs: &RuleInputs) -> Result<(), NetworkError> {
        let Some(own) = self.own_ipv6(state) else { return Ok(()) };
        // The ports of containers without IPv6 stay closed, so that clients fall back to IPv4 at once.
        let with_ipv6 = state.attached.values().filter(|record| state.ipv6.links.contains(&self.veth_name(record.index)));
        let inputs =
            RuleInputs { forwards: with_ipv6.flat_map(|record| reconcile::forwards(&record.attachment)).collect(), ..inputs.clone() };
        let document = rules::document(&self.shared.places, &inputs, own, forwarding::is_router(&self.shared.config.dir));
        if state.ipv6.document.as_ref() != Some(&document) {
            self.apply_other_table(state, &document).await?;
            state.ipv6.document = Some(document);
            state.ipv6.listing = nft::list_in("ip6", &self.shared.places.table).await?;
        }
        Ok(())
    }

    /// Writes the table again if another program has changed it. Returns whether it had.
    pub(super) async fn repair_ipv6_rules(&self, state: &mut State) -> Result<bool, NetworkError> {
        if state.ipv6.document.is_none() || nft::list_in("ip6", &self.shared.places.table).await? == state.ipv6.listing {
            return Ok(false);
        }
        state.ipv6.document = Some(String::new());
        self.write_ipv6_rules(state, &self.rule_inputs(state)).await.map(|()| true)
    }
}
