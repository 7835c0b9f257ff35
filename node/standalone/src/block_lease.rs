//! The interface for leasing address blocks of cluster networks. The host's network view shows
//! which blocks it holds.

use cluster_types::{LeasedNames, NetworkId};
use futures::future::BoxFuture;

use crate::StandaloneError;

/// Leases address blocks from the managers for this host's standalone containers.
pub trait BlockLeaseClient: Send + Sync {
    /// Requests one block of a network, given by name or ID. `lease_id` is a unique ID for the lease.
    fn acquire<'a>(&'a self, network: &'a str, lease_id: u64) -> BoxFuture<'a, Result<(), StandaloneError>>;

    /// Releases leases. An error does not mean that the leases are still held: the release may have
    /// succeeded, or may take effect later. Calling this with an empty list checks whether a
    /// release is currently possible.
    fn release<'a>(&'a self, lease_ids: &'a [u64]) -> BoxFuture<'a, Result<(), StandaloneError>>;

    /// Publishes all DNS names in this host's blocks of a network to the other hosts.
    fn publish_names<'a>(&'a self, network: NetworkId, names: &'a LeasedNames) -> BoxFuture<'a, Result<(), StandaloneError>>;
}
