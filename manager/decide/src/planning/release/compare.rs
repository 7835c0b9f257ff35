//! Lists the differences between the services of two releases.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cluster_types::ServiceSpec;

use crate::planning::fields::changes;
use crate::planning::stack::StepAction;

type Specs = BTreeMap<String, Arc<ServiceSpec>>;

/// Returns what happens to each service on the way from the `old` specs to the `new` ones.
#[must_use]
pub fn compare<'s>(old: &'s Specs, new: &'s Specs) -> Vec<(&'s str, StepAction)> {
    let step = |name: &'s String| {
        let action = match (old.get(name), new.get(name)) {
            (Some(old), Some(new)) => StepAction::Update(Some(changes(Some(old), new)).filter(|fields| !fields.is_empty())?),
            (None, _) => StepAction::Create,
            (_, None) => StepAction::Remove,
        };
        Some((name.as_str(), action))
    };
    BTreeSet::from_iter(old.keys().chain(new.keys())).into_iter().filter_map(step).collect()
}
