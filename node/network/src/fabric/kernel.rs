//! Reads the managed kernel state and applies operations to it over rtnetlink.
//!
//! Managed objects are identified by their route protocol, interface name, table ID or rule
//! priority. Nothing else is ever modified.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

use futures::stream::FuturesUnordered;
use futures::{StreamExt as _, TryStreamExt as _};
use netlink_packet_route::AddressFamily;
use netlink_packet_route::address::{AddressAttribute, AddressMessage, AddressScope};
use netlink_packet_route::route::{RouteAddress, RouteAttribute, RouteProtocol};
use rtnetlink::{Handle, LinkUnspec, LinkVxlan, RouteMessageBuilder};

use super::{Fabric, FabricEntry, Operation, Underlay, VxlanDevice};
use crate::naming::{KernelNames, Mac, RESOLVER, VNI, is_container_bridge, is_managed_interface};
use crate::{NetworkError, sysctl};

pub(crate) mod entry;
mod read;
mod translate;

/// The protocol number that marks routes as managed by this crate.
pub(crate) const ROUTE_PROTOCOL: RouteProtocol = RouteProtocol::Other(67);
/// The maximum number of netlink requests in flight.
const MAX_CONCURRENT_REQUESTS: usize = 64;

/// A snapshot of the kernel's network state.
#[derive(Debug, Default)]
pub(crate) struct KernelState {
    /// The state that this crate manages.
    pub(crate) fabric: Fabric,
    /// All interfaces of the host, by name.
    pub(crate) links: BTreeMap<String, InterfaceInfo>,
    /// All addresses of the host.
    addresses: Vec<HostAddress>,
}

/// An address of an interface.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct HostAddress {
    pub(crate) address: IpAddr,
    pub(crate) prefix: u8,
    pub(crate) index: u32,
    /// Whether the address has global scope and is neither temporary nor deprecated.
    pub(crate) is_lasting: bool,
}

/// A network interface.
#[derive(Debug, Clone, Copy)]
pub(crate) struct InterfaceInfo {
    /// The interface index.
    pub(crate) index: u32,
    /// The MTU.
    pub(crate) mtu: u32,
    /// Whether the interface is up.
    pub(crate) up: bool,
}

impl KernelState {
    /// Returns the underlay of the interface that has `address`.
    pub(crate) fn underlay(&self, address: IpAddr) -> Option<Underlay> {
        let HostAddress { index, .. } = self.addresses.iter().find(|has| has.address == address)?;
        let (interface, link) = self.links.iter().find(|(_, link)| link.index == *index)?;
        Some(Underlay { address, local: address, interface: interface.clone(), mtu: link.mtu })
    }

    /// Returns whether any interface of the host has the address.
    pub(crate) fn has_address(&self, address: Ipv4Addr) -> bool {
        self.addresses.iter().any(|has| has.address == address)
    }

    /// Returns the IPv4 addresses of an interface.
    pub(crate) fn addresses_of(&self, index: u32) -> impl Iterator<Item = Ipv4Addr> {
        self.addresses.iter().filter_map(move |has| match has.address {
            IpAddr::V4(address) if has.index == index => Some(address),
            _ => None,
        })
    }

    /// Returns the addresses at which other hosts may be able to reach this one.
    pub(crate) fn external_addresses(&self) -> Vec<HostAddress> {
        let is_external = |name: &str| name != "lo" && !is_managed_interface(name) && !is_container_bridge(name);
        let uplinks: BTreeSet<u32> = self.links.iter().filter(|(name, _)| is_external(name)).map(|(_, link)| link.index).collect();
        self.addresses.iter().filter(|has| has.is_lasting && uplinks.contains(&has.index)).copied().collect()
    }
}

/// The route that the kernel chooses for a destination.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct ChosenRoute {
    pub(crate) source: Option<Ipv4Addr>,
    pub(crate) gateway: Option<Ipv4Addr>,
}

