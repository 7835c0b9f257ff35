//! Configures a container's veth pair and, inside its namespace, the addresses, the routes and the
//! neighbor entry of its gateway.

use std::net::{Ipv4Addr, Ipv6Addr};
use std::os::fd::RawFd;

use cluster_types::{Subnet, TaskAddress};
use futures::TryStreamExt as _;
use netlink_packet_route::AddressFamily;
use netlink_packet_route::RouteNetlinkMessage::{NewAddress, NewLink, NewNeighbour, NewRoute, SetLink};
use netlink_packet_route::address::{AddressAttribute, AddressFlags};
use netlink_packet_route::link::{InfoData, InfoVeth, LinkAttribute};
use netlink_packet_route::route::RouteScope;
use rtnetlink::{AddressMessageBuilder, Handle, LinkUnspec, LinkVeth, RouteMessageBuilder};

use crate::dns::DOCKER_RESOLVER;
use crate::fabric::kernel::{ROUTE_PROTOCOL, entry};
use crate::naming::{GATEWAY, LOCAL_TABLE, LOOPBACK_INDEX};
use crate::route_socket::RouteSocket;
use crate::{NetworkError, sysctl};

/// The MAC address of every host-side interface, so that the neighbor entry is the same in all
/// containers.
const HOST_MAC: [u8; 6] = [0xee; 6];
/// The name of the interface inside the container.
const CONTAINER_INTERFACE: &str = "eth0";
/// The attributes that request a single queue. Without them, the kernel creates one queue per CPU
/// and then removes all but one.
const ONE_QUEUE: [LinkAttribute; 2] = [LinkAttribute::NumTxQueues(1), LinkAttribute::NumRxQueues(1)];

/// The container's end of its veth pair.
pub(crate) struct ContainerInterface {
    socket: RouteSocket,
    index: u32,
    /// The MTU of both ends.
    pub(crate) mtu: u32,
}

/// Creates a veth pair and the route to the gateway in the calling thread's namespace. The peer is
/// named `link` and placed in the namespace `host`.
pub(crate) fn create_pair(link: &str, mtu: u32, host: RawFd) -> Result<ContainerInterface, NetworkError> {
    let socket = RouteSocket::open()?;
    let mut peer = LinkUnspec::new_with_name(link).address(HOST_MAC.to_vec()).mtu(mtu).setns_by_fd(host).build();
    peer.attributes.extend(ONE_QUEUE);
    let mut pair = LinkVeth::new(CONTAINER_INTERFACE, link).mtu(mtu).up().set_info_data(InfoData::Veth(InfoVeth::Peer(peer))).build();
    pair.attributes.extend(ONE_QUEUE);
    socket.execute("creating a veth pair", NewLink(pair))?;
    sysctl::configure_container_interface(CONTAINER_INTERFACE);
    socket.execute("bringing up a container's loopback interface", SetLink(LinkUnspec::new_with_index(LOOPBACK_INDEX).up().build()))?;
    // The index must be looked up, because some kernels add their own interfaces to each new
    // namespace.
    let index = socket.index(CONTAINER_INTERFACE)?;
    let neighbour = entry::neighbour(index, AddressFamily::Inet, GATEWAY.into(), HOST_MAC);
    socket.execute("adding the neighbor entry of a container's gateway", NewNeighbour(neighbour))?;
    socket.execute("adding the route to a container's gateway", NewRoute(on_link(index, GATEWAY).build()))?;
    Ok(ContainerInterface { socket, index, mtu })
}

/// Builds an on-link route to one address.
pub(crate) fn on_link(index: u32, address: Ipv4Addr) -> RouteMessageBuilder<Ipv4Addr> {
    RouteMessageBuilder::<Ipv4Addr>::new().destination_prefix(address, 32).output_interface(index).scope(RouteScope::Link)
}

