//! Canary analysis. Collects the routers' request counts while canaries wait for a verdict, and
//! proposes the decision of `decide::canary`. The counts are only kept in this leader's memory, so
//! a new leader starts over.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cluster_api::pb;
use cluster_decide::networking::canary::{self, CanaryComparison};
use cluster_raft::StateUpdate;
use cluster_types::route::ResponseStats;
use cluster_types::{Event, Service, ServiceId};
use futures::StreamExt as _;

use crate::core::Core;
use crate::request::IdempotencyKey;
use crate::usage;

/// The interval between samples.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(2);

/// The analysis of the canaries of one update.
struct CanaryAnalysis {
    begun: Instant,
    sides: CanaryComparison,
    /// The last counts reported by each node, by route and revision.
    read: BTreeMap<String, BTreeMap<(String, u64), ResponseStats>>,
}

/// Analyzes canaries until the future is dropped.
pub(super) async fn run(core: &Arc<Core>) {
    let mut trials: BTreeMap<(ServiceId, u64), CanaryAnalysis> = BTreeMap::new();
    loop {
        let (view, mut feed) = core.raft.subscribe();
        // Key by revision, because scaling changes the spec version but keeps the same canaries.
        let keyed = |service: &Arc<Service>| ((service.id, canary::first_revision(&view, service)), Arc::clone(service));
        let waiting: BTreeMap<_, _> = view.services().filter(|service| service.awaits_canary_analysis()).map(keyed).collect();
        trials.retain(|key, _| waiting.contains_key(key));
        drop(view);
        if waiting.is_empty() {
            let waits = |event: &Event| event.object.service().is_some_and(Service::awaits_canary_analysis);
            while matches!(feed.next().await, Some(StateUpdate::Applied(applied)) if !applied.events.iter().any(waits)) {}
        }
        for (key, service) in waiting {
            let begin = || CanaryAnalysis { begun: Instant::now(), sides: CanaryComparison::default(), read: BTreeMap::new() };
            trials.entry(key).or_insert_with(begin).sample(core, &service).await;
        }
        tokio::time::sleep(SAMPLE_INTERVAL).await;
    }
}

impl CanaryAnalysis {
    async fn sample(&mut self, core: &Arc<Core>, service: &Service) {
        let view = core.raft.view();
        let Ok(mut answers) = usage::query(core, usage::router_queries(&view, vec![service.spec.name.clone()])) else { return };
        while let Some(Ok(answer)) = answers.next().await {
            if answer.silent.is_empty() {
                self.add_sample(answer, canary::first_revision(&view, service));
            }
        }
        let changes = canary::analyze(service, &self.sides, self.begun.elapsed());
        if !changes.is_empty()
            && let Err(error) = core.propose(IdempotencyKey::random(), changes).await
        {
            tracing::info!(service = service.spec.name, %error, "failed to record the result of a canary analysis");
        }
    }

    /// Adds the counts since a node's previous sample. Its first sample only sets the baseline.
    fn add_sample(&mut self, answer: pb::UsageResponse, first_new: u64) {
        let of_replicas = answer.routes.iter().filter(|traffic| traffic.revision > 0);
        let now: BTreeMap<_, ResponseStats> =
            of_replicas.map(|traffic| ((traffic.route.clone(), traffic.revision), attempt_counts(traffic))).collect();
        if let Some(before) = self.read.get(&answer.node) {
            for (key, answers) in &now {
                let side = if key.1 >= first_new { &mut self.sides.new } else { &mut self.sides.old };
                *side = side.merged(&answers.since(&before.get(key).copied().unwrap_or_default()));
            }
        }
        // Merge the sample into the previous counts instead of replacing them. Counts are missing
        // if a router did not respond, but its counters have not been reset, so the old baseline
        // still applies.
        self.read.entry(answer.node).or_default().extend(now);
    }
}

/// Returns a replica's response counts. A request that was retried on another replica counts as a
/// failure, even though the client saw none.
fn attempt_counts(traffic: &pb::RouteTraffic) -> ResponseStats {
    ResponseStats::from(traffic).merged(&ResponseStats { statuses: [0, 0, 0, 0, traffic.retries], ..ResponseStats::default() })
}
