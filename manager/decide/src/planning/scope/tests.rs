//! Tests of what belongs to the stacks of a token.

use std::sync::Arc;

use cluster_types::{Route, Scheme, ServiceSpec, TokenLimits};

use super::Scope;
use crate::planning::release::tests::{begin_deploy, cluster, finish, stack_of_images};
use crate::testbed::Testbed;

fn limits(stack: &str, domains: &[&str]) -> Option<Arc<TokenLimits>> {
    Some(Arc::new(TokenLimits {
        stacks: vec![stack.to_owned()],
        domains: domains.iter().map(ToString::to_string).collect(),
        ..TokenLimits::default()
    }))
}

/// Returns a cluster with the stacks `shop` and `shop-test`, which routes `*.test`.
fn two_stacks() -> Testbed {
    let mut bed = cluster();
    for name in ["shop", "shop-test"] {
        let mut stack = stack_of_images(name, &[("db", "db:1")]);
        stack.services[0].spec.routes.extend((name == "shop-test").then(|| Route { port: 80, ..Route::new(Scheme::Http, "*.test") }));
        begin_deploy(&mut bed, &stack);
        finish(&mut bed);
    }
    bed
}

#[test]
fn a_name_belongs_to_the_longest_stack_that_it_begins_with() {
    let view = two_stacks().view();
    let names = ["shop_data", "shop-web", "shop/web", "shop-test_data", "shop-test-db", "shopping"];
    assert_eq!(names.map(|name| Scope::new(&view, limits("shop", &[])).has_volume(name)), [true, true, true, false, false, false]);
    assert_eq!(names.map(|name| Scope::new(&view, limits("shop-*", &[])).has_volume(name)), [false, false, false, true, true, false]);
    assert_eq!(["shop-pr-1-web", "shop-web"].map(|name| Scope::new(&view, limits("shop-pr-*", &[])).has_name(name)), [true, false]);
    assert_eq!(names.map(|name| Scope::new(&view, None).has_volume(name)), [true; 6]);
}

#[test]
fn a_service_reaches_no_volume_network_or_host_name_of_another_stack() {
    let view = two_stacks().view();
    let [own, other] = ["shop-db", "shop-test-db"].map(|name| &view.service_by_name(name).unwrap().spec);
    let is_allowed = |domains: &[&str], change: &dyn Fn(&mut ServiceSpec)| {
        let mut spec = ServiceSpec::clone(own);
        change(&mut spec);
        Scope::new(&view, limits("shop", domains)).check_spec(&spec).is_ok()
    };
    assert!(is_allowed(&[], &|_| ()));
    assert!(!is_allowed(&[], &|spec| spec.task.container.mounts.clone_from(&other.task.container.mounts)));
    assert!(!is_allowed(&[], &|spec| spec.task.networks.clone_from(&other.task.networks)));
    assert!(!is_allowed(&[], &|spec| spec.labels.clone_from(&other.labels)));
    let may_route = |domains: &[&str], host: &str| is_allowed(domains, &|spec| spec.routes.push(Route::new(Scheme::Http, host)));
    let hosts = ["a.example", "a.test", "*.test"];
    assert_eq!(hosts.map(|host| may_route(&[], host)), [true, false, false]);
    assert_eq!(hosts.map(|host| may_route(&["a.test"], host)), [false, true, false]);
}

#[test]
fn the_data_of_a_stack_with_a_longer_name_stays_out_of_reach_without_that_stack() {
    let view = two_stacks().view();
    let names = ["shop_pg_data", "shop-data", "shop-wiki_data"];
    assert_eq!(names.map(|name| Scope::new(&view, limits("shop", &[])).has_volume(name)), [true, true, false]);
}
