//! Host-local networks and their DNS names, which standalone containers use. They are ordinary view
//! items, but they do not come from a manager and other hosts never see them. If one overlaps the
//! cluster's addresses, the cluster takes precedence.

use cluster_async::compile_once;
use cluster_types::{LocalNodeView, NetworkPool, NodeId, Subnet, ViewKey};

use super::*;
use crate::rules::desired::own_view;

/// The placeholder node ID of a host that is not in a cluster.
const NO_NODE: NodeId = NodeId::from_bits(0);

impl HostNetwork {
    /// Replaces the networks of standalone containers. When this returns, the kernel matches them.
    ///
    /// # Errors
    /// Fails in the same cases as [`HostNetwork::apply`].
    #[compile_once]
    pub async fn apply_local(&self, items: ViewItems) -> Result<(), NetworkError> {
        self.update_local(|old| builds::keep_network(old, items)).await
    }

    /// Replaces the host-local items with those that `change` derives from the current ones.
    pub(super) async fn update_local(&self, change: impl FnOnce(&ViewItems) -> ViewItems) -> Result<(), NetworkError> {
        let mut state = self.shared.state.lock().await;
        let items = change(&state.local);
        if state.closed || state.local == items && (state.settled || items.is_empty()) {
            return Ok(());
        }
        if let Err(error) = self.shared.saved_local.save(Version::default(), None, &items) {
            tracing::warn!(%error, "failed to save the host-local networks");
        }
        // The local items may use addresses from a block that was leased in the latest view. Save
        // that view too, so that the two are consistent after a daemon restart.
        self.shared.save(&mut state);
        let was_in_cluster = self.is_in_cluster();
        state.local = items;
        self.shared.view.send_replace(state.view());
        let result = self.reconcile(&mut state).await;
        drop(state);
        self.follow_membership(was_in_cluster).await;
        result
    }

    /// Returns the cluster's subnets that this host knows about.
    #[compile_once]
    pub async fn cluster_subnets(&self) -> Vec<Subnet> {
        subnets(&self.shared.state.lock().await.told)
    }
}

impl State {
    /// Returns the effective view.
    pub(super) fn view(&self) -> Arc<ViewItems> {
        merge_views(self.silence.filter_view(&self.told), &self.local)
    }
}

/// Returns whether a view contains only host-local networks.
pub(super) fn is_local_only(view: &ViewItems) -> bool {
    own_view(view).is_some_and(|own| own.node == NO_NODE)
}

/// Merges the managers' view with the host-local items.
pub(super) fn merge_views(mut told: Arc<ViewItems>, local: &ViewItems) -> Arc<ViewItems> {
    if local.is_empty() {
        return told;
    }
    let taken = subnets(&told);
    let is_free = |item: &ViewItem| subnet(item).is_none_or(|subnet| !taken.iter().any(|taken| taken.overlaps(subnet)));
    let view = Arc::make_mut(&mut told);
    view.extend(local.iter().filter(|(_, item)| is_free(item)).map(|(key, item)| (*key, Arc::clone(item))));
    // Generating the rules requires a node number, so a host outside a cluster gets a placeholder
    // node entry. No network uses the placeholder's address pool, and no overlay is created for it.
    let pool = Subnet::containing(Ipv4Addr::new(169, 254, 2, 0), 24).map(|pool| NetworkPool { pool, network_prefix: 24, data_port: 0 });
    if let Some(pool) = pool {
        view.entry(ViewKey::Own).or_insert_with(|| Arc::new(ViewItem::Own(LocalNodeView::plain(NO_NODE, 1, pool))));
    }
    told
}

fn subnets(view: &ViewItems) -> Vec<Subnet> {
    let blocks = view.values().flat_map(|item| if let ViewItem::Peer(peer) = &**item { peer.blocks.as_slice() } else { &[] });
    let pool = own_view(view).map(|own| own.pool.pool);
    let outside = blocks.copied().filter(|block| pool.is_none_or(|pool| !pool.covers(*block)));
    pool.into_iter().chain(view.values().filter_map(|item| subnet(item))).chain(outside).collect()
}

fn subnet(item: &ViewItem) -> Option<Subnet> {
    if let ViewItem::Network(network) = item { Some(network.subnet) } else { None }
}

#[cfg(test)]
mod tests {
    use cluster_types::{NetworkView, SyncItem as _};

    use super::*;

    fn items(items: impl IntoIterator<Item = ViewItem>) -> ViewItems {
        items.into_iter().map(|item| (item.key(), Arc::new(item))).collect()
    }

    fn network(number: u128, subnet: &str) -> ViewItem {
        ViewItem::Network(NetworkView {
            id: NetworkId::from_bits(number),
            name: String::new(),
            subnet: subnet.parse().unwrap(),
            internal: false,
            leased: Vec::new(),
            names: Default::default(),
        })
    }

    #[test]
    fn a_local_network_that_overlaps_the_cluster_pool_is_dropped_from_the_view() {
        let local = items([network(7, "172.24.0.0/20"), network(8, "10.200.0.0/24")]);
        let own = ViewItem::Own(LocalNodeView {
            node: NodeId::from_bits(3),
            number: 2,
            pool: NetworkPool::large(),
            ipv6: false,
            is_relay: false,
            overlay: None,
        });
        let joined = merge_views(Arc::new(items([own.clone()])), &local);
        assert_eq!(*joined, items([own, network(7, "172.24.0.0/20")]));
        let alone = merge_views(Arc::default(), &local);
        assert!(!is_local_only(&joined) && is_local_only(&alone) && alone.len() == 3);
        assert!(merge_views(Arc::default(), &ViewItems::new()).is_empty());
    }
}
