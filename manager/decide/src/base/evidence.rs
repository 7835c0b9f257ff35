//! What nodes have replied to the questions of this leader's passes. It exists only in the leader's
//! memory: conclusions and timers are in the state, and a new leader asks again.

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_state::View;
use cluster_types::evidence::{Answer, PathKey, PathReport, Question, Reply, TrafficQuery, TrafficReport};
use cluster_types::route::ResponseStats;
use cluster_types::verdict::Verdict;
use cluster_types::{NodeId, ServiceId, TaskId, Timestamp, Version};

/// The most replies that are kept about one topic, and about the admission of one task.
const MAX_REPLIES: usize = 32;
const MAX_ADMISSION_REPLIES: usize = 6;

/// How long a series of replies is kept after its last one.
const MAX_AGE: std::time::Duration = std::time::Duration::from_secs(60);

/// The most failing paths that are kept for one service.
const MAX_PATHS: usize = 8;

/// A question that a pass needs answered.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Inquiry {
    /// The service that is judged, and what the reply is for. Only one such inquiry may be open at a time.
    pub topic: (ServiceId, Topic),
    /// The node to ask.
    pub node: NodeId,
    /// The question.
    pub question: Question,
}

/// What a reply is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Topic {
    /// Whether a new task answers well enough to get traffic.
    Admission(TaskId),
    /// How the version that is being replaced answers.
    Baseline,
    /// How the replicas answer during their probation.
    Watch,
    /// How one party answers a request that has failed.
    Replay {
        /// The log index at which the comparison began.
        comparison: Version,
        /// The request, or `None` for that of the probes.
        path: Option<PathKey>,
        /// The party.
        party: Party,
    },
    /// What the new version has written during the comparison that began at a log index.
    Output(Version),
    /// Whether the service's data has changed.
    Changes,
}

/// A container that gets a replayed request. The earlier version gets it once for each of the others.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Party {
    /// A replica of the new version.
    Replica,
    /// The earlier version, at the same time as the replica.
    EarlierWithReplica,
    /// A fresh container of the new version.
    Fresh,
    /// The earlier version, at the same time as the fresh container.
    EarlierWithFresh,
}

/// One reply.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Observation {
    /// Its position among all replies about its topic, starting at 1.
    pub(crate) number: u64,
    pub(crate) asked: Timestamp,
    pub(crate) received: Timestamp,
    pub(crate) reply: Reply,
}

impl Observation {
    /// Returns the result of a probe, unless the node could not send it.
    pub(crate) fn answer(&self) -> Option<Answer> {
        match self.reply {
            Reply::Answer { answer, .. } => Some(answer),
            _ => None,
        }
    }

    pub(crate) fn output(&self) -> &str {
        match &self.reply {
            Reply::Answer { output, .. } | Reply::Output(output) => output,
            _ => "",
        }
    }
}

/// What the routers have reported about one service.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Traffic {
    /// The first revision of the version that the reports are about.
    pub(crate) first_new: u64,
    /// When the first and the latest reports were requested.
    pub(crate) since: Timestamp,
    pub(crate) at: Timestamp,
    pub(crate) paths: Vec<PathReport>,
    /// When that version last answered without a server error.
    pub(crate) last_success: Option<Timestamp>,
    /// The attempts with that version and with earlier ones since the first report.
    pub(crate) new: ResponseStats,
    pub(crate) old: ResponseStats,
    /// The totals of each node's last report.
    totals: BTreeMap<NodeId, (ResponseStats, ResponseStats)>,
}

/// The replies of the nodes.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Evidence {
    replies: BTreeMap<(ServiceId, Topic), Arc<Vec<Observation>>>,
    traffic: BTreeMap<ServiceId, Arc<Traffic>>,
}

impl Evidence {
    /// Adds the reply to an inquiry.
    pub fn record(&mut self, topic: (ServiceId, Topic), (asked, received): (Timestamp, Timestamp), reply: Reply) {
        let replies = Arc::make_mut(self.replies.entry(topic).or_default());
        let number = replies.last().map_or(1, |last| last.number + 1);
        let kept = if matches!(topic.1, Topic::Admission(_)) { MAX_ADMISSION_REPLIES - 1 } else { MAX_REPLIES - 1 };
        replies.drain(..replies.len().saturating_sub(kept));
        replies.push(Observation { number, asked, received, reply });
    }

