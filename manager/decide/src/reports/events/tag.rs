//! Image tag events: created, moved to another image and removed.

use cluster_types::Tag;

use super::EventDetails;

pub(super) fn describe(tag: &Tag, is_new: bool, is_gone: bool) -> Option<EventDetails> {
    let told = match (is_new, is_gone) {
        (_, true) => EventDetails::new("remove", "removed"),
        (true, _) => EventDetails::new("create", "created"),
        (false, _) => EventDetails::new("update", "now points to a new image"),
    };
    Some(told.with("digest", &tag.digest))
}
