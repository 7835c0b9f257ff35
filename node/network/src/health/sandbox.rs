//! The network namespaces from which the checks send their packets. They are not bound to a file,
//! so they disappear when the daemon exits.

use std::fs::File;
use std::net::Ipv4Addr;
use std::os::fd::AsRawFd as _;
use std::sync::Arc;

use cluster_types::{NetworkId, TaskAddress};
use netlink_packet_route::RouteNetlinkMessage::NewRoute;

use crate::naming::CheckLink;
use crate::route_socket::RouteSocket;
use crate::{NetworkError, namespace, sysctl, veth};

/// A network namespace in which probes can run.
#[derive(Clone)]
pub(crate) struct Sandbox(Arc<File>);

impl Sandbox {
    /// Wraps an existing namespace.
    pub(crate) fn of(namespace: &File) -> Result<Self, NetworkError> {
        namespace.try_clone().map(|file| Self(Arc::new(file))).map_err(NetworkError::file("opening a network namespace"))
    }

    /// Creates a namespace and connects it to `host` in the same way as a container.
    pub(crate) async fn create(host: &Self, place: CheckLink, mtu: u32) -> Result<Self, NetworkError> {
        let host = host.clone();
        namespace::run_in_anonymous(move || {
            sysctl::configure_container_namespace();
            let own = File::open("/proc/thread-self/ns/net").map_err(NetworkError::file("opening a network namespace"))?;
            let inside = veth::create_pair(&place.name, mtu, host.0.as_raw_fd())?;
            veth::assign_addresses(
                &inside,
                mtu,
                &[TaskAddress { network: NetworkId::from_bits(0), address: place.address }],
                &[None],
                false,
            )?;
            namespace::enter(&host.0)?;
            connect(&place.name, place.address, mtu).map(|()| Self(Arc::new(own)))
        })
        .await
    }

    /// Runs blocking work on a thread inside the namespace.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> std::io::Result<T> + Send + 'static,
    ) -> Result<T, NetworkError> {
        let namespace = Arc::clone(&self.0);
        namespace::run_on_thread(move || namespace::enter(&namespace).and_then(|()| work().map_err(NetworkError::file("sending a probe"))))
            .await
    }
}

/// Brings up the host's end of a sandbox's veth pair and adds a route to its address. The route
/// does not carry our protocol number, so the drift check ignores it.
pub(crate) fn connect(name: &str, address: Ipv4Addr, mtu: u32) -> Result<(), NetworkError> {
    let socket = RouteSocket::open()?;
    veth::set_up(&socket, name, mtu)?;
    socket.execute("adding the route to the network check namespace", NewRoute(veth::on_link(socket.index(name)?, address).build()))
}
