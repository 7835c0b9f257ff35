//! Tests that an incrementally updated table equals one generated from scratch.

use cluster_types::{EndpointAffinity, EndpointMode, EndpointView, NetworkId, ServiceId, ServiceNetworkView, SyncItem as _};
use proptest::prelude::*;

use super::*;
use crate::rules::tests::{model, strategies};

fn written(inputs: &RuleInputs) -> RulesetDraft {
    let mut draft = RulesetDraft::default();
    assert_eq!(draft.update(inputs.clone()), RulesetChange::Whole);
    draft.mark_written();
    draft
}

fn check(old: &RuleInputs, new: &RuleInputs) -> Result<(), TestCaseError> {
    let mut draft = written(old);
    let before = draft.rules().clone();
    let way = draft.update(new.clone());
    prop_assert_eq!(draft.rules(), &desired(&new.as_borrowed()));
    prop_assert_eq!(model::apply(&before, &way), Ok(draft.rules().clone()));
    prop_assert_eq!(draft.is_written(), way.is_empty());
    Ok(())
}

proptest! {
    #[test]
    fn any_update_matches_the_whole_table(old in strategies::inputs(), new in strategies::inputs()) {
        check(&old, &new)?;
    }

    #[test]
    fn an_update_of_services_matches_the_whole_table((old, new) in strategies::similar_inputs()) {
        check(&old, &new)?;
        check(&new, &old)?;
    }

    #[test]
    fn an_unapplied_update_is_followed_by_a_full_table_rewrite((old, new) in strategies::similar_inputs()) {
        let mut draft = written(&old);
        if !draft.update(new.clone()).is_empty() {
            prop_assert_eq!(draft.update(new.clone()), RulesetChange::Whole);
 prop_assert_eq!(draft.rules(), &desired(&new.as_borrowed()));
        }
    }
}

/// Returns the inputs of a host with 50 services that do not conflict.
fn many() -> RuleInputs {
    let mut view = strategies::host();
    for number in 1..=50_u8 {
        let endpoints =
            [1, 2].map(|last| EndpointView { address: Ipv4Addr::new(10, 196, number, last), hostname: Default::default(), replica: None });
        let network = ServiceNetworkView {
            network: NetworkId::from_bits(1),
            vip: Some(Ipv4Addr::new(10, 196, 0, number)),
            containers: None,
            aliases: Vec::new(),
            endpoints: endpoints.to_vec().into(),
        };
        let item = ViewItem::Service(ServiceView {
            id: ServiceId::from_bits(u128::from(number)),
            name: String::new(),
            mode: EndpointMode::Vip,
            affinity: EndpointAffinity::None,
            networks: vec![network],
            ports: Vec::new(),
            routes: None,
            groups: None,
        });
        view.insert(item.key(), Arc::new(item));
    }
    RuleInputs { tag: "test".to_owned(), view: Arc::new(view), ..RuleInputs::default() }
}

/// Changes one endpoint of a service, and its VIP if `vip` is set.
fn with_another_endpoint(inputs: &RuleInputs, number: u8, vip: Option<Ipv4Addr>) -> RuleInputs {
    let mut view = ViewItems::clone(&inputs.view);
    let key = cluster_types::ViewKey::Service(ServiceId::from_bits(u128::from(number)));
    let mut changed = service(&view[&key]).unwrap().clone();
    let mut endpoints = Vec::from(changed.networks[0].endpoints.clone());
    endpoints[0].address = Ipv4Addr::new(10, 196, 200, 1);
    changed.networks[0].endpoints = endpoints.into();
    changed.networks[0].vip = vip.or(changed.networks[0].vip);
    view.insert(key, Arc::new(ViewItem::Service(changed)));
    RuleInputs { view: Arc::new(view), ..inputs.clone() }
}

#[test]
fn only_the_changed_service_is_regenerated() {
    let old = many();
    let new = with_another_endpoint(&old, 7, None);
    let way = written(&old).update_services(&new).expect("nothing else changed");
    assert!(matches!(&way, RulesetChange::Steps(steps) if steps.len() == 2), "{way:?}");
    // A service that takes another's VIP changes the rules of both.
    let meeting = with_another_endpoint(&old, 7, Some(Ipv4Addr::new(10, 196, 0, 8)));
    assert_eq!(written(&old).update_services(&meeting), None);
    check(&old, &meeting).unwrap();
}
