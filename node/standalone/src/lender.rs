//! Who lends this host blocks of the cluster's networks. What it has borrowed, its network view says.

use cluster_types::{LentNames, NetworkId};
use futures::future::BoxFuture;

use crate::PlainError;

/// See the module.
pub trait Lender: Send + Sync {
    /// Asks for one block of a network, by its name or id, under a number that no other loan has.
    fn borrow<'a>(&'a self, network: &'a str, loan: u64) -> BoxFuture<'a, Result<(), PlainError>>;

    /// Ends loans. After an error they may have ended or not, or end later. With none it tells whether any could be ended now.
    fn give_back<'a>(&'a self, loans: &'a [u64]) -> BoxFuture<'a, Result<(), PlainError>>;

    /// Says all the names in this host's blocks of a network, for the other hosts there.
    fn tell_names<'a>(&'a self, network: NetworkId, names: &'a LentNames) -> BoxFuture<'a, Result<(), PlainError>>;
}
