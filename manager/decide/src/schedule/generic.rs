//! A node's generic resources: which instances are free, and which a task gets.
//!
//! A node advertises either named instances or only a count. For a counted kind, the scheduler
//! names the instances with arbitrary numbers. Only the total matters, so a task keeps its instance
//! even if the node's count shrinks below the instance's number. Called by the node set and by
//! `enforce`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cluster_state::Instances;
use cluster_types::{GenericGrant, GenericPool, GenericPools, GenericRequests};

/// The instances in use on a node, by kind. It is copied on write, because a pass reads every node
/// but changes few.
#[derive(Debug, Clone)]
pub(super) enum InstancesInUse {
    /// Shared with the state.
    Known(Arc<Instances>),
    /// A copy that this pass has changed.
    Changed(InstanceNames),
}

/// The names of instances, by kind.
type InstanceNames = BTreeMap<String, BTreeSet<String>>;

/// A kind of resource with too few free instances.
pub(super) struct Shortage {
    pub(super) kind: String,
    pub(super) needs: u64,
    pub(super) free: u64,
}

impl Default for InstancesInUse {
    fn default() -> Self {
        Self::Changed(InstanceNames::new())
    }
}

impl InstancesInUse {
    /// Releases a task's instances.
    pub(super) fn release(&mut self, grant: &GenericGrant) {
        for (kind, names) in grant {
            self.change(|taken| {
                if let Some(taken) = taken.get_mut(kind) {
                    taken.retain(|name| !names.contains(name));
                }
            });
        }
    }

    /// Returns the first kind with too few free instances.
    pub(super) fn shortage(&self, pools: &GenericPools, needs: &GenericRequests) -> Option<Shortage> {
        let free = |kind: &String| pools.get(kind).map_or(0, |pool| self.free(kind, pool));
        let (kind, needs, free) = needs.iter().map(|(kind, needs)| (kind, *needs, free(kind))).find(|(_, needs, free)| free < needs)?;
        Some(Shortage { kind: kind.clone(), needs, free })
    }

    /// Returns the number of free instances of a kind.
    pub(super) fn free(&self, kind: &str, pool: &GenericPool) -> u64 {
        match pool {
            GenericPool::Count(count) => count.saturating_sub(self.count(kind) as u64),
            GenericPool::Named(names) => names.iter().filter(|name| !self.has(kind, name)).count() as u64,
        }
    }

    /// Allocates the first free instances of each kind. The caller must have checked that there are
    /// enough.
    pub(super) fn take(&mut self, pools: &GenericPools, needs: &GenericRequests) -> GenericGrant {
        let mut grant = GenericGrant::new();
        for (kind, count) in needs {
            let count = usize::try_from(*count).unwrap_or(usize::MAX);
            let is_free = |name: &String| !self.has(kind, name);
            let names: Vec<String> = match pools.get(kind) {
                None => Vec::new(),
                Some(GenericPool::Count(_)) => (0_u64..).map(|name| name.to_string()).filter(is_free).take(count).collect(),
                Some(GenericPool::Named(names)) => names.iter().filter(|name| is_free(name)).take(count).cloned().collect(),
            };
            self.change(|taken| taken.entry(kind.clone()).or_default().extend(names.iter().cloned()));
            grant.insert(kind.clone(), names);
        }
        grant
    }

    fn count(&self, kind: &str) -> usize {
        match self {
            Self::Known(taken) => taken.get(kind).map_or(0, BTreeMap::len),
            Self::Changed(taken) => taken.get(kind).map_or(0, BTreeSet::len),
        }
    }

    fn has(&self, kind: &str, name: &str) -> bool {
        match self {
            Self::Known(taken) => taken.get(kind).is_some_and(|names| names.contains_key(name)),
            Self::Changed(taken) => taken.get(kind).is_some_and(|names| names.contains(name)),
        }
    }

    /// Edits this pass's copy, creating it on the first edit.
    fn change(&mut self, edit: impl FnOnce(&mut InstanceNames)) {
        let mut names = match std::mem::take(self) {
            Self::Known(taken) => taken.iter().map(|(kind, names)| (kind.clone(), names.keys().cloned().collect())).collect(),
            Self::Changed(names) => names,
        };
        edit(&mut names);
        *self = Self::Changed(names);
    }
}

/// Counts the instances used by the tasks that stay on a node. If the node has too few, the tasks
/// that were added first keep theirs.
#[derive(Debug, Default)]
pub(crate) struct RetainedInstances(BTreeMap<String, u64>);

