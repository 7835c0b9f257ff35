//! Marks the networks, secrets and configs that have left a stack, and unmarks those that are back.
//! The `prune` step of the leader loop removes marked objects later.

use std::sync::Arc;

use cluster_state::View;
use cluster_types::{Change, Named, NamedContent, NamedKind, Network, NetworkSpec, OBSOLETE_LABEL, Object, VersionedFile, stack_of};

use super::StackSpec;
use crate::base::stack_objects::{belongs_to, candidates, labels, uses};

/// Returns the label changes for a deploy. `view` already includes the deploy's other changes.
pub(super) fn marks(view: &View, desired: &StackSpec) -> Vec<Change> {
    let is_own = |object: &Object| labels(object).and_then(stack_of) == Some(&desired.name);
    candidates(view).filter(is_own).filter_map(|object| relabel(&object, has_left(view, desired, &object))).collect()
}

/// Returns whether the deploy prunes an object. An object that the stack's services use stays even
/// if it is not listed, because it may be external or a config that initialized a volume.
fn has_left(view: &View, desired: &StackSpec, object: &Object) -> bool {
    let Some(files) = &desired.prune_except else { return false };
    let is_listed_network = |network: &Network| desired.networks.iter().any(|listed| listed.name == network.spec.name);
    let is_listed_file =
        |named: &Named| files.iter().any(|(kind, name)| named.content.kind() == NamedKind::File(*kind) && *name == named.name);
    !object.network().is_some_and(is_listed_network)
        && !object.object().is_some_and(is_listed_file)
        && !view.services().any(|service| belongs_to(service, &desired.name) && uses(&service.spec, object.key()))
}

/// Returns the change that sets or clears the obsolete label, or `None` if the label is already
/// correct.
pub(super) fn relabel(object: &Object, is_obsolete: bool) -> Option<Change> {
    let mut labels = labels(object).filter(|labels| labels.contains_key(OBSOLETE_LABEL) != is_obsolete)?.clone();
    if labels.remove(OBSOLETE_LABEL).is_none() {
        labels.insert(OBSOLETE_LABEL.to_owned(), "true".to_owned());
    }
    if let Some(network) = object.network() {
        let relabeled = Network { spec: NetworkSpec { labels, ..network.spec.clone() }, ..network.clone() };
        return Some(Change::Update { object: Object::Network(Arc::new(relabeled)), expect: network.meta.version });
    }
    let named = object.object()?;
    // Omit the versions. An update keeps the stored versions anyway, and this avoids writing the
    // secret's data to the log again.
    let file = named.content.values()?;
    let content = NamedContent::Value(VersionedFile { kind: file.kind, is_template: file.is_template, versions: Vec::new() });
    Some(Change::Update { object: Object::Named(Arc::new(Named { labels, content, ..named.clone() })), expect: named.meta.version })
}
