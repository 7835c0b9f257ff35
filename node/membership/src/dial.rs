//! Opens Raft connections to other managers, using mutual TLS with the node's current certificate.

use std::net::SocketAddr;

use cluster_api::Credentials;
use tonic::transport::Channel;

/// Connections to other managers for Raft.
pub(crate) struct ManagerDial(pub(crate) Credentials);

impl cluster_raft::Dial for ManagerDial {
    fn dial(&self, address: SocketAddr) -> Channel {
        cluster_api::tls::connect(&address.to_string(), &self.0).unwrap_or_else(|error| {
            // Credentials that were accepted once should always be usable. If they are not, log the
            // error and return a channel that reaches no manager.
            tracing::error!(%error, "this node's credentials cannot be used");
            cluster_raft::PlaintextDial.dial(SocketAddr::from(([127, 0, 0, 1], 9)))
        })
    }
}
