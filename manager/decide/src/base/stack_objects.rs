//! The objects that can belong to a stack.

use std::collections::BTreeMap;

use cluster_state::View;
use cluster_types::{DEFAULT_NETWORK, FileKind, Object, ObjectKey, Service, ServiceSpec, stack_of};

/// Returns whether a service belongs to a stack.
#[must_use]
pub fn belongs_to(service: &Service, stack: &str) -> bool {
    stack_of(&service.spec.labels) == Some(stack)
}

/// Returns the objects of the kinds that can be pruned. Volumes never are.
pub(crate) fn candidates(view: &View) -> impl Iterator<Item = Object> {
    let networks = view.networks().filter(|network| network.id != DEFAULT_NETWORK).cloned().map(Object::Network);
    let files = [FileKind::Secret, FileKind::Config].into_iter().flat_map(move |kind| view.named_of(kind.into(), ""));
    networks.chain(files.cloned().map(Object::Named))
}

/// Returns the labels of a network or a named object.
pub(crate) fn labels(object: &Object) -> Option<&BTreeMap<String, String>> {
    object.network().map(|network| &network.spec.labels).or(object.object().map(|named| &named.labels))
}

/// Returns whether a spec refers to a network, secret or config.
pub(crate) fn uses(spec: &ServiceSpec, key: ObjectKey) -> bool {
    match key {
        ObjectKey::Network(id) => spec.task.networks.iter().any(|attachment| attachment.network == id),
        ObjectKey::Named(id) => spec.task.container.uses(id),
        ObjectKey::Cluster(_) | ObjectKey::Node(_) | ObjectKey::Service(_) | ObjectKey::Task(_) => false,
    }
}
