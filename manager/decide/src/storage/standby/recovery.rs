//! Compares a record with what its nodes know. After a recovery, they can have gone further than it.

use cluster_types::standby::{Freshness, Pair, Stage, StandbySet, Step};
use cluster_types::{Change, NodeId};

use super::Case;
use crate::queries::standbys::witnesses;

impl Case<'_> {
    /// Renews or ends a record from before a recovery. Either lets a task start on one of the copies, so it waits for both
    /// nodes of the latest pair: only the owner knows its standby, and only that knows of a takeover.
    pub(super) fn confirm(&self) -> Option<Vec<Change>> {
        let mut set = StandbySet { later: self.later_pair(), ..self.set.clone() };
        let is_silent = |node: &NodeId| !self.facts.reports.contains_key(node);
        let silent = Vec::from_iter(witnesses(self.view, &set).into_iter().filter(is_silent));
        if silent.is_empty() {
            // A removed owner cannot tell for how long it has written without this standby.
            let doubted = self.view.node(set.pair.owner).map_or_else(|| self.after(Step::Mark(Freshness::Behind)), |_| None);
            let renew = || self.update(StandbySet { since: self.now.max(self.view.time()), ..doubted.unwrap_or(set) });
            // The nodes have forgotten a set that has ended since the recovered state.
            let has_ended = self.facts.reports.get(&self.set.pair.owner).is_some_and(|report| report.lacks_volumes);
            let end = || has_ended.then(|| self.end(true)).or_else(|| self.follow_owner()).or_else(|| self.follow_volumes());
            return self.follow_nodes().or_else(end).or_else(|| Some(renew()));
        }
        // A node keeps reporting only while it gets an order.
        let known = self.set.nodes();
        set.former.extend(silent.iter().chain(self.facts.reports.keys()).filter(|node| !known.contains(node)));
        (set != *self.set).then(|| self.update(set)).or_else(|| self.follow_volumes())
    }

    /// Ends the set if the nodes have gone further than the record. It ends with their latest pair, so that only the last
    /// owner's data keeps the volumes' generations.
    pub(super) fn follow_nodes(&self) -> Option<Vec<Change>> {
        let set = StandbySet { pair: self.later_pair()?, later: None, former: self.set.nodes(), ..self.set.clone() };
        Some(self.update(self.begin(Stage::Ended { keeps_copies: true }, set)))
    }

    fn later_pair(&self) -> Option<Pair> {
        let reported = self.facts.reports.values().map(|report| report.pair);
        let later = reported.filter(|pair| pair.epoch >= self.set.pair.epoch && *pair != self.set.pair);
        later.chain(self.set.later).max_by_key(|pair| pair.epoch)
    }
}
