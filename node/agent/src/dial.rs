//! Creates gRPC channels to managers. This is a trait so that each fake agent in a fleet can use
//! its own identity.

use cluster_api::Credentials;
use cluster_types::KnownManagers;
use tonic::transport::Channel;

/// The error returned when a channel cannot be created. An unreachable manager causes an error only
/// later, when the channel is used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("failed to create a channel to {address}: {reason}")]
pub struct DialError {
    /// The address as it was given.
    pub address: String,
    /// The cause of the error.
    pub reason: String,
}

/// Creates channels to managers.
pub trait Dial: Send + Sync + 'static {
    /// Creates a channel to `address` (`host:port`). The channel may connect lazily and must detect
    /// a dead connection by itself.
    ///
    /// # Errors
    /// Fails if the address is invalid or the credentials cannot be used.
    fn dial(&self, address: &str) -> Result<Channel, DialError>;

    /// Sets the identities of the current managers. From now on, no other peer may be accepted as a
    /// manager.
    fn set_known_managers(&self, _managers: &KnownManagers) {}
}

/// Uses mutual TLS with the certificate that the node has at the time of the dial.
impl Dial for Credentials {
    fn dial(&self, address: &str) -> Result<Channel, DialError> {
        cluster_api::tls::connect(address, self).map_err(|error| DialError { address: address.to_owned(), reason: error.to_string() })
    }

    fn set_known_managers(&self, managers: &KnownManagers) {
        Self::set_managers(self, managers);
    }
}
