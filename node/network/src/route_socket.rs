//! Changes of links, addresses and routes, for a thread that may wait: the kernel has one lock for those of all namespaces, and holds it for long
//! while containers end. What is read, and what belongs to no container, goes through `rtnetlink`.

use std::sync::{Mutex, PoisonError};

use netlink_packet_route::RouteNetlinkMessage;
use rtnetlink::packet_core::{NLM_F_CREATE, NLM_F_REPLACE, NLM_F_REQUEST, NetlinkMessage};
use rtnetlink::sys::Socket;
use rtnetlink::sys::protocols::NETLINK_ROUTE;

use crate::{NetworkError, netfilter};

/// A socket. It stays in the namespace where it was opened, and keeps that alive.
pub(crate) struct RouteSocket(Mutex<Socket>);

impl RouteSocket {
    /// Opens one in the namespace of the calling thread.
    pub(crate) fn open() -> Result<Self, NetworkError> {
        Ok(Self(Mutex::new(Socket::new(NETLINK_ROUTE).map_err(NetworkError::kernel("opening netlink"))?)))
    }

    /// Has the kernel carry a change out. An address, a neighbour or a route that is there already is replaced.
    pub(crate) fn tell(&self, step: &'static str, change: RouteNetlinkMessage) -> Result<(), NetworkError> {
        let mut message = NetlinkMessage::from(change);
        message.header.flags = NLM_F_REQUEST | NLM_F_CREATE | NLM_F_REPLACE;
        message.finalize();
        let mut bytes = vec![0; message.buffer_len()];
        message.serialize(&mut bytes);
        let socket = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        socket.send(&bytes, 0).map_err(NetworkError::kernel(step))?;
        netfilter::refusal(&socket).map_or(Ok(()), |errno| Err(NetworkError::kernel(step)(errno)))
    }

    /// The number of a link.
    pub(crate) fn index(&self, link: &str) -> Result<u32, NetworkError> {
        let socket = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        rustix::net::netdevice::name_to_index(&*socket, link).map_err(NetworkError::kernel("finding a link"))
    }
}
