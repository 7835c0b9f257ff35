//! Image tag events: created, moved to another image and removed.

use cluster_types::Tag;

use super::Told;

pub(super) fn tell(tag: &Tag, is_new: bool, is_gone: bool) -> Option<Told> {
    let told = match (is_new, is_gone) {
        (_, true) => Told::new("remove", "removed"),
        (true, _) => Told::new("create", "created"),
        (false, _) => Told::new("update", "now points to a new image"),
    };
    Some(told.with("digest", &tag.digest))
}
