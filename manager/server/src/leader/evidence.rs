//! Asks the nodes the questions of the passes, and keeps the replies for the judge. It decides nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use cluster_decide::base::evidence::{Evidence, Inquiry, Topic};
use cluster_decide::base::plan::WATCH_PERIOD;
use cluster_decide::{Dirty, Plan};
use cluster_types::evidence::{PROBE_TIMEOUT, Question, Reply, TrafficQuery};
use cluster_types::{NodeId, ServiceId};
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use tokio::sync::Notify;
use tokio::time::{Instant, MissedTickBehavior};

use crate::core::Core;
use crate::usage;

/// The most inquiries that are open at a time. Each takes one of the manager's slots for questions to nodes.
const MAX_OPEN_INQUIRIES: usize = 64;

/// How long a node may take for an inquiry, and for a report of its router.
const INQUIRY_TIMEOUT: Duration = PROBE_TIMEOUT.saturating_add(Duration::from_secs(5));
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);

/// The delay before a node that has not replied is asked again.
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// The time between two reports of the routers, and the most services in one question.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);
const MAX_SERVICES_PER_REPORT: usize = 32;

/// The open questions, and the replies so far.
#[derive(Debug, Default)]
pub(super) struct EvidenceCollector {
    state: Mutex<Collected>,
    has_inquiries: Notify,
    has_queries: Notify,
    has_news: Notify,
}

#[derive(Debug, Default)]
struct Collected {
    evidence: Arc<Evidence>,
    /// The inquiries that have yet to be sent, and the topics of those that have been.
    waiting: BTreeMap<(ServiceId, Topic), Inquiry>,
    open: BTreeSet<(ServiceId, Topic)>,
    /// The queries to the routers, each with its end.
    watched: BTreeMap<ServiceId, (TrafficQuery, Instant)>,
    /// The services with replies, and with reports, that no pass has seen.
    replied: BTreeSet<ServiceId>,
    reported: BTreeSet<ServiceId>,
}

impl EvidenceCollector {
    /// Returns the evidence for a pass, and adds the services with new evidence to those that it must look at.
    pub(super) fn for_pass(&self, dirty: &mut Dirty) -> Arc<Evidence> {
        let mut state = self.lock();
        std::mem::take(&mut state.replied).into_iter().for_each(|service| dirty.note_reply(service));
        std::mem::take(&mut state.reported).into_iter().for_each(|service| dirty.note_traffic(service));
        Arc::clone(&state.evidence)
    }

    /// Waits until there may be evidence that no pass has seen.
    pub(super) async fn news(&self) {
        self.has_news.notified().await;
    }

    /// Takes over the questions of a plan.
    pub(super) fn request(&self, plan: &mut Plan) {
        let mut state = self.lock();
        for inquiry in std::mem::take(&mut plan.inquiries) {
            // A reply that arrived during the pass may have answered it. The next pass asks again otherwise.
            if !state.open.contains(&inquiry.topic) && !state.replied.contains(&inquiry.topic.0) {
                state.waiting.insert(inquiry.topic, inquiry);
                self.has_inquiries.notify_one();
            }
        }
        for query in std::mem::take(&mut plan.watched) {
            state.watched.insert(query.service, (query, Instant::now() + WATCH_PERIOD));
            self.has_queries.notify_one();
        }
    }

    /// Asks the nodes until the future is dropped.
    pub(super) async fn run(&self, core: &Core) {
        tokio::join!(self.send_inquiries(core), self.collect_reports(core));
    }

    async fn send_inquiries(&self, core: &Core) {
        let mut open = FuturesUnordered::new();
        loop {
            while let Some(inquiry) = (open.len() < MAX_OPEN_INQUIRIES).then(|| self.next_inquiry()).flatten() {
                open.push(self.send(core, inquiry));
            }
            tokio::select! {
                Some(()) = open.next() => {}
                () = self.has_inquiries.notified() => {}
            }
        }
    }

    fn next_inquiry(&self) -> Option<Inquiry> {
        let mut state = self.lock();
        let (topic, inquiry) = state.waiting.pop_first()?;
        state.open.insert(topic);
        Some(inquiry)
    }

    async fn send(&self, core: &Core, Inquiry { topic, node, question }: Inquiry) {
        let asked = core.clock.now();
        let reply = usage::inquire(core, &[node], &question, INQUIRY_TIMEOUT).await.pop();
        if reply.is_none() {
            tokio::time::sleep(RETRY_DELAY).await;
        }
        let mut state = self.lock();
        if let Some((_, reply)) = reply {
            Arc::make_mut(&mut state.evidence).record(topic, (asked, core.clock.now()), reply);
        }
        state.open.remove(&topic);
        state.replied.insert(topic.0);
        self.has_news.notify_one();
        self.has_queries.notify_one();
    }

    async fn collect_reports(&self, core: &Core) {
        let mut ticks = tokio::time::interval(REPORT_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            let (view, queries) = (core.raft.view(), self.current_queries(core));
            let routers = Vec::from_iter(view.nodes().filter(|node| node.spec.serves_routes()).map(|node| node.id));
            futures::future::join_all(queries.chunks(MAX_SERVICES_PER_REPORT).map(|queries| self.report(core, &routers, queries))).await;
            if queries.is_empty() && *self.lock().evidence == Evidence::default() {
                self.has_queries.notified().await;
            }
        }
    }

    /// Forgets what is no longer needed, and returns the queries that are.
    fn current_queries(&self, core: &Core) -> Vec<TrafficQuery> {
        let (mut state, now) = (self.lock(), Instant::now());
        Arc::make_mut(&mut state.evidence).forget_settled(&core.raft.view(), core.clock.now());
        state.watched.retain(|_, (_, end)| *end > now);
        state.watched.values().map(|(query, _)| query.clone()).collect()
    }

    async fn report(&self, core: &Core, routers: &[NodeId], queries: &[TrafficQuery]) {
        let asked = core.clock.now();
        let replies = usage::inquire(core, routers, &Question::Traffic(queries.to_vec()), REPORT_TIMEOUT).await;
        let all =
            replies.iter().filter_map(|(node, reply)| if let Reply::Traffic(reports) = reply { Some((*node, reports)) } else { None });
        let all = Vec::from_iter(all.flat_map(|(node, reports)| reports.iter().map(move |report| (node, report))));
        let mut state = self.lock();
        for query in queries {
            let reports = Vec::from_iter(all.iter().copied().filter(|(_, report)| report.service == query.service));
            if Arc::make_mut(&mut state.evidence).record_traffic(query, asked, &reports) {
                state.reported.insert(query.service);
                self.has_news.notify_one();
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, Collected> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
