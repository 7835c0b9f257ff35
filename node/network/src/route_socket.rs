//! A blocking rtnetlink socket for changing the interfaces, addresses and routes of containers. It
//! must be used on a thread that may block, because the kernel has one lock for all namespaces and
//! holds it for a long time while containers are destroyed. Reads and host-wide changes use
//! `rtnetlink` instead.

use std::sync::{Mutex, PoisonError};

use netlink_packet_route::RouteNetlinkMessage;
use rtnetlink::packet_core::{NLM_F_CREATE, NLM_F_REPLACE, NLM_F_REQUEST, NetlinkMessage};
use rtnetlink::sys::Socket;
use rtnetlink::sys::protocols::NETLINK_ROUTE;

use crate::{NetworkError, netfilter};

/// An rtnetlink socket. It belongs to the namespace in which it was opened and keeps that namespace
/// alive.
pub(crate) struct RouteSocket(Mutex<Socket>);

impl RouteSocket {
    /// Opens a socket in the calling thread's namespace.
    pub(crate) fn open() -> Result<Self, NetworkError> {
        Ok(Self(Mutex::new(Socket::new(NETLINK_ROUTE).map_err(NetworkError::kernel("opening a netlink socket"))?)))
    }

    /// Applies a change. An existing address, neighbor entry or route is replaced.
    pub(crate) fn execute(&self, step: &'static str, change: RouteNetlinkMessage) -> Result<(), NetworkError> {
        let mut message = NetlinkMessage::from(change);
        message.header.flags = NLM_F_REQUEST | NLM_F_CREATE | NLM_F_REPLACE;
        message.finalize();
        let mut bytes = vec![0; message.buffer_len()];
        message.serialize(&mut bytes);
        let socket = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        socket.send(&bytes, 0).map_err(NetworkError::kernel(step))?;
        netfilter::take_error(&socket).map_or(Ok(()), |errno| Err(NetworkError::kernel(step)(errno)))
    }

    /// Returns the index of an interface.
    pub(crate) fn index(&self, link: &str) -> Result<u32, NetworkError> {
        let socket = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        rustix::net::netdevice::name_to_index(&*socket, link).map_err(NetworkError::kernel("looking up an interface"))
    }
}