impl RetainedInstances {
    /// Adds a task's instances. Fails with the kind if the node no longer has enough of it, or
    /// lacks a named instance.
    pub(crate) fn keep<'a>(&mut self, pools: &GenericPools, grant: &'a GenericGrant) -> Result<(), &'a str> {
        let fits = |(kind, names): &(&String, &Vec<String>)| match pools.get(*kind) {
            None => names.is_empty(),
            Some(GenericPool::Count(count)) => self.0.get(*kind).copied().unwrap_or(0).saturating_add(names.len() as u64) <= *count,
            Some(GenericPool::Named(has)) => names.iter().all(|name| has.contains(name)),
        };
        if let Some((kind, _)) = grant.iter().find(|granted| !fits(granted)) {
            return Err(kind);
        }
        grant.iter().for_each(|(kind, names)| *self.0.entry(kind.clone()).or_default() += names.len() as u64);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use cluster_types::TaskId;

    use super::*;

    fn named(names: &[&str]) -> GenericPool {
        GenericPool::Named(names.iter().map(|name| (*name).to_owned()).collect())
    }

    fn grant(kind: &str, names: &[&str]) -> GenericGrant {
        GenericGrant::from([(kind.to_owned(), names.iter().map(|name| (*name).to_owned()).collect())])
    }

    #[test]
    fn named_instances_are_allocated_in_order_and_reused_after_release() {
        let pools = GenericPools::from([("gpu".to_owned(), named(&["a", "b", "c"]))]);
        let needs = GenericRequests::from([("gpu".to_owned(), 2)]);
        let mut taken = InstancesInUse::default();
        assert_eq!(taken.take(&pools, &needs), grant("gpu", &["a", "b"]));
        let lack = taken.shortage(&pools, &needs).unwrap();
        assert_eq!((lack.kind.as_str(), lack.needs, lack.free), ("gpu", 2, 1));
        taken.release(&grant("gpu", &["a"]));
        assert!(taken.shortage(&pools, &needs).is_none());
        assert_eq!(taken.take(&pools, &needs), grant("gpu", &["a", "c"]));
    }

    #[test]
    fn shared_instance_state_is_copied_on_write() {
        let instances = |names: &[&str]| names.iter().map(|name| ((*name).to_owned(), TaskId::from_bits(7))).collect();
        let known = Arc::new(Instances::from([("gpu".to_owned(), instances(&["a", "c"]))]));
        let pools = GenericPools::from([("gpu".to_owned(), named(&["a", "b", "c", "d"])), ("seat".to_owned(), GenericPool::Count(1))]);
        let mut taken = InstancesInUse::Known(Arc::clone(&known));
        assert_eq!(["gpu", "seat"].map(|kind| taken.free(kind, &pools[kind])), [2, 1]);
        let mut before = taken.clone();
        before.release(&grant("gpu", &["a"]));
        assert_eq!(before.free("gpu", &pools["gpu"]), 3);
        assert_eq!(taken.take(&pools, &GenericRequests::from([("gpu".to_owned(), 1)])), grant("gpu", &["b"]));
        assert_eq!(taken.free("gpu", &pools["gpu"]), 1);
        assert_eq!(known["gpu"], instances(&["a", "c"]), "the shared original is unchanged");
    }

    #[test]
    fn counted_instances_are_numbered() {
        let pools = GenericPools::from([("seat".to_owned(), GenericPool::Count(2))]);
        let needs = GenericRequests::from([("seat".to_owned(), 1)]);
        let mut taken = InstancesInUse::default();
        assert_eq!(taken.take(&pools, &needs), grant("seat", &["0"]));
        assert_eq!(taken.take(&pools, &needs), grant("seat", &["1"]));
        assert!(taken.shortage(&pools, &needs).is_some());
    }

    #[test]
    fn a_shrunken_pool_retains_only_the_allocations_that_still_fit() {
        let pools = GenericPools::from([("gpu".to_owned(), named(&["b"])), ("seat".to_owned(), GenericPool::Count(1))]);
        let mut kept = RetainedInstances::default();
        assert_eq!(kept.keep(&pools, &grant("gpu", &["a"])), Err("gpu"));
        assert_eq!(kept.keep(&pools, &grant("gpu", &["b"])), Ok(()));
        assert_eq!(kept.keep(&pools, &grant("seat", &["7"])), Ok(()), "the instance number is irrelevant");
        assert_eq!(kept.keep(&pools, &grant("seat", &["0"])), Err("seat"));
        assert_eq!(kept.keep(&pools, &grant("disk", &["0"])), Err("disk"));
    }
}
