//! Allocates published ports and reserves them with bound sockets for as long as they are
//! published. This prevents other programs on the host from taking them, and rejects a port that is
//! already in use, such as sshd's. Packets never reach the sockets, because the nftables rules
//! forward them.

use std::net::Ipv4Addr;
use std::os::fd::OwnedFd;

use cluster_types::{Protocol, PublishedPort};
use nix::ifaddrs::getifaddrs;
use rustix::io::Errno;
use rustix::net::sockopt::set_socket_reuseaddr;
use rustix::net::{AddressFamily, Shutdown, SocketAddrV4, SocketType, bind, listen, shutdown, socket_with};

use crate::NetworkError;
use crate::dns::{PORT, RESOLVER};

/// The range from which a port is allocated if none is specified. It is the same as in Swarm.
const AUTOMATIC_PORT_RANGE: std::ops::RangeInclusive<u16> = 30_000..=32_767;

/// A published port and the sockets that reserve it.
#[derive(Debug)]
pub struct ReservedPort {
    /// The port, with the host port number that was allocated.
    pub port: PublishedPort,
    _sockets: Vec<OwnedFd>,
}

impl ReservedPort {
    /// Reserves a port, or allocates a free one if its number is 0.
    ///
    /// # Errors
    /// Fails if the port is in use or no port is free.
    pub fn reserve(mut port: PublishedPort) -> Result<Self, NetworkError> {
        if port.published != 0 {
            return match bind_all(port) {
                Ok(sockets) => Ok(Self { port, _sockets: sockets }),
                Err(Errno::ADDRINUSE) => Err(NetworkError::PortTaken { port: port.published, protocol: port.protocol }),
                Err(Errno::ADDRNOTAVAIL) => Err(missing_address_error(&port)),
                Err(error) => Err(NetworkError::kernel("binding a host port")(error)),
            };
        }
        for number in AUTOMATIC_PORT_RANGE {
            port.published = number;
            match bind_all(port) {
                Ok(sockets) => return Ok(Self { port, _sockets: sockets }),
                Err(Errno::ADDRNOTAVAIL) => return Err(missing_address_error(&port)),
                Err(_) => {}
            }
        }
        Err(NetworkError::NoPort)
    }
}

/// Returns whether published ports are served on an address of this host. They are served on
/// 127.0.0.1 and all external addresses. The rest of 127.0.0.0/8, where systemd-resolved uses port
/// 53, and the cluster DNS server's address are excluded (`rules/base.rs`).
pub(crate) fn serves_published_ports(address: Ipv4Addr) -> bool {
    address != RESOLVER && (!address.is_loopback() || address == Ipv4Addr::LOCALHOST)
}

fn missing_address_error(port: &PublishedPort) -> NetworkError {
    NetworkError::NoAddress { address: port.address.unwrap_or(Ipv4Addr::UNSPECIFIED), port: port.target }
}

/// Binds one socket to the requested address, or else to the wildcard address.
///
/// If the wildcard bind fails because the port is in use, binds one socket to each address on which
/// published ports are served. Port 53 is always bound this way, so that the cluster's DNS server
/// can still bind it. Addresses that the host gains later are then not reserved.
fn bind_all(port: PublishedPort) -> Result<Vec<OwnedFd>, Errno> {
    if let Some(address) = port.address {
        return bind_at(address, port).map(|socket| vec![socket]);
    }
    if port.published != PORT {
        match bind_at(Ipv4Addr::UNSPECIFIED, port) {
            Err(Errno::ADDRINUSE) => {}
            held => return held.map(|socket| vec![socket]),
        }
    }
    let addresses = getifaddrs().map_err(|error| Errno::from_raw_os_error(error as i32))?;
    let addresses = addresses.filter_map(|interface| Some(interface.address?.as_sockaddr_in()?.ip()));
    addresses.filter(|address| serves_published_ports(*address)).map(|address| bind_at(address, port)).collect()
}

