//! The interface for leasing address blocks of cluster networks. The host's network view shows
//! which blocks it holds.

use cluster_types::{LentNames, NetworkId};
use futures::future::BoxFuture;

use crate::PlainError;

/// Leases address blocks from the managers for this host's standalone containers.
pub trait Lender: Send + Sync {
    /// Requests one block of a network, given by name or ID. `loan` is a unique ID for the lease.
    fn borrow<'a>(&'a self, network: &'a str, loan: u64) -> BoxFuture<'a, Result<(), PlainError>>;

    /// Releases leases. After an error they may still have been released, or be released later. An
    /// empty list checks whether releasing is currently possible.
    fn give_back<'a>(&'a self, loans: &'a [u64]) -> BoxFuture<'a, Result<(), PlainError>>;

    /// Publishes all DNS names in this host's blocks of a network to the other hosts.
    fn tell_names<'a>(&'a self, network: NetworkId, names: &'a LentNames) -> BoxFuture<'a, Result<(), PlainError>>;
}
