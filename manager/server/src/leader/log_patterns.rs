//! Searches the recent logs of the services that have log patterns in their alert settings.

use std::sync::Arc;
use std::time::Duration;

use cluster_api::pb;
use cluster_decide::reports::alerts::LOG_MATCH_LIFETIME;
use cluster_types::{Service, Timestamp};
use futures::StreamExt as _;

use crate::control::ControlService;
use crate::logs::LogQuery;

/// The pause between two searches, which is also the time limit of each.
const SEARCH_INTERVAL: Duration = Duration::from_secs(15);
/// How far a search reaches back before the previous one, for nodes that are late or were reconnecting.
const OVERLAP: Duration = Duration::from_secs(30);
const MAX_CONCURRENT_SEARCHES: usize = 8;

/// Searches until the future is dropped.
pub(super) async fn run(control: &ControlService) {
    let before = |duration| control.core.clock.wall().0.saturating_sub(Timestamp::from_unix(duration).0);
    // The first search finds the lines that the previous leader knew.
    let mut next_since_ms = before(LOG_MATCH_LIFETIME);
    loop {
        cluster_async::tick(SEARCH_INTERVAL).await;
        let since_ms = std::mem::replace(&mut next_since_ms, before(OVERLAP));
        let watched = |service: &Arc<Service>| Some((Arc::clone(service), service.spec.settings.alerts.log_pattern()?));
        let services = Vec::from_iter(control.core.raft.view().services().filter_map(watched));
        let searches = futures::stream::iter(services).for_each_concurrent(MAX_CONCURRENT_SEARCHES, |(service, pattern)| async move {
            let _ = tokio::time::timeout(SEARCH_INTERVAL, search(control, &service, pattern, since_ms)).await;
        });
        searches.await;
    }
}

async fn search(control: &ControlService, service: &Service, pattern: String, since_ms: u64) {
    let (core, name) = (&control.core, &service.spec.name);
    let tasks = core.raft.view().tasks_of_service(service.id).map(|task| task.id).collect();
    let query = LogQuery { tasks, archives: vec![name.clone()], pattern, since_ms: Some(since_ms), tail: Some(1), ..LogQuery::default() };
    let Some(mut lines) = core.term().and_then(|term| control.logs.read(core, term, query).ok()) else { return };
    while let Some(Ok(response)) = lines.next().await {
        if let Some(pb::logs_response::Item::Line(line)) = response.item {
            let at = Timestamp(line.at_ns / 1_000_000).shifted(core.clock.wall(), core.clock.now()).min(core.clock.now());
            core.readings().add_log_match(at, name, String::from_utf8_lossy(&line.text).into_owned());
        }
    }
}