    /// Adds the reports with which the routers have answered one query. Returns whether the judge must see them at once.
    pub fn record_traffic(&mut self, query: &TrafficQuery, at: Timestamp, reports: &[(NodeId, &TrafficReport)]) -> bool {
        let traffic = Arc::make_mut(self.traffic.entry(query.service).or_default());
        if traffic.first_new != query.first_new {
            *traffic = Traffic { first_new: query.first_new, since: at, ..Traffic::default() };
        }
        let mut paths: BTreeMap<PathKey, PathReport> = BTreeMap::new();
        for (node, report) in reports {
            // A node's first report only sets the point from which its attempts are counted.
            if let Some((new, old)) = traffic.totals.insert(*node, (report.new, report.old)) {
                traffic.new = traffic.new.merged(&report.new.since(&new));
                traffic.old = traffic.old.merged(&report.old.since(&old));
            }
            traffic.last_success = traffic.last_success.max(report.last_success.map(|ago| at.minus(ago)));
            for path in report.paths.iter().take(MAX_PATHS) {
                paths.entry(path.key).and_modify(|sum| add(sum, path)).or_insert_with(|| path.clone());
            }
        }
        (traffic.at, traffic.paths) = (at, paths.into_values().collect());
        traffic.paths.sort_by_key(|path| std::cmp::Reverse((path.before.succeeded > 0, path.now.failed)));
        traffic.paths.truncate(MAX_PATHS);
        !traffic.paths.is_empty() || query.diversion.is_some()
    }

    /// Drops what no judgment needs any more.
    pub fn forget_settled(&mut self, view: &View, now: Timestamp) {
        let is_open = |id: ServiceId| {
            let Some(service) = view.service(id) else { return false };
            let is_updating = service.update.as_ref().is_some_and(|update| !update.state.is_completed());
            is_updating || service.judgment.as_ref().is_some_and(|judgment| judgment.verdict != Verdict::Proven)
        };
        self.replies.retain(|(service, topic), replies| match topic {
            Topic::Admission(task) => is_open(*service) && view.task(*task).is_some(),
            Topic::Baseline => is_open(*service),
            Topic::Watch | Topic::Replay { .. } | Topic::Output(_) | Topic::Changes => {
                replies.last().is_some_and(|last| now.since(last.received) < MAX_AGE)
            }
        });
        self.traffic.retain(|_, traffic| now.since(traffic.at) < MAX_AGE);
    }

    /// Returns the latest replies about a topic, the oldest first.
    pub(crate) fn replies(&self, service: ServiceId, topic: Topic) -> Arc<Vec<Observation>> {
        self.replies.get(&(service, topic)).cloned().unwrap_or_default()
    }

    /// Returns the latest reports about a service, whichever version they are about.
    pub(crate) fn latest_traffic(&self, service: ServiceId) -> Option<Arc<Traffic>> {
        self.traffic.get(&service).cloned()
    }

    pub(crate) fn traffic(&self, query: &TrafficQuery) -> Option<Arc<Traffic>> {
        self.traffic.get(&query.service).filter(|traffic| traffic.first_new == query.first_new).cloned()
    }
}

fn add(sum: &mut PathReport, path: &PathReport) {
    if path.failed_ago < sum.failed_ago {
        (sum.failed_ago, sum.status) = (path.failed_ago, path.status);
        sum.example.clone_from(&path.example);
    }
    sum.proven = sum.proven.take().or_else(|| path.proven.clone());
    sum.broken_ago = sum.broken_ago.into_iter().chain(path.broken_ago).min();
    sum.streak = sum.streak.saturating_add(path.streak);
    (sum.now, sum.before) = (sum.now.plus(path.now), sum.before.plus(path.before));
    (sum.current, sum.earlier) = (sum.current.plus(path.current), sum.earlier.plus(path.earlier));
}