/// Returns a bound socket that does not listen, so that any other attempt to bind the port fails.
///
/// `SO_REUSEADDR` is needed to bind a port that still has another program's connections in
/// `TIME_WAIT`. However, two sockets with that option can share a port as long as neither listens.
/// To make the reservation exclusive, this socket listens briefly, clears the option, and is then
/// shut down immediately, so it accepts no connections.
fn bind_at(address: Ipv4Addr, port: PublishedPort) -> Result<OwnedFd, Errno> {
    let kind = match port.protocol {
        Protocol::Tcp => SocketType::STREAM,
        Protocol::Udp => SocketType::DGRAM,
    };
    let socket = socket_with(AddressFamily::INET, kind, rustix::net::SocketFlags::CLOEXEC, None)?;
    let address = SocketAddrV4::new(address, port.published);
    match port.protocol {
        Protocol::Udp => bind(&socket, &address)?,
        Protocol::Tcp => {
            set_socket_reuseaddr(&socket, true)?;
            bind(&socket, &address)?;
            listen(&socket, 0)?;
            set_socket_reuseaddr(&socket, false)?;
            shutdown(&socket, Shutdown::Both)?;
        }
    }
    Ok(socket)
}

/// Returns whether a port of this host is free.
#[cfg(test)]
pub(crate) fn is_free(port: u16, protocol: Protocol) -> bool {
    match protocol {
        Protocol::Tcp => std::net::TcpListener::bind((Ipv4Addr::UNSPECIFIED, port)).is_ok(),
        Protocol::Udp => std::net::UdpSocket::bind((Ipv4Addr::UNSPECIFIED, port)).is_ok(),
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;
    use std::net::{TcpListener, TcpStream};

    use cluster_types::PublishMode;

    use super::*;

    fn tcp(published: u16) -> PublishedPort {
        PublishedPort { target: 80, published, protocol: Protocol::Tcp, mode: PublishMode::Host, address: None }
    }

    #[test]
    fn a_port_is_held_until_dropped_and_a_taken_one_is_refused() {
        let held = ReservedPort::reserve(tcp(0)).unwrap();
        let number = held.port.published;
        assert!(!is_free(number, Protocol::Tcp));
        assert!(matches!(ReservedPort::reserve(tcp(number)), Err(NetworkError::PortTaken { port, .. }) if port == number));
        drop(held);
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let taken = listener.local_addr().unwrap().port();
        assert!(ReservedPort::reserve(tcp(taken)).unwrap_err().to_string().contains("is in use by another program or container"));
        for published in [0, number] {
            let elsewhere = PublishedPort { address: Some(Ipv4Addr::new(192, 0, 2, 77)), ..tcp(published) };
            assert!(matches!(ReservedPort::reserve(elsewhere), Err(NetworkError::NoAddress { port: 80, .. })));
        }
    }

    #[test]
    fn a_port_is_free_as_soon_as_its_owner_exits() {
        let server = TcpListener::bind("127.0.0.1:0").unwrap();
        let number = server.local_addr().unwrap().port();
        let mut client = TcpStream::connect(("127.0.0.1", number)).unwrap();
        let (connection, _) = server.accept().unwrap();
        // The side that closes first keeps the port in TIME_WAIT for a minute.
        drop((connection, server));
        assert_eq!(client.read(&mut [0]).unwrap(), 0);
        drop(client);
        let held = ReservedPort::reserve(tcp(number)).unwrap();
        assert!(!is_free(number, Protocol::Tcp), "a server with SO_REUSEADDR must not get the port");
        assert!(TcpStream::connect(("127.0.0.1", number)).is_err(), "the reserving socket must not listen");
        assert!(ReservedPort::reserve(tcp(number)).is_err(), "the port must not be reserved twice");
        drop(held);
        assert!(is_free(number, Protocol::Tcp));
    }
}
