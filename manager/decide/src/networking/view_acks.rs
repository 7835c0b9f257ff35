//! Tracks which network view a node has applied. The dispatcher keeps one tracker per session, for
//! [`crate::networking::drain`].
//!
//! A node acknowledges the views that it receives. A state that does not change the view sends
//! nothing and needs no acknowledgment, so a node that has the latest view is current for every
//! state evaluated since. Connection draining relies on this: a task that is no longer in the
//! node's view is out of its data path.

use cluster_types::Version;

/// The versions of the network views that were sent to a node and acknowledged by it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct ViewAcks {
    /// The version of the last view sent.
    sent: Version,
    /// The newest state that was evaluated.
    looked: Version,
    /// The newest version that the node applied.
    acknowledged: Version,
}

impl ViewAcks {
    /// Records that the state at `index` was evaluated. `sends` is true if that produced a new
    /// view.
    pub fn record_evaluation(&mut self, index: Version, sends: bool) {
        self.looked = self.looked.max(index);
        if sends {
            self.sent = self.sent.max(index);
        }
    }

    /// Records that the node applied a view. Versions that have not been sent are ignored.
    pub fn acknowledge(&mut self, version: Version) {
        if version <= self.sent {
            self.acknowledged = self.acknowledged.max(version);
        }
    }

    /// Returns the newest state whose view the node has applied.
    #[must_use]
    pub fn applied(&self) -> Version {
        if self.acknowledged >= self.sent { self.looked } else { self.acknowledged }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_evaluation_without_changes_needs_no_acknowledgment() {
        let mut progress = ViewAcks::default();
        assert_eq!(progress.applied(), Version(0));
        progress.record_evaluation(Version(5), true);
        assert_eq!(progress.applied(), Version(0));
        progress.record_evaluation(Version(7), false);
        progress.acknowledge(Version(5));
        assert_eq!(progress.applied(), Version(7));
        progress.record_evaluation(Version(9), false);
        assert_eq!(progress.applied(), Version(9));
        progress.record_evaluation(Version(10), true);
        assert_eq!(progress.applied(), Version(5));
    }

    #[test]
    fn an_unsent_version_cannot_be_acknowledged() {
        let mut progress = ViewAcks::default();
        progress.record_evaluation(Version(5), true);
        progress.acknowledge(Version(u64::MAX));
        assert_eq!(progress.applied(), Version(0));
    }

    proptest::proptest! {
        /// For a node that applies views in order, the tracker never reports more than the node has
        /// applied.
        #[test]
        fn the_applied_version_never_runs_ahead_of_the_view_the_node_received(steps in proptest::collection::vec((0_u8..4, 1_u64..4), 0..40)) {
            let (mut progress, mut index, mut way, mut has) = (ViewAcks::default(), 0, std::collections::VecDeque::new(), 0);
            // Maps each state to the index at which its view was sent.
            let mut views = std::collections::BTreeMap::from([(0, 0)]);
            for (step, ahead) in steps {
                match step {
                    0 | 1 => {
                        index += ahead;
                        let sends = step == 0;
                        progress.record_evaluation(Version(index), sends);
                        let view = if sends { index } else { *views.last_key_value().unwrap().1 };
                        views.insert(index, view);
                        way.extend(sends.then_some(index));
                    }
                    2 => has = way.pop_front().unwrap_or(has),
                    _ => progress.acknowledge(Version(has)),
                }
                let applied = progress.applied().0;
                proptest::prop_assert!(*views.range(..=applied).next_back().unwrap().1 <= has, "{progress:?} with {has}");
            }
        }
    }
}
