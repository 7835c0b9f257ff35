//! Secret and config events: creation, new versions and removal. They never include the content.

use cluster_types::{Content, Named};

use super::Told;

pub(super) fn tell(named: &Named, is_gone: bool) -> Option<Told> {
    let Content::Value(values) = &named.content else { return None };
    let told = match values.newest().map(|value| value.number) {
        _ if is_gone => Told::new("remove", "removed"),
        // The first version is in the same log entry, and produces the event.
        None => return None,
        Some(1) => Told::new("create", "created"),
        Some(number) => Told::new("update", format!("updated to version {number}")).with("version", number),
    };
    Some(told)
}
