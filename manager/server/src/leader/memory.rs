//! Measures the memory that nodes and tasks use, for as long as the passes ask for it.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use cluster_api::pb;
use cluster_decide::base::measurements::MemoryUse;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::core::Core;
use crate::usage;

const MIN_INTERVAL: Duration = Duration::from_millis(250);
/// In a large cluster, the interval grows so that the leader sends at most 500 queries per second.
const TIME_PER_QUERY: Duration = Duration::from_millis(2);
/// The age at which a measurement is no longer used.
const MAX_AGE: Duration = Duration::from_secs(5);

/// The latest measurement, and the request for the next one.
#[derive(Debug, Default)]
pub(super) struct MemoryMonitor {
    is_wanted: Notify,
    latest: Mutex<Option<(Instant, Arc<MemoryUse>)>>,
}

impl MemoryMonitor {
    /// Asks for another measurement.
    pub(super) fn request(&self) {
        self.is_wanted.notify_one();
    }

    /// Returns the latest measurement, or an empty one if that is too old.
    pub(super) fn recent(&self) -> Arc<MemoryUse> {
        self.lock().as_ref().filter(|(at, _)| at.elapsed() < MAX_AGE).map(|(_, memory)| Arc::clone(memory)).unwrap_or_default()
    }

    /// Serves requests until the future is dropped.
    pub(super) async fn run(&self, core: &Arc<Core>) {
        loop {
            self.is_wanted.notified().await;
            let query = pb::UsageWanted { all: true, ..pb::UsageWanted::default() };
            let queries = core.raft.view().nodes().map(|node| (node.id, query.clone())).collect();
            let responses = usage::responses(core, queries).await;
            *self.lock() = Some((Instant::now(), Arc::new(memory_use(&responses))));
            tokio::time::sleep(MIN_INTERVAL.max(TIME_PER_QUERY * u32::try_from(responses.len()).unwrap_or(u32::MAX))).await;
        }
    }

    fn lock(&self) -> MutexGuard<'_, Option<(Instant, Arc<MemoryUse>)>> {
        self.latest.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn memory_use(responses: &[pb::UsageResponse]) -> MemoryUse {
    let tasks = responses.iter().flat_map(|response| &response.tasks);
    MemoryUse {
        nodes: responses.iter().filter_map(|response| Some((response.node.parse().ok()?, response.host?.memory))).collect(),
        tasks: tasks.filter_map(|usage| Some((usage.task.parse().ok()?, usage.counters?.memory))).collect(),
    }
}
