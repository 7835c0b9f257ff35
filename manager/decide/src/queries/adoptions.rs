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