/// Assigns the addresses inside the container. All traffic goes through the gateway. The source is
/// the first address, except for traffic to another attached network, which uses the container's
/// address in that network.
pub(crate) fn assign_addresses(
    end: &ContainerInterface,
    mtu: u32,
    addresses: &[TaskAddress],
    subnets: &[Option<Subnet>],
    shows_prefix: bool,
) -> Result<(), NetworkError> {
    let (inside, index) = (&end.socket, end.index);
    if mtu != end.mtu {
        inside.execute("setting the MTU of a container's interface", SetLink(LinkUnspec::new_with_index(index).mtu(mtu).build()))?;
    }
    for (has, subnet) in addresses.iter().zip(subnets) {
        let prefix = subnet.filter(|_| shows_prefix).map_or(32, |subnet| subnet.prefix());
        let mut address = AddressMessageBuilder::<Ipv4Addr>::new().index(index).address(has.address, prefix).build();
        // The prefix is only for programs to read. Neighbors are still reached through the gateway.
        address.attributes.push(AddressAttribute::Flags(AddressFlags::Noprefixroute));
        inside.execute("assigning an address to a container", NewAddress(address))?;
    }
    let Some(first) = addresses.first() else { return Ok(()) };
    let from = |has: &TaskAddress| RouteMessageBuilder::<Ipv4Addr>::new().gateway(GATEWAY).output_interface(index).pref_source(has.address);
    inside.execute("adding a container's default route", NewRoute(from(first).build()))?;
    // Routes in the local table override the kernel's own entries for loopback and broadcast addresses.
    let redirect = |has, address| NewRoute(from(has).destination_prefix(address, 32).table_id(LOCAL_TABLE).build());
    inside.execute("adding a container's route to Docker's DNS address", redirect(first, DOCKER_RESOLVER))?;
    for (has, subnet) in addresses.iter().zip(subnets).skip(usize::from(!shows_prefix)).filter_map(|(has, subnet)| Some((has, (*subnet)?)))
    {
        let route = from(has).destination_prefix(subnet.base(), subnet.prefix()).build();
        inside.execute("adding a container's route to a network", NewRoute(route))?;
        // The first and last addresses of a subnet may belong to containers, like any other.
        for edge in [subnet.base(), *subnet.range().end()].into_iter().filter(|edge| shows_prefix && *edge != has.address) {
            inside.execute("replacing a container's broadcast route", redirect(has, edge))?;
        }
    }
    Ok(())
}

/// Gives the container in the calling thread's namespace an IPv6 address and a default route, or
/// disables IPv6 on its interface.
pub(crate) fn set_ipv6(address: Option<Ipv6Addr>) -> Result<(), NetworkError> {
    sysctl::set_container_ipv6(CONTAINER_INTERFACE, address.is_some());
    let Some(address) = address else { return Ok(()) };
    let (step, socket) = ("configuring IPv6 in a container", RouteSocket::open()?);
    let index = socket.index(CONTAINER_INTERFACE)?;
    add_ipv6_address(&socket, index, address)?;
    socket.execute(step, NewNeighbour(entry::neighbour(index, AddressFamily::Inet6, crate::ipv6::GATEWAY.into(), HOST_MAC)))?;
    socket.execute(step, NewRoute(RouteMessageBuilder::<Ipv6Addr>::new().gateway(crate::ipv6::GATEWAY).output_interface(index).build()))
}

/// Adds an IPv6 address that can be used at once.
pub(crate) fn add_ipv6_address(socket: &RouteSocket, index: u32, address: Ipv6Addr) -> Result<(), NetworkError> {
    let mut message = AddressMessageBuilder::<Ipv6Addr>::new().index(index).address(address, 128).build();
    message.attributes.push(AddressAttribute::Flags(AddressFlags::Nodad));
    socket.execute("adding an IPv6 address", NewAddress(message))
}

/// Adds the host's routes to a container's addresses.
pub(crate) fn add_host_routes(host: &RouteSocket, link: &str, addresses: &[TaskAddress]) -> Result<(), NetworkError> {
    let index = host.index(link)?;
    let route = |has: &TaskAddress| NewRoute(on_link(index, has.address).protocol(ROUTE_PROTOCOL).build());
    addresses.iter().try_for_each(|has| host.execute("adding the route to a container", route(has)))
}

/// Brings up the host's end of a veth pair.
pub(crate) fn set_up(host: &RouteSocket, link: &str, mtu: u32) -> Result<(), NetworkError> {
    sysctl::configure_interface(link, false);
    host.execute("bringing up a container's interface", SetLink(LinkUnspec::new_with_name(link).mtu(mtu).up().build()))
}

/// Brings down the host's end of a veth pair, which removes its routes. The interface disappears
/// shortly afterwards with its namespace. Deleting it directly would block the calling thread for
/// about 20 ms.
pub(crate) fn set_down(host: &RouteSocket, link: &str) {
    if let Err(error) = host.execute("bringing down a container's interface", SetLink(LinkUnspec::new_with_name(link).down().build())) {
        tracing::debug!(%error, link, "failed to bring down an interface; assuming it is already gone");
    }
}

/// Deletes an interface on the host and waits until it is gone.
pub(crate) async fn delete(handle: &Handle, link: &str) {
    if let Ok(Some(found)) = handle.link().get().match_name(link).execute().try_next().await
        && let Err(error) = handle.link().del(found.header.index).execute().await
    {
        tracing::debug!(%error, link, "failed to delete an interface; assuming it is already gone");
    }
}
