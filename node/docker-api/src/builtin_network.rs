//! The built-in networks `host` and `none`, which both containers and services can use.

use cluster_standalone::Network;
use cluster_types::NetworkId;

/// Returns the built-in network `host` or `none`.
pub(crate) fn built_in(name: &str) -> Network {
    Network { key: NetworkId::from_bits(u128::from(name == "host") + 2), created_ns: 0, ..Network::named(name) }
}

/// Returns `host` or `none` if `id` is the ID of that built-in network. Services accept these IDs
/// too.
pub(crate) fn mode_of(id: &str) -> Option<&'static str> {
    ["host", "none"].into_iter().find(|name| built_in(name).id() == id)
}
