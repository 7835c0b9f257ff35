//! Events about the route settings: maintenance pages that are turned on or off.

use cluster_types::{Named, RoutingConfig};

use super::EventDetails;

pub(super) fn describe(named: &Named, before: Option<&Named>) -> Option<EventDetails> {
    let shown = |named: &Named| -> Vec<String> {
        let pages = named.content.routing().into_iter().flat_map(|routing: &RoutingConfig| &routing.maintenance);
        pages.filter(|page| page.is_on).map(|page| page.scope.to_string()).collect()
    };
    let (old, new) = (before.map(shown).unwrap_or_default(), shown(named));
    let on = new.iter().filter(|scope| !old.contains(scope)).map(|scope| format!("on for {scope}"));
    let off = old.iter().filter(|scope| !new.contains(scope)).map(|scope| format!("off for {scope}"));
    let (changes, by) = (on.chain(off).collect::<Vec<_>>().join(", "), &named.author.by);
    (!changes.is_empty()).then(|| EventDetails::new("update", format!("turned {changes} by {by}")).with("by", by))
}
