//! Tests a client that repeatedly connects to one container through several hosts from the same
//! source ports. The test uses counters, not timing.

use std::net::Ipv4Addr;
use std::time::Duration;

use rustix::io::{Errno, read};
use rustix::net::sockopt::{Timeout, set_socket_reuseaddr, set_socket_timeout};
use rustix::net::{AddressFamily, SocketAddrV4, SocketType, bind, connect, socket};

use super::three_hosts::{Lab, address, service, underlay};
use crate::tests::lab::TestNamespace;

/// Connects from source port `from` and waits until the server closes the connection.
fn request(from: u16, host: u8) -> Result<(), Errno> {
    let socket = socket(AddressFamily::INET, SocketType::STREAM, None)?;
    set_socket_reuseaddr(&socket, true)?;
    // The timeout is shorter than the one-second SYN retransmission delay.
    for timeout in [Timeout::Send, Timeout::Recv] {
        set_socket_timeout(&socket, timeout, Some(Duration::from_millis(900)))?;
    }
    bind(&socket, &SocketAddrV4::new(Ipv4Addr::UNSPECIFIED, from))?;
    connect(&socket, &SocketAddrV4::new(underlay(host), 8080))?;
    while read(&socket, &mut [0; 64])? > 0 {}
    Ok(())
}

/// Reads a kernel network counter.
fn kernel_counter(place: &TestNamespace, name: &str) -> u64 {
    place.sh(&format!("nstat -asz {name} | awk '/{name}/ {{ print $2 }}'")).trim().parse().unwrap()
}

#[test]
fn connections_via_several_hosts_do_not_collide_with_the_clients_old_connections() {
    let lab = Lab::new();
    lab.apply(1, &[]);
    let place = lab.container(1, 11, &[1]);
    let _server = place.serve("web", 80);
    lab.apply(2, &[service(10, 1, 8080, &[address(1, 1, 11)])]);
    // NAT remaps a source port below 512 to another port below 512. That range is small, so ports
    // are reused quickly.
    let failed = lab.client.within(|| {
        let tries = (0..5).flat_map(|_| (400..440).flat_map(|port| (1..=3).map(move |host| (port, host))));
        tries.filter(|(port, host)| request(*port, *host).is_err()).take(5).count()
    });
    let (refused, again) = (kernel_counter(&place, "TcpExtPAWSTimewait"), kernel_counter(&lab.client, "TcpExtTCPSynRetrans"));
    assert_eq!((failed, refused, again), (0, 0, 0), "failed connections, PAWS rejections, SYN retransmissions");
    lab.close();
}
