//! Which endpoints of a service came and went: what a node is told in place of the whole service, when nothing else of it changed.
//!
//! One more replica then costs each node one endpoint, however many there are. The dispatcher makes turnovers, the agent takes them into its view.

use std::net::Ipv4Addr;
use std::sync::Arc;

use itertools::{EitherOrBoth, Itertools as _};

use crate::{Delivery, EndpointView, NetworkId, ServiceId, ServiceNetworkView, ServiceView, ViewItem, ViewItems, ViewKey};

/// What happened to the endpoints of a service in one network.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Turnover {
    /// The service.
    pub service: ServiceId,
    /// The network.
    pub network: NetworkId,
    /// Those that leave, in order. They leave first: an address may come again as another task's.
    pub gone: Vec<Ipv4Addr>,
    /// Those that come.
    pub come: Vec<EndpointView>,
}

/// Old view to new view.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ViewDelivery {
    /// What is told whole.
    pub items: Delivery<ViewItem>,
    /// What changed in other services.
    pub turnovers: Vec<Turnover>,
}

/// A turnover is of something that the view does not have.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("endpoints changed of the service {0}, which the network view does not have")]
pub struct Misfit(ServiceId);

impl Turnover {
    /// What leads from one view of a service to another. None when more than its endpoints differ.
    #[must_use]
    pub fn between(old: &ServiceView, new: &ServiceView) -> Option<Vec<Self>> {
        let differing = old.networks.iter().zip(&new.networks).map(|(old, part)| Self::within(new.id, old, part));
        (old.bare() == new.bare()).then(|| differing.filter(|it| !it.gone.is_empty() || !it.come.is_empty()).collect())
    }

    fn within(service: ServiceId, old: &ServiceNetworkView, new: &ServiceNetworkView) -> Self {
        let mut turnover = Self { service, network: new.network, gone: Vec::new(), come: Vec::new() };
        for pair in old.endpoints.iter().merge_join_by(&new.endpoints, Ord::cmp) {
            match pair {
                EitherOrBoth::Left(gone) => turnover.gone.push(gone.address),
                EitherOrBoth::Right(come) => turnover.come.push(come.clone()),
                EitherOrBoth::Both(..) => {}
            }
        }
        turnover
    }

    /// The same in parts of at most `most` endpoints.
    pub fn parts(&self, most: usize) -> impl Iterator<Item = Self> {
        let part = |gone, come| Self { service: self.service, network: self.network, gone, come };
        let gone = self.gone.chunks(most).map(move |gone| part(gone.to_vec(), Vec::new()));
        gone.chain(self.come.chunks(most).map(move |come| part(Vec::new(), come.to_vec())))
    }

    fn fits(&self, items: &ViewItems) -> bool {
        let item = items.get(&ViewKey::Service(self.service)).map(|item| &**item);
        matches!(item, Some(ViewItem::Service(service)) if service.networks.iter().any(|part| part.network == self.network))
    }

    fn apply(self, items: &mut ViewItems) {
        let Some(ViewItem::Service(service)) = items.get_mut(&ViewKey::Service(self.service)).map(Arc::make_mut) else { return };
        let Some(part) = service.networks.iter_mut().find(|part| part.network == self.network) else { return };
        let staying = std::mem::take(&mut part.endpoints).into_iter().filter(|it| self.gone.binary_search(&it.address).is_err());
        part.endpoints = staying.merge(self.come).collect();
    }
}

impl ViewDelivery {
    /// Takes in a further piece. The whole delivery, when no more are to come.
    pub fn gather(&mut self, piece: Self, more: bool) -> Option<Self> {
        self.turnovers.extend(piece.turnovers);
        let items = self.items.gather(piece.items, more)?;
        Some(Self { items, turnovers: std::mem::take(&mut self.turnovers) })
    }

    /// Does to a view what it says.
    ///
    /// # Errors
    /// When it does not start from this view, which then stays as it is.
    pub fn apply(self, items: &mut ViewItems) -> Result<(), Misfit> {
        if let Some(misfit) = self.turnovers.iter().find(|turnover| !turnover.fits(items)) {
            return Err(Misfit(misfit.service));
        }
        self.items.apply(items);
        self.turnovers.into_iter().for_each(|turnover| turnover.apply(items));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::{Delivered as _, EndpointAffinity, EndpointMode};

    /// Few addresses and names, so that one address often changes hands.
    fn service() -> impl Strategy<Value = ServiceView> {
        proptest::collection::vec(proptest::collection::btree_map(0..8_u32, "[ab]", 0..8), 2).prop_map(|networks| {
            let endpoint = |(address, hostname): (u32, String)| EndpointView { address: address.into(), hostname, replica: None };
            let networks = (1..).zip(networks).map(|(number, endpoints)| ServiceNetworkView {
                network: NetworkId::from_bits(number),
                vip: None,
                aliases: Vec::new(),
                endpoints: endpoints.into_iter().map(endpoint).collect(),
            });
            let (id, mode, affinity) = (ServiceId::from_bits(1), EndpointMode::Vip, EndpointAffinity::None);
            ServiceView { id, name: "web".to_owned(), mode, affinity, networks: networks.collect(), ports: Vec::new(), routes: None }
        })
    }

    fn view(service: &ServiceView) -> ViewItems {
        let item = ViewItem::Service(service.clone());
        [(item.key(), Arc::new(item))].into()
    }

    proptest! {
        #[test]
        fn turnovers_lead_from_any_endpoints_to_any_others(old in service(), new in service(), most in 1..9_usize) {
            let whole = Turnover::between(&old, &new).unwrap();
            for turnover in &whole {
                let had = old.networks.iter().find(|part| part.network == turnover.network).unwrap();
                prop_assert!(turnover.come.iter().all(|come| !had.endpoints.contains(come)), "nothing is told that was known");
            }
            let (turnovers, mut items) = (whole.iter().flat_map(|turnover| turnover.parts(most)).collect(), view(&old));
            ViewDelivery { turnovers, ..ViewDelivery::default() }.apply(&mut items).unwrap();
            prop_assert_eq!(items, view(&new));
        }

        #[test]
        fn any_other_change_is_no_turnover(old in service(), mut new in service(), what in 0..3) {
            match what {
                0 => new.networks[1].aliases.push("shop".to_owned()),
                1 => drop(new.networks.pop()),
                _ => new.mode = EndpointMode::Dnsrr,
            }
            prop_assert_eq!(Turnover::between(&old, &new), None);
        }

        #[test]
        fn a_delivery_that_does_not_fit_changes_nothing(old in service()) {
            let turnover = Turnover { service: old.id, network: NetworkId::from_bits(9), gone: Vec::new(), come: Vec::new() };
            let (delivery, mut items) = (ViewDelivery { items: Delivery::whole(&ViewItems::new()), turnovers: vec![turnover] }, view(&old));
            prop_assert_eq!(delivery.apply(&mut items), Err(Misfit(old.id)));
            prop_assert_eq!(items, view(&old));
        }
    }
}
