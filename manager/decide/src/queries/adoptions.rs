//! The adoptions of Docker's stacks that are not over.

use cluster_state::View;
use cluster_types::adoption::{Adoption, Step};
use cluster_types::{Named, NamedKind};

/// Returns the adoptions that are not over.
pub fn open(view: &View) -> impl Iterator<Item = (&Named, &Adoption)> {
    let all = view.named_of(NamedKind::Adoption, "").filter_map(|named| Some((&**named, named.content.adoption()?)));
    all.filter(|(_, adoption)| !adoption.step.is_final())
}

/// Returns the name of the adoption that may have to give a volume back to Docker.
#[must_use]
pub fn needing<'v>(view: &'v View, volume: &str) -> Option<&'v str> {
    open(view).find(|(_, adoption)| adoption.volumes.contains(volume)).map(|(named, _)| named.name.as_str())
}

/// Returns the name of the adoption whose steps need a volume to stay on its node now.
#[must_use]
pub fn passing<'v>(view: &'v View, volume: &str) -> Option<&'v str> {
    let is_passing = |adoption: &Adoption| adoption.volumes.contains(volume) && !matches!(adoption.step, Step::Switched | Step::Finish);
    open(view).find(|(_, adoption)| is_passing(adoption)).map(|(named, _)| named.name.as_str())
}

/// Returns the step of the adoption that keeps a stack out of the cluster, because Docker has its data or is about to.
#[must_use]
pub fn excluding(view: &View, stack: &str) -> Option<Step> {
    let step = of_stack(view, stack)?.step;
    (step < Step::Start || step.is_return()).then_some(step)
}

/// Returns the last adoption of a stack, unless it has been forgotten.
pub(crate) fn of_stack<'v>(view: &'v View, stack: &str) -> Option<&'v Adoption> {
    let ended = view.named_by_name(NamedKind::Adoption, stack).and_then(|named| named.content.adoption());
    open(view).map(|(_, adoption)| adoption).chain(ended).find(|adoption| adoption.stacks.contains(stack))
}
