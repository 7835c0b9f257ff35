//! Errors from configuring the host's network. Users see these messages in `service ps`.

use std::net::Ipv4Addr;

use cluster_types::{NetworkId, Protocol, TaskId};

/// An error setting up the network of a container or of the host.
#[derive(Debug, thiserror::Error)]
pub enum NetworkError {
    /// The port is in use on this host.
    #[error(
        "host port {port}/{word} is in use by another program or container, or was in use within the last minute",
        word = protocol.as_str()
    )]
    PortTaken {
        /// The port number.
        port: u16,
        /// The port's protocol.
        protocol: Protocol,
    },
    /// No port in the automatic range is free.
    #[error("no free port between 30000 and 32767 on this host")]
    NoPort,
    /// A port is published on an address that this host does not have.
    #[error(
        "cannot publish container port {port} on {address}: this host does not have \
     that address; use a placement constraint to choose the node"
    )]
    NoAddress {
        /// The requested host address.
        address: Ipv4Addr,
        /// The container's port.
        port: u16,
    },
    /// Another task on this host is still using the address.
    #[error("address {address} is still in use on this host by task {task}, which did not stop in time", task = task.short())]
    AddressTaken {
        /// The address.
        address: Ipv4Addr,
        /// The task that is using the address.
        task: TaskId,
    },
    /// The network did not appear in the network view in time.
    #[error("timed out waiting for the managers to send the configuration of network {network}", network = .0.short())]
    UnknownNetwork(NetworkId),
    /// The host's container network has been shut down.
    #[error("the container network of this host has been shut down")]
    Closed,
    /// The container was started without a network attachment.
    #[error("the container was started without a network; restart it")]
    NotAttached,
    /// A kernel operation failed.
    #[error("{step}: {reason}")]
    Kernel {
        /// The operation that failed.
        step: &'static str,
        /// The kernel's error message.
        reason: String,
    },
    /// Files under the data directory could not be read or written.
    #[error("{step}: {source}")]
    File {
        /// The operation that failed.
        step: &'static str,
        /// The I/O error.
        source: std::io::Error,
    },
    /// A WireGuard device could not be created or configured.
    #[error("configuring WireGuard on UDP port {port}: {source}")]
    Tunnel {
        /// The device's port.
        port: u16,
        /// The I/O error.
        source: std::io::Error,
    },
    /// `nft` rejected the rules.
    #[error("nft rejected the rules: {0}")]
    Rules(String),
    /// A command of another firewall failed.
    #[error("`{command}` failed: {reason}")]
    Firewall {
        /// The command line.
        command: String,
        /// Its exit status and message.
        reason: String,
    },
}

impl NetworkError {
    /// Returns a function that wraps a kernel error with the operation that failed.
    pub fn kernel<E: std::fmt::Display>(step: &'static str) -> impl FnOnce(E) -> Self {
        move |reason| Self::Kernel { step, reason: reason.to_string() }
    }

    /// Returns a function that wraps an I/O error with the operation that failed.
    pub fn file(step: &'static str) -> impl FnOnce(std::io::Error) -> Self {
        move |source| Self::File { step, source }
    }
}
