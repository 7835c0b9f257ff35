//! Resolves the network names in the flags of `service create` and `service update`.

use cluster_client::{Client, Failure, NetworkView};

use crate::spec::network::NetworkIds;

/// Resolves network names to IDs. Fails at the first unknown name, suggesting similar names.
pub(super) async fn look_up(client: &Client, names: impl Iterator<Item = &str>) -> Result<NetworkIds, Failure> {
    let mut ids = NetworkIds::new();
    for name in names {
        if !ids.contains_key(name) {
            ids.insert(name.to_owned(), client.one::<NetworkView>(name).await?.network.id);
        }
    }
    Ok(ids)
}
