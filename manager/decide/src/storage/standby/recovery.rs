//! Compares a record with what its nodes know. After a recovery, they can have gone further than it.

use cluster_types::standby::{Pair, Stage, StandbySet};
use cluster_types::{Change, NodeId};

use super::Case;

impl Case<'_> {
    /// Renews or ends a record from before a recovery. Either lets the recorded owner write without its standby's consent,
    /// so it waits for both nodes of the latest pair: only the owner knows its standby, and only that knows of a takeover.
    pub(super) fn confirm(&self) -> Option<Vec<Change>> {
        let latest = self.later_pair().unwrap_or(self.set.pair);
        let is_silent = |node: &NodeId| self.view.node(*node).is_some() && !self.facts.reports.contains_key(node);
        let silent = Vec::from_iter([latest.owner].into_iter().chain(latest.standby).filter(is_silent));
        if latest.owner != self.set.pair.owner || silent.is_empty() {
            let renew = || self.update(StandbySet { since: self.now.max(self.view.time()), ..self.set.clone() });
            return self.follow_nodes().or_else(|| self.follow_volumes()).or_else(|| Some(renew()));
        }
        // A node keeps reporting only while it gets an order.
        let (known, mut set) = (self.set.nodes(), self.set.clone());
        set.former.extend(silent.iter().chain(self.facts.reports.keys()).filter(|node| !known.contains(node)));
        self.follow_volumes().or_else(|| (set != *self.set).then(|| self.update(set)))
    }

    /// Ends the set if the nodes have gone further than the record. It ends with their latest pair, so that only the last
    /// owner's data keeps the volumes' generations.
    pub(super) fn follow_nodes(&self) -> Option<Vec<Change>> {
        let set = StandbySet { pair: self.later_pair()?, former: self.set.nodes(), ..self.set.clone() };
        Some(self.update(self.begin(Stage::Ended { keeps_copies: true }, set)))
    }

    fn later_pair(&self) -> Option<Pair> {
        let reported = self.facts.reports.values().map(|report| report.pair);
        reported.filter(|pair| pair.epoch >= self.set.pair.epoch && *pair != self.set.pair).max_by_key(|pair| pair.epoch)
    }
}
