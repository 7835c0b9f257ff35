//! Tests of the names, the isolation and the expiry of previews.

use std::time::Duration;

use cluster_types::{Author, NamedKind, Route, Scheme};

use super::{Elapsed, PreviewOptions, check_name, expire, record};
use crate::planning::release::tests::{begin_deploy, cluster, finish, seed, stack_of_images};
use crate::planning::stack::{self, StackSpec};
use crate::testbed::{Testbed, ingress_port};

const LIFE: Duration = Duration::from_secs(3600);

fn options(domain: &str) -> PreviewOptions {
    PreviewOptions { project: "shop".to_owned(), life: LIFE, domain: domain.to_owned(), sleep_after: "5m".to_owned() }
}

fn with_production() -> Testbed {
    let mut bed = cluster();
    begin_deploy(&mut bed, &stack_of_images("shop", &[("db", "db:1")]));
    finish(&mut bed);
    bed
}

fn deploy_preview(bed: &mut Testbed, mut desired: StackSpec) -> Result<(), String> {
    desired.mark_preview_volumes();
    let (view, author) = (bed.view(), Author::default());
    let mut plan = stack::plan(&view, &desired, &author, seed(bed)).unwrap();
    record(&view, &desired.name, &mut plan, &options(""), &author, (bed.now, seed(bed))).map_err(|refusal| refusal.what)?;
    bed.apply(plan.changes);
    bed.settle();
    Ok(())
}

#[test]
fn a_preview_has_its_own_host_names_and_no_published_port() {
    let hosts = |domain: &str| {
        let mut stack = stack_of_images("pr-1", &[("web", "web:1")]);
        stack.services[0].spec.routes = ["api.shop.test", "shop.test"].map(|host| Route::new(Scheme::Https, host)).into();
        stack.services[0].spec.ports.push(ingress_port(8080));
        stack.make_preview(&options(domain)).unwrap();
        assert_eq!(stack.services[0].spec.ports, []);
        Vec::from_iter(stack.services[0].spec.routes.iter().map(|route| route.host.clone()))
    };
    assert_eq!(hosts(""), ["pr-1.api.shop.test", "pr-1.shop.test"]);
    assert_eq!(hosts("dev.test"), ["pr-1-api.dev.test", "pr-1.dev.test"]);
}

#[test]
fn a_preview_takes_neither_the_name_nor_the_volume_of_a_stack() {
    let mut bed = with_production();
    let mut sharing = stack_of_images("pr-1", &[("db", "db:1")]);
    sharing.services[0].spec.task.container.mounts.clone_from(&bed.view().service_by_name("shop-db").unwrap().spec.task.container.mounts);
    assert_eq!(deploy_preview(&mut bed, sharing), Err("the preview's service pr-1-db may not use the volume shop_data".to_owned()));
    deploy_preview(&mut bed, stack_of_images("pr-1", &[("db", "db:1")])).unwrap();
    let (view, other) = (bed.view(), PreviewOptions { project: "blog".to_owned(), ..options("") });
    assert_eq!(["shop", "pr-1", "pr-2"].map(|name| check_name(&view, name, Some(&other)).is_ok()), [false, false, true]);
    assert_eq!(["shop", "pr-1"].map(|name| check_name(&view, name, None).is_ok()), [true, false]);
}

#[test]
fn expiry_removes_only_the_preview() {
    let mut bed = with_production();
    deploy_preview(&mut bed, stack_of_images("shop-pr", &[("db", "db:1")])).unwrap();
    assert!(!expire(&bed.view(), bed.now, Elapsed::default()).is_busy);
    bed.advance(LIFE);
    expire(&bed.view(), bed.now, Elapsed::default()).closings.into_iter().for_each(|changes| bed.apply(changes));
    bed.settle();
    let (view, expiry) = (bed.view(), expire(&bed.view(), bed.now, Elapsed::default()));
    assert_eq!(Vec::from_iter(view.services().map(|it| it.spec.name.as_str())), ["shop-db"]);
    assert_eq!(Vec::from_iter(expiry.volumes.iter().map(|id| view.named(*id).unwrap().name.as_str())), ["shop-pr_data"]);
    assert_eq!((expiry.removals.len(), view.named_of(NamedKind::Volume, "").count()), (1, 2));
}

#[test]
fn a_jump_of_the_time_neither_removes_a_preview_nor_keeps_it_for_days() {
    let (mut bed, jump) = (with_production(), 96 * LIFE);
    let right = bed.now;
    deploy_preview(&mut bed, stack_of_images("pr-1", &[("db", "db:1")])).unwrap();
    let ahead = right.plus(jump);
    assert_eq!(expire(&bed.view(), ahead, Elapsed { unproven: jump, steady_since: ahead }).wake_at, Some(ahead.plus(LIFE)));
    assert!(expire(&bed.view(), ahead, Elapsed { steady_since: ahead, ..Elapsed::default() }).is_busy, "two clocks agree");
    bed.now = ahead;
    deploy_preview(&mut bed, stack_of_images("pr-1", &[("db", "db:1")])).unwrap();
    assert_eq!(expire(&bed.view(), right, Elapsed { steady_since: right, ..Elapsed::default() }).wake_at, Some(right.plus(LIFE)));
}
