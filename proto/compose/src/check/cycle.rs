//! Detects dependency cycles, in which no service could ever start.

use std::collections::{BTreeMap, BTreeSet};

use super::Checker;

impl Checker<'_> {
    /// Reports one dependency cycle, if there is any.
    pub(super) fn cycles(&mut self) {
        let services = &self.project.services;
        // Topological sort: `waiting` counts the unresolved dependencies of each service.
        let needs = |name: &str| {
            services.get(name).into_iter().flat_map(|service| service.depends_on.keys()).filter(|other| services.contains_key(*other))
        };
        let mut waiting: BTreeMap<&str, usize> = services.keys().map(|name| (name.as_str(), needs(name).count())).collect();
        let mut wanted: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        services.keys().for_each(|name| needs(name).for_each(|other| wanted.entry(other).or_default().push(name)));
        let mut free: Vec<&str> = waiting.iter().filter(|(_, count)| **count == 0).map(|(name, _)| *name).collect();
        while let Some(name) = free.pop() {
            waiting.remove(name);
            for other in wanted.get(name).into_iter().flatten() {
                let Some(count) = waiting.get_mut(other) else { continue };
                *count -= 1;
                if *count == 0 {
                    free.push(other);
                }
            }
        }
        // Every remaining service depends on another remaining one, so following dependencies from
        // any of them reaches a cycle.
        let Some(mut name) = waiting.keys().next().copied() else { return };
        let (mut way, mut seen) = (Vec::new(), BTreeSet::new());
        while seen.insert(name) {
            way.push(name);
            let Some(next) = needs(name).find(|other| waiting.contains_key(other.as_str())) else { return };
            name = next;
        }
        let circle: Vec<&str> = way.iter().skip_while(|other| **other != name).copied().chain([name]).collect();
        let last = circle.iter().rev().nth(1).copied().unwrap_or(name);
        self.error(&format!("services.{last}.depends_on.{name}"), format!("dependency cycle detected: {}", circle.join(" -> ")), None);
    }
}
