//! The clients of the stack. Each service has one for each host, and all run on a host outside the cluster.

use std::io::{Read as _, Write as _};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpStream, UdpSocket};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::{Duration, Instant};

use crate::hosts::{Host, Hosts, enter_network, pause};
use crate::outages::model::Request;
use crate::outages::stack::{COLLECTOR_PORT, DB_PORT, Service, WIKI_PORT};

/// The host of the clients and of the receiver of alerts. It runs no daemon.
pub(crate) const OUTSIDE: Host = cluster_lab::bucket::S3;
/// The services that have clients.
pub(crate) const VISITED: [Service; 5] = [Service::Db, Service::Web, Service::Shop, Service::Wiki, Service::Collector];
/// The pause between the requests of a client.
const INTERVAL: Duration = Duration::from_secs(2);
/// The clients of a service that sleeps all come at multiples of this time, and stay until they are served.
const VISIT_PERIOD: u64 = 24;

/// The clients stop when this is dropped.
pub(crate) struct Clients(Receiver<Request>);

struct Client {
    service: Service,
    host: Host,
    address: IpAddr,
    /// When the run began.
    epoch: Instant,
}

impl Clients {
    pub(crate) fn start(hosts: &Hosts, epoch: Instant) -> Self {
        let (sender, receiver) = channel();
        for host in hosts.members.iter().copied() {
            let address = hosts.lab.ip(host).parse().expect("the host's address");
            for service in VISITED {
                let (pid_file, sender) = (hosts.pid_file(OUTSIDE), sender.clone());
                std::thread::spawn(move || {
                    enter_network(&pid_file).expect("the network of the clients");
                    Client { service, host, address, epoch }.run(&sender);
                });
            }
        }
        Self(receiver)
    }

    /// Returns the requests that have ended since the last call.
    pub(crate) fn take_requests(&self) -> impl Iterator<Item = Request> {
        self.0.try_iter()
    }
}

impl Client {
    fn run(&self, results: &Sender<Request>) {
        // With one source port, all datagrams belong to the same entry of each host's connection tracking.
        let socket = (self.service == Service::Collector).then(|| UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).expect("a UDP socket"));
        loop {
            let began = self.epoch.elapsed();
            let is_served = socket.as_ref().map_or_else(|| self.get_page(), |socket| self.send_datagram(socket)).unwrap_or(false);
            let ended = self.epoch.elapsed();
            if results.send(Request { service: self.service, host: self.host, began, ended, is_served }).is_err() {
                return;
            }
            let has_left = is_served && matches!(self.service, Service::Shop | Service::Wiki);
            pause(if has_left { Duration::from_secs(VISIT_PERIOD - ended.as_secs() % VISIT_PERIOD) } else { INTERVAL });
        }
    }

    fn get_page(&self) -> std::io::Result<bool> {
        let (port, seconds) = match self.service {
            Service::Db => (DB_PORT, 4),
            Service::Wiki => (WIKI_PORT, 4),
            // A request may have to wait until two services have started.
            Service::Shop => (80, 15),
            _ => (80, 6),
        };
        let timeout = Duration::from_secs(seconds);
        let mut stream = TcpStream::connect_timeout(&SocketAddr::new(self.address, port), timeout)?;
        stream.set_read_timeout(Some(timeout))?;
        stream.write_all(format!("GET / HTTP/1.1\r\nHost: {}.test\r\nConnection: close\r\n\r\n", self.service.key()).as_bytes())?;
        let mut response = String::new();
        stream.read_to_string(&mut response)?;
        Ok(response.split(' ').nth(1) == Some("200"))
    }

    fn send_datagram(&self, socket: &UdpSocket) -> std::io::Result<bool> {
        socket.set_read_timeout(Some(INTERVAL))?;
        socket.send_to(b"metric", (self.address, COLLECTOR_PORT))?;
        Ok(socket.recv_from(&mut [0; 256])?.1 == SocketAddr::new(self.address, COLLECTOR_PORT))
    }
}
