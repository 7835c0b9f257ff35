//! The kernel network configuration of a node: a network namespace and addresses for each
//! container, the overlay network between hosts, and nftables rules for service VIPs, published
//! ports, isolation and egress.
//!
//! There is no bridge. Each container has /32 addresses on a veth pair and a default route through
//! 169.254.1.1, so all its traffic passes through the host's IP stack and rules. One VXLAN device
//! connects to all other hosts, and `tunnel` encrypts its packets.
//!
//! The modules `naming`, `rules` and `fabric` are pure: they compute the desired kernel state from
//! the network view. The rest is a thin I/O layer over netlink and `nft`. This crate does not talk
//! to managers: the runtime attaches containers and the agent applies views.

pub mod attachment;
mod conntrack;
mod distribution;
pub mod dns;
pub mod error;
pub mod fabric;
pub mod firewall;
mod forwarding;
pub mod health;
pub mod hold;
pub mod host_network;
mod host_ports;
mod ingress;
mod ipv6;
pub mod namespace;
pub mod naming;
mod nearby;
pub mod neighbor;
mod netfilter;
mod netlink_monitor;
mod nft;
mod ping;
pub mod port;
pub mod probe;
pub mod requirements;
mod route_socket;
pub mod rules;
mod saved_view;
mod spares;
mod sysctl;
mod tunnel;
mod unreachable_peers;
mod veth;

pub use attachment::{AttachOptions, Attachment};
pub use cluster_wireguard as wireguard;
pub use error::NetworkError;
pub use host_network::{DnsClient, HostNetwork, NetworkConfig};
pub use host_ports::ports_in_use;
pub use naming::PROBE_MAGIC;
pub use tunnel::{PathKind, PeerPath};

#[cfg(test)]
mod tests;
