//! Tests of certificate ordering and renewal over weeks of simulated time.

use cluster_types::certificate::{AcmeOrder, Renewal};
use cluster_types::{Author, Change, Meta, NamedContent, NamedId, Object, ObjectKey, ServiceSpec};
use proptest::prelude::*;

use super::*;
use crate::networking::network_view::Fabric;
use crate::testbed::{Testbed, node_id, service_id, spec};

fn day(number: u32) -> Timestamp {
    Timestamp::from_unix(number * DAY)
}

fn bed(routes: &[&str]) -> Testbed {
    let mut bed = Testbed::new(2);
    bed.create(1, ServiceSpec { routes: routes.iter().map(|route| route.parse().unwrap()).collect(), ..spec("web", 1) });
    bed
}

fn keep(bed: &mut Testbed, name: &str, content: NamedContent) {
    let id = NamedId::from_bits(bed.view().index().0.into());
    let named = Named { meta: Meta::default(), id, name: name.to_owned(), labels: BTreeMap::new(), author: Author::default(), content };
    bed.apply(vec![Change::Create(Object::Named(Arc::new(named)))]);
}

fn issued(name: &str, directory: Option<&str>) -> Certificate {
    let renewal = directory.map(|directory| Renewal { directory: directory.to_owned(), at: day(60), ask_at: None });
    Certificate {
        issued: Some(IssuedCertificate { names: vec![name.to_owned()], until: day(90), renewal, ..IssuedCertificate::default() }),
        ..Certificate::default()
    }
}

fn actions(bed: &Testbed) -> Vec<String> {
    scheduled_actions(&bed.view(), day(1)).iter().map(|(at, name, action)| format!("{action:?} {name} on {}", at.0 / day(1).0)).collect()
}

#[test]
fn each_certificate_is_ordered_once_and_outlives_its_route() {
    let mut bed = bed(&["https://a.x", "https://a.x/api", "http://b.x", "https://c.x,internal", "https://d.y"]);
    assert_eq!(actions(&bed), ["Order a.x on 0", "Order d.y on 0"]);
    keep(&mut bed, "a.x", NamedContent::Certificate(issued("a.x", Some(Issuer::DEFAULT_DIRECTORY)).into()));
    keep(&mut bed, "*.y", NamedContent::Certificate(issued("*.y", None).into()));
    assert_eq!(actions(&bed), ["Order a.x on 60", "Order d.y on 89"]);
    keep(&mut bed, "first", NamedContent::Issuer(Box::default()));
    assert_eq!(actions(&bed)[0], "Order a.x on 0");
    bed.remove(ObjectKey::Service(service_id(1)));
    assert_eq!(actions(&bed), ["Forget a.x on 90"]);
}

#[test]
fn a_wildcard_replaces_host_certificates_when_a_dns_hook_is_configured() {
    let mut bed = bed(&["https://a.x,certificate=*.x"]);
    assert_eq!(actions(&bed).len(), 2);
    keep(&mut bed, "first", NamedContent::Issuer(Issuer { dns_program: Some("/hook".to_owned()), ..Issuer::default() }.into()));
    assert_eq!(actions(&bed), ["Order *.x on 0"]);
    keep(&mut bed, "a.x", NamedContent::Certificate(issued("a.x", Some("")).into()));
    assert_eq!(actions(&bed), ["Order *.x on 0", "Order a.x on 60"]);
    keep(&mut bed, "*.x", NamedContent::Certificate(issued("*.x", Some("")).into()));
    assert_eq!(actions(&bed), ["Order *.x on 60", "Forget a.x on 90"]);
}

#[test]
fn an_order_survives_brief_transient_failures_but_not_prolonged_ones() {
    let mut certificate = Certificate { order: Some(Default::default()), ..Certificate::default() };
    for (now, stays) in [(day(1), true), (day(2), false)] {
        record_failure(&mut certificate, &Issuer::default(), (OrderFailure::Transient, ""), now);
        assert_eq!(certificate.order.is_some(), stays);
    }
    certificate.order = Some(AcmeOrder { placed: day(3), ..AcmeOrder::default() });
    record_failure(&mut certificate, &Issuer::default(), (OrderFailure::Transient, ""), day(3));
    assert!(certificate.order.is_some(), "failures before the order was placed do not count");
}

#[test]
fn a_rate_limited_order_backs_off_and_keeps_its_challenge_type() {
    let mut certificate = Certificate::default();
    record_failure(&mut certificate, &Issuer::default(), (OrderFailure::RateLimited, ""), day(1));
    let backoff = certificate.backoff.unwrap();
    assert_eq!((certificate.proof, backoff.refusals, backoff.retry_at), (ChallengeType::Http, 0, day(1).plus(HOUR)));
}

