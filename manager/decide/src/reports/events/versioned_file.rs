//! Secret and config events: creation, new versions, label changes and removal. They never include
//! the content.

use cluster_types::{Named, NamedContent};

use super::EventDetails;

pub(super) fn describe(named: &Named, before: Option<&Named>, is_gone: bool) -> Option<EventDetails> {
    let NamedContent::Value(values) = &named.content else { return None };
    let told = match values.newest().map(|value| value.number) {
        _ if is_gone => EventDetails::new("remove", "removed"),
        _ if before.is_some_and(|before| before.labels != named.labels) => EventDetails::new("update", "updated: labels"),
        // The object was just created and has no version yet. Its first version follows in the same
        // log entry and produces the `create` event.
        None => return None,
        Some(1) => EventDetails::new("create", "created"),
        Some(number) => EventDetails::new("update", format!("updated to version {number}")).with("version", number),
    };
    Some(told)
}
