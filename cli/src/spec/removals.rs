//! Handles the `--*-rm` flags of an update. Removing something that does not exist is an error that
//! lists the existing items, so that a mistyped port, for example, does not silently stay open.

use std::collections::BTreeMap;
use std::fmt::Display;

use cluster_client::{Exit, Failure};

/// The maximum number of items listed in an error.
const MAX_LISTED_ITEMS: usize = 20;

/// Removes the items that match an entry of `gone`. Every entry must match at least one item.
pub(super) fn remove_items<T, G: Display>(
    items: &mut Vec<T>,
    flag: &str,
    gone: &[G],
    means: impl Fn(&G, &T) -> bool,
    word: impl Fn(&T) -> String,
) -> Result<(), Failure> {
    if let Some(missing) = gone.iter().find(|gone| !items.iter().any(|item| means(gone, item))) {
        return Err(no_match(flag, missing, items.iter().map(word)));
    }
    items.retain(|item| !gone.iter().any(|gone| means(gone, item)));
    Ok(())
}

/// Removes keys from a map. Every key must exist.
pub(crate) fn remove_keys<V>(items: &mut BTreeMap<String, V>, flag: &str, gone: &[String]) -> Result<(), Failure> {
    if let Some(missing) = gone.iter().find(|key| !items.contains_key(*key)) {
        return Err(no_match(flag, missing, items.keys().cloned()));
    }
    items.retain(|key, _| !gone.contains(key));
    Ok(())
}

/// Returns the error for a removal that matches nothing.
pub(super) fn no_match(flag: &str, missing: &impl Display, has: impl Iterator<Item = String>) -> Failure {
    let has: Vec<String> = has.collect();
    let more = if has.len() > MAX_LISTED_ITEMS { format!(" and {} more", has.len() - MAX_LISTED_ITEMS) } else { String::new() };
    let has = has.into_iter().take(MAX_LISTED_ITEMS).collect::<Vec<_>>().join(", ");
    let has = if has.is_empty() { "current values: none".to_owned() } else { format!("current values: {has}{more}") };
    Failure::usage(format!("--{flag} {missing}: no such entry")).exit(Exit::NotFound).cause(has).note("Nothing was changed.")
}