#[test]
fn a_long_failing_wildcard_does_not_block_host_certificates() {
    for (lasted, orders) in [(HOUR / 2, 1), (2 * HOUR, 2)] {
        let mut bed = bed(&["https://a.x,certificate=*.x"]);
        keep(&mut bed, "first", NamedContent::Issuer(Issuer { dns_program: Some("/hook".to_owned()), ..Issuer::default() }.into()));
        let backoff = Some(OrderBackoff { retry_at: day(0).plus(lasted), ..OrderBackoff::default() });
        keep(&mut bed, "*.x", NamedContent::Certificate(Certificate { backoff, ..Certificate::default() }.into()));
        assert_eq!(actions(&bed).len(), orders);
    }
}

#[test]
fn each_routed_name_of_an_imported_certificate_is_ordered_before_it_expires() {
    let mut bed = bed(&["https://a.x", "https://b.x"]);
    let (mut both, mut own) = (issued("a.x", None), issued("b.x", Some(Issuer::DEFAULT_DIRECTORY)));
    both.issued.as_mut().unwrap().names.extend(["b.x", "unused.x"].map(Into::into));
    keep(&mut bed, "a.x", NamedContent::Certificate(both.into()));
    assert_eq!(actions(&bed), ["Order b.x on 89", "Order a.x on 89"]);
    own.issued.as_mut().unwrap().until = day(179);
    keep(&mut bed, "b.x", NamedContent::Certificate(own.into()));
    assert_eq!(scheduled_actions(&bed.view(), day(1))[0], (day(89), "a.x".to_owned(), CertificateAction::Order));
}

#[test]
fn only_router_nodes_receive_certificates_and_only_those_in_use() {
    let mut bed = bed(&["https://a.x"]);
    for name in ["*.x", "b.x"] {
        keep(&mut bed, name, NamedContent::Certificate(issued(name, None).into()));
    }
    bed.update_node(2, |node| drop(node.labels.insert(cluster_types::route::ROUTER_LABEL.to_owned(), "off".to_owned())));
    let view = bed.view();
    assert_eq!([1, 2].map(|node| Fabric::of(&view).certificates(view.node(node_id(node)).unwrap()).len()), [1, 0]);
}

#[test]
fn the_fallback_issuer_is_tried_after_a_day_or_sooner_without_a_certificate() {
    let mut bed = bed(&[]);
    keep(&mut bed, "fallback", NamedContent::Issuer(Issuer { is_fallback: true, ..Issuer::default() }.into()));
    let fail = |certificate: &mut Certificate, now| {
        let issuer = issuer(&bed.view(), certificate, now);
        record_failure(certificate, &issuer, (OrderFailure::Transient, ""), now);
        issuer.name()
    };
    let (mut served, mut new, soon) = (issued("a.x", Some("")), Certificate::default(), day(60).plus(DAY / 1_000));
    assert_eq!([day(60), soon, day(61), day(62)].map(|now| fail(&mut served, now)), ["first", "first", "fallback", "first"]);
    assert_eq!([day(60), soon].map(|now| fail(&mut new, now)), ["first", "fallback"]);
}

proptest! {
    #[test]
    fn backoff_keeps_acme_rejections_below_five_per_hour(faults in proptest::collection::vec(any::<bool>(), 0..60)) {
        let (mut certificate, mut now, mut refused) = (Certificate::default(), day(1), Vec::new());
        for is_refused in faults {
            refused.extend(is_refused.then_some(now));
            record_failure(&mut certificate, &Issuer::default(), (if is_refused { OrderFailure::Refused } else { OrderFailure::Transient }, ""), now);
            now = certificate.backoff.as_ref().unwrap().retry_at;
        }
        prop_assert!(refused.windows(5).all(|five| five[4].since(five[0]) > DAY / 24));
    }

    #[test]
    fn renewal_falls_within_the_validity_period_for_any_suggested_window(since in 0..1_u64 << 42, life in 1_000..1_u64 << 38, window: Option<(u64, u64)>) {
        let issued = IssuedCertificate { since: Timestamp(since), until: Timestamp(since + life), ..IssuedCertificate::default() };
        let at = renew_at(&issued, window.map(|(from, to)| (Timestamp(from), Timestamp(to))));
        prop_assert!(issued.since < at && at < issued.until);
    }
}
