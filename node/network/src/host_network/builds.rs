//! The host-local network of builds that may not use the host's network. It is added when the first
//! such build needs it. Its addresses are link-local, so they overlap no cluster network.

use cluster_async::compile_once;
use cluster_types::{NetworkView, Subnet, ViewKey};

use super::*;

const NETWORK: NetworkId = NetworkId::from_bits(0xb01d);
const KEY: ViewKey = ViewKey::Network(NETWORK);
/// The base address of the network's /24 subnet.
const BASE: Ipv4Addr = Ipv4Addr::new(169, 254, 4, 0);
/// The number of usable addresses. The first address of the subnet is the host's.
const ADDRESSES: u32 = 253;

impl HostNetwork {
    /// Returns a free address in the build network, to pass to [`HostNetwork::attach`]. Addresses
    /// are allocated round-robin, so concurrent callers get different ones.
    ///
    /// # Errors
    /// Fails if the network cannot be added or has no free address.
    #[compile_once]
    pub async fn build_address(&self) -> Result<TaskAddress, NetworkError> {
        self.update_local(with_network).await?;
        let mut state = self.shared.state.lock().await;
        for _ in 0..ADDRESSES {
            state.build_addresses = state.build_addresses.wrapping_add(1);
            // Several daemons on one host start at different addresses.
            let address = nth_address(state.build_addresses.wrapping_add(self.shared.places.metric));
            if self.dns_client(address).is_none() {
                return Ok(TaskAddress { network: NETWORK, address });
            }
        }
        Err(NetworkError::kernel("allocating an address for a build")(std::io::Error::other("too many builds are running")))
    }

    /// Removes the build network with the namespaces that the builds of a previous daemon left.
    ///
    /// # Errors
    /// Fails in the same cases as [`HostNetwork::apply`].
    #[compile_once]
    pub async fn remove_build_network(&self) -> Result<(), NetworkError> {
        let state = self.shared.state.lock().await;
        let is_build = |record: &AttachmentRecord| record.attachment.addresses.iter().any(|has| has.network == NETWORK);
        let orphans: Vec<TaskId> = state.attached.iter().filter(|(_, record)| is_build(record)).map(|(task, _)| *task).collect();
        if orphans.is_empty() && !state.local.contains_key(&KEY) {
            return Ok(());
        }
        drop(state);
        for task in orphans {
            self.detach(task).await?;
        }
        self.update_local(|old| old.iter().filter(|(key, _)| **key != KEY).map(|(key, item)| (*key, Arc::clone(item))).collect()).await
    }
}

fn nth_address(number: u32) -> Ipv4Addr {
    Ipv4Addr::from_bits(BASE.to_bits() + 2 + number % ADDRESSES)
}

fn with_network(old: &ViewItems) -> ViewItems {
    let network = Subnet::containing(BASE, 24).map(|subnet| NetworkView {
        id: NETWORK,
        name: "builds".to_owned(),
        subnet,
        internal: false,
        leased: Vec::new(),
        names: Default::default(),
    });
    let mut items = old.clone();
    items.extend(network.map(|network| (KEY, Arc::new(ViewItem::Network(network)))));
    items
}

/// Adds the build network to `new` if `old` has it.
pub(super) fn keep_network(old: &ViewItems, mut new: ViewItems) -> ViewItems {
    new.extend(old.get(&KEY).map(|network| (KEY, Arc::clone(network))));
    new
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_exclude_those_of_the_host_and_the_subnet() {
        assert_eq!([0, 252, 253].map(|number| nth_address(number).octets()[3]), [2, 254, 2]);
    }

    #[test]
    fn the_network_outlasts_changes_to_standalone_containers() {
        let (empty, used) = (ViewItems::new(), with_network(&ViewItems::new()));
        assert_eq!([&empty, &used].map(|old| keep_network(old, ViewItems::new()).len()), [0, 1]);
    }
}