/// Looks up a route without sending a packet. Returns `None` if the destination is unreachable.
pub(crate) async fn route_to(handle: &Handle, destination: Ipv4Addr) -> Option<ChosenRoute> {
    let request = RouteMessageBuilder::<Ipv4Addr>::new().destination_prefix(destination, 32).build();
    let found = std::pin::pin!(handle.route().get(request).execute()).try_next().await.ok()??;
    let mut route = ChosenRoute::default();
    for attribute in found.attributes {
        match attribute {
            RouteAttribute::PrefSource(RouteAddress::Inet(address)) => route.source = Some(address),
            RouteAttribute::Gateway(RouteAddress::Inet(address)) => route.gateway = Some(address),
            _ => {}
        }
    }
    Some(route)
}

/// Returns the underlay of a host whose advertised `address` is not on any of its interfaces, as is
/// the case behind NAT. It uses the source address of the route to `address`, or failing that, of
/// the route to `peer`.
pub(crate) async fn underlay_behind_nat(
    handle: &Handle,
    seen: &KernelState,
    address: Ipv4Addr,
    peer: Option<Ipv4Addr>,
) -> Option<Underlay> {
    for destination in [Some(address), peer].into_iter().flatten() {
        if let Some(local) = route_to(handle, destination).await.and_then(|route| seen.underlay(route.source?.into())) {
            return Some(Underlay { address: address.into(), ..local });
        }
    }
    None
}

/// Reads only the interfaces and addresses.
pub(crate) async fn read_interfaces(handle: &Handle, places: &KernelNames) -> Result<KernelState, NetworkError> {
    let step = "listing network interfaces";
    let mut seen = KernelState::default();
    let mut links = handle.link().get().execute();
    while let Some(link) = links.try_next().await.map_err(NetworkError::kernel(step))? {
        let Some(name) = read::name(&link) else { continue };
        if *name == places.device {
            seen.fabric.device = Some(read::device(&link));
        }
        seen.links.insert(name.clone(), read::link(&link));
    }
    let mut addresses = handle.address().get().execute();
    while let Some(address) = addresses.try_next().await.map_err(NetworkError::kernel(step))? {
        seen.addresses.extend(read::address(&address));
    }
    let index = seen.links.get(&places.device).map(|link| link.index);
    let own = index.and_then(|index| seen.addresses_of(index).next());
    if let Some(device) = &mut seen.fabric.device {
        device.address = own;
    }
    Ok(seen)
}

/// Reads all managed kernel state.
pub(crate) async fn read_state(handle: &Handle, places: &KernelNames) -> Result<KernelState, NetworkError> {
    let mut seen = read_interfaces(handle, places).await?;
    let device = seen.links.get(&places.device).map(|link| link.index);
    let names: BTreeMap<u32, &str> = seen.links.iter().map(|(name, link)| (link.index, name.as_str())).collect();
    let mut entries = BTreeSet::new();
    read::routes(handle, places, device, &names, &mut entries).await?;
    read::policies(handle, places, &mut entries).await?;
    if let Some(device) = device {
        read::neighbours(handle, device, &mut entries).await?;
    }
    seen.fabric.entries = entries;
    Ok(seen)
}

/// Creates, updates or removes the VXLAN device to match `wanted`. Returns whether the device was
/// replaced or removed, which drops its entries.
pub(crate) async fn reconcile_device(
    handle: &Handle,
    places: &KernelNames,
    seen: &KernelState,
    wanted: Option<&VxlanDevice>,
) -> Result<bool, NetworkError> {
    let step = "configuring the VXLAN device";
    let index = seen.links.get(&places.device).map(|link| link.index);
    let has = seen.fabric.device.as_ref();
    if has == wanted {
        return Ok(false);
    }
    let fits = |wanted: &VxlanDevice| has.is_some_and(|has| (has.mac, has.port) == (wanted.mac, wanted.port));
    let keep = wanted.is_some_and(fits);
    if let Some(index) = index.filter(|_| !keep) {
        handle.link().del(index).execute().await.map_err(NetworkError::kernel(step))?;
    }
    let Some(wanted) = wanted else { return Ok(true) };
    if !keep {
        let new = LinkVxlan::new(&places.device, VNI).port(wanted.port).local(wanted.local).learning(false);
        let new = new.address(wanted.mac.to_vec()).mtu(wanted.mtu).build();
        handle.link().add(new).execute().await.map_err(NetworkError::kernel(step))?;
        sysctl::configure_interface(&places.device, false);
    } else if has.is_some_and(|has| has.local != wanted.local) {
        // The device is changed in place, because replacing it would interrupt the traffic.
        let changed = LinkVxlan::new(&places.device, VNI).local(wanted.local).build();
        handle.link().change(changed).execute().await.map_err(NetworkError::kernel(step))?;
    }
    let index = link_index(handle, &places.device).await?;
    let up = LinkUnspec::new_with_index(index).mtu(wanted.mtu).up().build();
    handle.link().set(up).execute().await.map_err(NetworkError::kernel(step))?;
    let has = has.filter(|_| keep).and_then(|device| device.address);
    if let Some(address) = wanted.address.filter(|address| has != Some(*address)) {
        if let Some(old) = has {
            remove_address(handle, index, old).await;
        }
        add_address(handle, index, address, AddressScope::Universe).await?;
    }
    Ok(!keep)
}

