//! What the kernel of a node is told: a network namespace and addresses for each container, the overlay that joins the hosts, and
//! nftables rules for services' addresses, published ports, isolation and egress.
//!
//! There is no bridge: each container has /32 addresses on a veth pair and a default route through 169.254.1.1, so that
//! all its traffic crosses the host's IP stack and rules; one VXLAN device leads to all other hosts. `places`, `rules` and `fabric` are
//! pure: they say what the kernel should have, from the network view. The rest is a thin shell over netlink and `nft`. It knows nothing
//! of managers; the runtime attaches containers, the agent applies views.

pub mod attachment;
mod conntrack;
mod distribution;
mod echo;
pub mod error;
pub mod fabric;
pub mod firewall;
mod forwarding;
pub mod health;
pub mod host_network;
mod host_ports;
mod ingress;
mod link;
pub mod names;
pub mod namespace;
pub mod neighbor;
mod netfilter;
mod news;
mod nft;
pub mod places;
pub mod port;
pub mod probe;
pub mod requirements;
mod route_socket;
pub mod rules;
mod saved_view;
mod silence;
mod sysctl;

pub use attachment::Attachment;
pub use error::NetworkError;
pub use host_network::{Asker, HostNetwork, NetworkConfig};
pub use places::PROBE_MAGIC;

#[cfg(test)]
mod tests;
