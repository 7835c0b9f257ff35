//! Tests that a container cannot escape its networks, even with full privileges inside its network
//! namespace.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddrV6, TcpListener, TcpStream, UdpSocket};
use std::time::Duration;

use cluster_types::TaskId;
use rustix::net::sockopt::set_ipv6_multicast_hops;
use rustix::net::{AddressFamily, SendFlags, SocketType, ipproto, sendto, socket};

use super::three_hosts::{Lab, address, service, underlay};
use crate::naming::{VNI, node_mac};
use crate::tests::lab::{TestNamespace, until};

/// The IPv6 link-local address that the kernel derives from the MAC address of every host-side veth
/// interface.
const HOST_LINK_LOCAL_ADDRESS: Ipv6Addr = Ipv6Addr::new(0xfe80, 0, 0, 0, 0xecee, 0xeeff, 0xfeee, 0xeeee);

/// Sends an IPv6 router advertisement to all nodes on the link.
fn advertise(link: u32) {
    let socket = socket(AddressFamily::INET6, SocketType::RAW, Some(ipproto::ICMPV6)).unwrap();
    set_ipv6_multicast_hops(&socket, 255).unwrap();
    let all = SocketAddrV6::new(Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1), 0, 0, link);
    sendto(&socket, &[134, 0, 0, 0, 64, 0, 7, 8, 0, 0, 0, 0, 0, 0, 0, 0], SendFlags::empty(), &all).unwrap();
}

#[test]
fn a_container_cannot_reach_its_host_over_ipv6() {
    let lab = Lab::new();
    lab.apply(1, &[]);
    let host = &lab.host(1).machine.place;
    let _program = host.within(|| TcpListener::bind("[::]:91").unwrap());
    let inner = lab.container(1, 21, &[2]);
    assert!(!inner.sh("ip -6 -o addr").contains("eth0"), "IPv6 is disabled in the container by default");
    inner.sh("echo 0 > /proc/sys/net/ipv6/conf/eth0/disable_ipv6");
    until("the container has an address", || inner.sh("ip -6 -o addr show dev eth0 scope link -tentative").contains("fe80"));
    let reached = inner.within(|| {
        let link = nix::net::if_::if_nametoindex("eth0").unwrap();
        advertise(link);
        TcpStream::connect_timeout(&SocketAddrV6::new(HOST_LINK_LOCAL_ADDRESS, 91, 0, link).into(), Duration::from_secs(1)).is_ok()
    });
    assert!(!reached, "the container reached a program on the host");
    let (routes, addresses) = (host.sh("ip -6 route show default"), host.sh("ip -6 -o addr"));
    assert_eq!(routes, "", "the container became the host's default router");
    assert!(!addresses.contains("clu") && !addresses.contains("clv"), "{addresses}");
    lab.close();
}

/// Builds the VXLAN payload that one host would send to another for a datagram between two
/// containers.
fn overlay_packet(from: Ipv4Addr, to: Ipv4Addr) -> Vec<u8> {
    let udp = [[0, 80, 0, 80, 0, 9, 0, 0].as_slice(), b"!"].concat();
    let mut ip = [[0x45, 0, 0, 29, 0, 0, 0, 0, 64, 17, 0, 0].as_slice(), &from.octets(), &to.octets()].concat();
    let sum: u32 = ip.chunks(2).map(|pair| u32::from(pair[0]) << 8 | u32::from(pair[1])).sum();
    let check = u16::try_from((sum & 0xffff) + (sum >> 16)).unwrap();
    ip[10..12].copy_from_slice(&(!check).to_be_bytes());
    let header = [0x0800_0000_u32.to_be_bytes(), (VNI << 8).to_be_bytes()].concat();
    [header.as_slice(), &node_mac(2), &node_mac(1), &[8, 0], &ip, &udp].concat()
}

/// Returns whether `victim`, a member of the internal network on host 2, receives a datagram when
/// `send` runs.
fn receives_datagram(victim: &TestNamespace, send: impl FnOnce()) -> bool {
    let socket = victim.within(|| UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 80)).unwrap());
    socket.set_read_timeout(Some(Duration::from_millis(500))).unwrap();
    send();
    socket.recv(&mut [0; 8]).is_ok()
}

#[test]
fn a_container_cannot_forge_vxlan_packets() {
    let lab = Lab::new();
    lab.apply(1, &[]);
    let (forger, friend, victim) = (lab.container(1, 11, &[1]), lab.container(2, 12, &[1]), lab.container(2, 21, &[2]));
    lab.apply(2, &[service(10, 1, 8080, &[address(1, 1, 11)])]);
    let packet = overlay_packet(address(2, 1, 50), address(2, 2, 21));
    let overlay = (underlay(2), 4789);
    let send = |place: &TestNamespace| {
        let packet = packet.clone();
        place.within(move || UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).unwrap().send_to(&packet, overlay).unwrap());
    };
    assert!(receives_datagram(&victim, || send(&lab.host(1).machine.place)), "the packet is accepted from a host");
    assert!(!receives_datagram(&victim, || send(&forger)), "a container sent the packet to another host");
    // The friend connects to the forger's published port from the VXLAN port. Once the friend is
    // gone, a reply to that port would reach the VXLAN device.
    let server = forger.within(|| UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 80)).unwrap());
    friend.within(|| UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 4789)).unwrap().send_to(b"?", (underlay(1), 8080)).unwrap());
    server.set_read_timeout(Some(Duration::from_secs(5))).unwrap();
    let (_, requester) = server.recv_from(&mut [0; 8]).unwrap();
    assert_eq!(requester, overlay.into());
    let network = lab.host(2).network.clone();
    lab.host(2).machine.run(async move { network.detach(TaskId::from_bits(12)).await.unwrap() });
    until("the friend's conntrack entry is deleted", || {
        !lab.host(2).machine.place.sh("cat /proc/net/nf_conntrack").contains("sport=4789 dport=8080")
    });
    assert!(!receives_datagram(&victim, || drop(server.send_to(&packet, requester))), "a container sent the packet as a reply");
    lab.close();
}

#[test]
fn a_container_cannot_reach_or_impersonate_the_loopback_address_of_a_neighbor() {
    let lab = Lab::new();
    lab.apply(1, &[]);
    let (sender, victim, host) = (lab.container(1, 11, &[1]), lab.container(1, 12, &[1]), &lab.host(1).machine.place);
    assert_eq!(victim.sh("cd /proc/sys/net/ipv4/conf; grep -l 1 */route_localnet").trim(), "eth0/route_localnet");
    let (own, neighbor, loopback) = (address(1, 1, 11), address(1, 1, 12), Ipv4Addr::new(127, 0, 0, 2));
    let send = |from: Ipv4Addr, to: Ipv4Addr| {
        sender.within(move || assert_eq!(UdpSocket::bind((from, 0)).unwrap().send_to(b"!", (to, 80)).unwrap(), 1))
    };
    assert!(receives_datagram(&victim, || send(own, neighbor)));
    assert!(!receives_datagram(&victim, || send(Ipv4Addr::LOCALHOST, neighbor)), "the packet appeared to come from the victim itself");
    sender.sh(&format!("ip route add table local {loopback} via {neighbor} dev eth0 onlink"));
    sender.sh(&format!("ip neighbor add {neighbor} lladdr ee:ee:ee:ee:ee:ee dev eth0"));
    for place in [&victim, host] {
        assert!(!receives_datagram(place, || send(own, loopback)), "the packet reached a loopback address");
    }
    lab.close();
}
