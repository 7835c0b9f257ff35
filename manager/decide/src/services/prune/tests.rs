//! Tests of deploys that drop a secret and a network, followed by the leader's passes.

use std::sync::Arc;

use cluster_types::*;

use crate::planning::stack::{StackService, StackSpec, plan};
use crate::testbed::{Testbed, spec};

fn labels(stack: &str) -> std::collections::BTreeMap<String, String> {
    [(STACK_LABEL.to_owned(), stack.to_owned())].into()
}

fn add_secret(bed: &mut Testbed, number: u128, name: &str, stack: &str) -> FileMount {
    let (id, kind) = (NamedId::from_bits(number), FileKind::Secret);
    let content = NamedContent::Value(VersionedFile { kind, is_template: false, versions: Vec::new() });
    let named = Named { meta: Meta::default(), id, name: name.to_owned(), labels: labels(stack), author: Author::default(), content };
    let write = NamedStep::Write { number: 1, author: Author::default(), data: vec![1].into() };
    bed.apply(vec![Change::Create(Object::Named(Arc::new(named))), Change::Named(id, write)]);
    FileMount { object: id, number: 1, ..FileMount::newest(kind, name, name) }
}

/// Returns the stack with one service in the given network.
fn shop(image: &str, network: &str, secret: Option<FileMount>) -> StackSpec {
    let mut spec = ServiceSpec { labels: labels("shop"), ..spec("shop-web", 1) };
    image.clone_into(&mut spec.task.container.image);
    spec.update.failure_action = FailureAction::Pause;
    let prune_except = Some(secret.iter().map(|mount| (mount.kind, mount.name.clone())).collect());
    spec.task.container.values.extend(secret);
    let attachment = NamedAttachment { network: network.to_owned(), aliases: Vec::new(), address: None };
    StackSpec {
        name: "shop".to_owned(),
        networks: vec![NetworkSpec { name: network.to_owned(), labels: labels("shop"), ..NetworkSpec::default() }],
        services: vec![StackService { spec, networks: vec![attachment], ..StackService::default() }],
        keeps_others: false,
        kept_services: Vec::new(),
        prune_except,
    }
}

fn deploy(bed: &mut Testbed, desired: &StackSpec) {
    let view = bed.view();
    bed.apply(plan(&view, desired, &Author::default(), u128::from(view.index().0)).unwrap().changes);
}

/// Returns a cluster that runs the stack with the secret `key` and the network `old`.
fn running() -> (Testbed, StackSpec) {
    let mut bed = Testbed::new(1);
    let first = shop("web:1", "old", Some(add_secret(&mut bed, 1, "key", "shop")));
    deploy(&mut bed, &first);
    bed.settle();
    (bed, first)
}

fn has_secret(bed: &Testbed, name: &str) -> bool {
    bed.view().named_by_name(FileKind::Secret.into(), name).is_some()
}

/// Returns whether the secret and the network of the first deploy exist.
fn remaining(bed: &Testbed) -> [bool; 2] {
    [has_secret(bed, "key"), bed.view().network_by_name("old").is_some()]
}

#[test]
fn objects_that_left_the_stack_are_removed_after_the_update() {
    let (mut bed, _) = running();
    add_secret(&mut bed, 2, "foreign", "blog");
    deploy(&mut bed, &shop("web:2", "new", None));
    bed.pass();
    assert_eq!(remaining(&bed), [true, true]);
    bed.settle();
    assert_eq!(remaining(&bed), [false, false]);
    assert!(has_secret(&bed, "foreign") && bed.view().network_by_name("new").is_some());
}

#[test]
fn a_failed_update_does_not_prune_objects_needed_for_rollback() {
    let (mut bed, _) = running();
    bed.missing.insert("web:2".to_owned());
    deploy(&mut bed, &shop("web:2", "new", None));
    for _ in 0..30 {
        bed.pass();
        bed.agents();
        bed.advance(std::time::Duration::from_secs(1));
    }
    assert_eq!(remaining(&bed), [true, true]);
}

#[test]
fn a_later_deploy_clears_pending_prune_marks() {
    let (mut bed, first) = running();
    add_secret(&mut bed, 2, "spare", "shop");
    deploy(&mut bed, &first);
    let listed = Some(["key", "spare"].map(|name| (FileKind::Secret, name.to_owned())).to_vec());
    deploy(&mut bed, &StackSpec { prune_except: listed, ..first.clone() });
    bed.settle();
    assert!(has_secret(&bed, "spare"), "it is in the files again");
    deploy(&mut bed, &first);
    deploy(&mut bed, &StackSpec { prune_except: None, ..first.clone() });
    bed.settle();
    assert!(has_secret(&bed, "spare"), "the last deploy does not prune");
    deploy(&mut bed, &first);
    bed.settle();
    assert!(!has_secret(&bed, "spare"));
}

#[test]
fn a_secret_is_not_pruned_while_a_service_outside_the_stack_uses_it() {
    let (mut bed, first) = running();
    let mut outside = spec("outside", 1);
    outside.task.container.values.clone_from(&first.services[0].spec.task.container.values);
    let outside = bed.create(9, outside);
    deploy(&mut bed, &shop("web:2", "new", None));
    bed.settle();
    assert_eq!(remaining(&bed), [true, false]);
    bed.remove(ObjectKey::Service(outside));
    bed.settle();
    assert_eq!(remaining(&bed), [false, false]);
}
