//! Endpoint deltas, which are sent to a node instead of the whole service if only its endpoints
//! changed.
//!
//! Adding a replica then sends one endpoint to each node, regardless of the service's size. The
//! dispatcher computes the deltas, and the agent applies them to its network view.

use std::net::Ipv4Addr;
use std::sync::Arc;

use itertools::{EitherOrBoth, Itertools as _};

use crate::{AddedBlock, Endpoints, NetworkId, ServiceId, ServiceNetworkView, ServiceView, SyncUpdate, ViewItem, ViewItems, ViewKey};

/// The changes to a service's endpoints in one network.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EndpointDelta {
    /// The service.
    pub service: ServiceId,
    /// The network.
    pub network: NetworkId,
    /// The addresses of the removed endpoints, sorted. Removals are applied first, because another
    /// task may reuse an address.
    pub gone: Vec<Ipv4Addr>,
    /// The added endpoints.
    pub come: Endpoints,
}

/// An update that turns one network view into another.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ViewUpdate {
    /// The items that are sent in full.
    pub items: SyncUpdate<ViewItem>,
    /// The endpoint deltas for services that are not sent in full.
    pub endpoint_deltas: Vec<EndpointDelta>,
    /// The new blocks of peers that are not sent in full.
    pub blocks: Vec<AddedBlock>,
}

/// The error for a delta that refers to a service or network that is missing from the view.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("received an endpoint change for service {0}, which is not in the network view")]
pub struct DeltaMismatch(ServiceId);

impl EndpointDelta {
    /// Computes the deltas from `old` to `new`. Returns `None` if anything other than the endpoints
    /// differs.
    #[must_use]
    pub fn between(old: &ServiceView, new: &ServiceView) -> Option<Vec<Self>> {
        let differing = old.networks.iter().zip(&new.networks).map(|(old, part)| Self::for_network(new.id, old, part));
        (old.without_endpoints() == new.without_endpoints())
            .then(|| differing.filter(|it| !it.gone.is_empty() || !it.come.is_empty()).collect())
    }

    fn for_network(service: ServiceId, old: &ServiceNetworkView, new: &ServiceNetworkView) -> Self {
        let (mut gone, mut come) = (Vec::new(), Vec::new());
        for pair in old.endpoints.iter().merge_join_by(new.endpoints.iter(), Ord::cmp) {
            match pair {
                EitherOrBoth::Left(removed) => gone.push(removed.address),
                EitherOrBoth::Right(added) => come.push(added.into_owned()),
                EitherOrBoth::Both(..) => {}
            }
        }
        Self { service, network: new.network, gone, come: come.into() }
    }

    /// Splits the delta into chunks of at most `most` endpoints.
    pub fn split(&self, most: usize) -> impl Iterator<Item = Self> {
        let part = |gone, come| Self { service: self.service, network: self.network, gone, come };
        let gone = self.gone.chunks(most).map(move |gone| part(gone.to_vec(), Endpoints::default()));
        gone.chain(self.come.chunks(most).into_iter().map(move |come| part(Vec::new(), come)))
    }

    fn applies_to(&self, items: &ViewItems) -> bool {
        let item = items.get(&ViewKey::Service(self.service)).map(|item| &**item);
        matches!(item, Some(ViewItem::Service(service)) if service.networks.iter().any(|part| part.network == self.network))
    }

    fn apply(self, items: &mut ViewItems) {
        let Some(ViewItem::Service(service)) = items.get_mut(&ViewKey::Service(self.service)).map(Arc::make_mut) else { return };
        let Some(part) = service.networks.iter_mut().find(|part| part.network == self.network) else { return };
        if !self.gone.is_empty() {
            part.endpoints.retain(|address| self.gone.binary_search(&address).is_err());
        }
        part.endpoints.merge(self.come);
    }
}

