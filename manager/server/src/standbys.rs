//! What the leader has heard about the volumes with a standby. It exists only in memory, and each term starts without it.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use cluster_decide::storage::standby::Facts;
use cluster_fencing::{Arbiter, Moment};
use cluster_state::View;
use cluster_types::standby::{NodeReport, StandbySet};
use cluster_types::{NamedId, NodeId};
use tokio::sync::Notify;

/// How long a node's report counts. A node reports once per second.
const REPORT_LIFETIME: Duration = Duration::from_secs(5);
/// How long a node that cannot store a standby is left alone.
const UNFIT_LIFETIME: Duration = Duration::from_secs(30);

/// The leader's knowledge of all sets.
#[derive(Default)]
pub(crate) struct Standbys {
    known: Mutex<Option<Knowledge>>,
    /// Notified when a node has reported something.
    pub(crate) news: Notify,
}

/// The knowledge of one term.
pub(crate) struct Knowledge {
    term: u64,
    /// The origin of the clock. A clock that stops while the host is suspended only makes the leader wait longer.
    origin: Instant,
    sets: BTreeMap<NamedId, SetKnowledge>,
    unfit: BTreeMap<NodeId, (Instant, String)>,
}

/// The knowledge of one set.
pub(crate) struct SetKnowledge {
    pub(crate) arbiter: Arbiter,
    reports: BTreeMap<NodeId, (Instant, NodeReport)>,
    /// The node to which a user is moving the set. It counts while the request holds the other reference.
    pub(crate) destination: std::sync::Weak<NodeId>,
}

impl Standbys {
    /// Uses the knowledge of a term with the current state, unless a later term has begun. The state is read under the
    /// lock, so that no lease is granted for an older record than one that a decision has seen.
    pub(crate) fn with<T>(&self, term: u64, view: impl FnOnce() -> Arc<View>, work: impl FnOnce(&mut Knowledge, &View) -> T) -> Option<T> {
        let mut known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        known.take_if(|known| known.term < term);
        let known = known.get_or_insert_with(|| Knowledge { term, origin: Instant::now(), sets: BTreeMap::new(), unfit: BTreeMap::new() });
        let view = view();
        known.sets.retain(|id, _| view.named(*id).is_some());
        (known.term == term).then(|| work(known, &view))
    }
}

impl Knowledge {
    pub(crate) fn now(&self) -> Moment {
        Moment { boot: 0, uptime: self.origin.elapsed() }
    }

    pub(crate) fn set(&mut self, id: NamedId) -> &mut SetKnowledge {
        let arbiter = Arbiter::new(self.now());
        self.sets.entry(id).or_insert_with(|| SetKnowledge { arbiter, reports: BTreeMap::new(), destination: Default::default() })
    }

    pub(crate) fn record_report(&mut self, node: NodeId, report: NodeReport) {
        self.set(report.id).reports.insert(node, (Instant::now(), report));
    }

    /// Records whether a node can store standby volumes.
    pub(crate) fn record_fitness(&mut self, node: NodeId, error: Option<String>) {
        self.unfit.remove(&node);
        self.unfit.extend(error.map(|error| (node, (Instant::now(), error))));
    }

    pub(crate) fn facts(&mut self, id: NamedId, set: &StandbySet) -> Facts {
        self.unfit.retain(|_, (at, _)| at.elapsed() < UNFIT_LIFETIME);
        let unfit = self.unfit.iter().map(|(node, (_, error))| (*node, error.clone())).collect();
        self.set(id).reports.retain(|_, (at, _)| at.elapsed() < REPORT_LIFETIME);
        let (now, known) = (self.now(), self.set(id));
        let has_older_copy = known.arbiter.has_older_copy(&set.pair);
        Facts {
            has_older_copy,
            step: known.arbiter.decide(&set.pair, now),
            is_standby_silent: known.arbiter.may_replace_standby(&set.pair, now),
            reports: known.reports.iter().map(|(node, (_, report))| (*node, report.clone())).collect(),
            lag: known.arbiter.lag(&set.pair, now).filter(|_| !has_older_copy),
            has_copy: known.arbiter.has_copy(&set.pair, now),
            unfit,
            destination: known.destination.upgrade().map(|node| *node),
        }
    }
}