/// Adds an address to an interface if it is missing. With host scope, the kernel does not use it as
/// the source address of the host's outgoing packets.
pub(crate) async fn add_address(handle: &Handle, index: u32, address: Ipv4Addr, scope: AddressScope) -> Result<(), NetworkError> {
    let mut request = handle.address().add(index, IpAddr::V4(address), 32).replace();
    request.message_mut().header.scope = scope;
    request.execute().await.map_err(NetworkError::kernel("adding an address to an interface"))
}

/// Adds the DNS server's address to the host's loopback interface.
pub(crate) async fn add_resolver(handle: &Handle) -> Result<(), NetworkError> {
    add_address(handle, link_index(handle, "lo").await?, RESOLVER, AddressScope::Host).await
}

/// Removes an address from an interface. Does nothing if it is already gone.
pub(crate) async fn remove_address(handle: &Handle, index: u32, address: Ipv4Addr) {
    let mut message = AddressMessage::default();
    message.header.family = AddressFamily::Inet;
    message.header.prefix_len = 32;
    message.header.index = index;
    message.attributes.push(AddressAttribute::Local(IpAddr::V4(address)));
    if let Err(error) = handle.address().del(message).execute().await {
        tracing::debug!(%error, %address, "failed to remove an address; assuming it is already gone");
    }
}

/// Returns the index of an interface.
pub(crate) async fn link_index(handle: &Handle, name: &str) -> Result<u32, NetworkError> {
    let step = "looking up an interface";
    let found = handle.link().get().match_name(name).execute().try_next().await.map_err(NetworkError::kernel(step))?;
    found.map(|link| link.header.index).ok_or_else(|| NetworkError::kernel(step)(format!("{name} does not exist")))
}

/// Applies all operations, continuing after errors, and returns the first error. Additions run
/// before removals, and most of them run concurrently.
pub(crate) async fn apply_operations(handle: &Handle, places: &KernelNames, operations: &[Operation]) -> Result<(), NetworkError> {
    if operations.is_empty() {
        return Ok(());
    }
    let entry = entry::EntryWriter { handle, places, device: link_index(handle, &places.device).await.ok() };
    let mut failed = Ok(());
    // Additions are independent of each other, except for policy rules, which need their goto
    // target and are added last, in order.
    let is_policy = |operation: &&Operation| match operation {
        Operation::Put(FabricEntry::Ipv6(entry)) => matches!(**entry, FabricEntry::Policy(_)),
        other => matches!(other, Operation::Put(FabricEntry::Policy(_))),
    };
    let (policies, others): (Vec<_>, Vec<_>) = operations.iter().filter(|step| matches!(step, Operation::Put(_))).partition(is_policy);
    let mut under_way = FuturesUnordered::new();
    for step in others {
        if under_way.len() >= MAX_CONCURRENT_REQUESTS {
            failed = failed.and(under_way.next().await.unwrap_or(Ok(())));
        }
        under_way.push(entry.run(step));
    }
    while let Some(result) = under_way.next().await {
        failed = failed.and(result);
    }
    drop(under_way);
    let rest = policies.into_iter().chain(operations.iter().filter(|step| matches!(step, Operation::Remove(_))));
    for step in rest {
        failed = failed.and(entry.run(step).await);
    }
    failed
}

fn mac_of(bytes: &[u8]) -> Option<Mac> {
    bytes.try_into().ok()
}