impl ViewUpdate {
    /// Adds a chunk, and returns the complete update if `more` is false.
    pub fn accumulate(&mut self, piece: Self, more: bool) -> Option<Self> {
        self.endpoint_deltas.extend(piece.endpoint_deltas);
        self.blocks.extend(piece.blocks);
        let items = self.items.accumulate(piece.items, more)?;
        Some(Self { items, ..std::mem::take(self) })
    }

    /// Applies the update to a view.
    ///
    /// # Errors
    /// Fails without changing the view if a delta does not match it.
    pub fn apply(self, items: &mut ViewItems) -> Result<(), DeltaMismatch> {
        if let Some(mismatch) = self.endpoint_deltas.iter().find(|endpoint_delta| !endpoint_delta.applies_to(items)) {
            return Err(DeltaMismatch(mismatch.service));
        }
        self.items.apply(items);
        AddedBlock::apply(self.blocks, items);
        self.endpoint_deltas.into_iter().for_each(|endpoint_delta| endpoint_delta.apply(items));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::{EndpointAffinity, EndpointMode, EndpointView, SyncItem as _};

    /// Generates a service from few addresses and names, so that addresses are often reused.
    fn service() -> impl Strategy<Value = ServiceView> {
        proptest::collection::vec(proptest::collection::btree_map(0..8_u32, "[ab]", 0..8), 2).prop_map(|networks| {
            let endpoint =
                |(address, hostname): (u32, String)| EndpointView { address: address.into(), hostname: hostname.into(), replica: None };
            let networks = (1..).zip(networks).map(|(number, endpoints)| ServiceNetworkView {
                network: NetworkId::from_bits(number),
                vip: None,
                containers: None,
                aliases: Vec::new(),
                endpoints: endpoints.into_iter().map(endpoint).collect(),
            });
            let (id, mode, affinity) = (ServiceId::from_bits(1), EndpointMode::Vip, EndpointAffinity::None);
            ServiceView {
                id,
                name: "web".to_owned(),
                mode,
                affinity,
                networks: networks.collect(),
                ports: Vec::new(),
                routes: None,
                groups: None,
            }
        })
    }

    fn view(service: &ServiceView) -> ViewItems {
        let item = ViewItem::Service(service.clone());
        [(item.key(), Arc::new(item))].into()
    }

    proptest! {
        #[test]
        fn deltas_turn_any_endpoints_into_any_others(old in service(), new in service(), most in 1..9_usize) {
            let whole = EndpointDelta::between(&old, &new).unwrap();
            for endpoint_delta in &whole {
                let had = old.networks.iter().find(|part| part.network == endpoint_delta.network).unwrap();
                prop_assert!(endpoint_delta.come.iter().all(|come| !had.endpoints.iter().contains(&come)), "a known endpoint is not sent again");
            }
            let (endpoint_deltas, mut items) = (whole.iter().flat_map(|endpoint_delta| endpoint_delta.split(most)).collect(), view(&old));
            ViewUpdate { endpoint_deltas, ..ViewUpdate::default() }.apply(&mut items).unwrap();
            prop_assert_eq!(items, view(&new));
        }

        #[test]
        fn network_alias_and_mode_changes_have_no_delta(old in service(), mut new in service(), what in 0..3) {
            match what {
                0 => new.networks[1].aliases.push("shop".to_owned()),
                1 => drop(new.networks.pop()),
                _ => new.mode = EndpointMode::Dnsrr,
            }
            prop_assert_eq!(EndpointDelta::between(&old, &new), None);
        }

        #[test]
        fn a_mismatched_update_changes_nothing(old in service()) {
            let endpoint_delta = EndpointDelta { service: old.id, network: NetworkId::from_bits(9), gone: Vec::new(), come: Default::default() };
            let (delivery, mut items) = (ViewUpdate { items: SyncUpdate::full(&ViewItems::new()), endpoint_deltas: vec![endpoint_delta], blocks: Vec::new() }, view(&old));
            prop_assert_eq!(delivery.apply(&mut items), Err(DeltaMismatch(old.id)));
            prop_assert_eq!(items, view(&old));
        }
    }
}
