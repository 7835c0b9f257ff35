//! What this node and its containers use, read when a manager asks: then somebody looks. Bounded: so many readings at once, and a busy node
//! answers fewer questions, not late ones.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cluster_api::{pb, pieces};
use cluster_runtime::{Counters, Runtime, Usage};
use cluster_types::TaskId;
use tokio::task::JoinSet;

use crate::data_path::DataPath;

/// Readings at the same time.
const READINGS: usize = 8;
/// Containers in an answer: a larger message would end the session. No host has so many.
const CONTAINERS: usize = 8_000;

/// The readings of one session. They end with it.
pub(crate) struct Readings {
    runtime: Arc<dyn Runtime>,
    data_path: Arc<dyn DataPath>,
    under_way: JoinSet<pb::NodeUsage>,
}

impl Readings {
    pub(crate) fn new(runtime: Arc<dyn Runtime>, data_path: Arc<dyn DataPath>) -> Self {
        Self { runtime, data_path, under_way: JoinSet::new() }
    }

    /// Begins to read. One too many is not answered: whoever asked is told so by the manager.
    pub(crate) fn begin(&mut self, wanted: pb::UsageWanted) {
        if self.under_way.len() >= READINGS {
            return tracing::warn!("too many look at what this node uses: one more is not answered");
        }
        let (runtime, data_path) = (Arc::clone(&self.runtime), Arc::clone(&self.data_path));
        self.under_way.spawn(async move {
            if wanted.routes {
                let routes = pieces::traffic(data_path.traffic(wanted.services).await);
                return pb::NodeUsage { question: wanted.question, routes, ..pb::NodeUsage::default() };
            }
            let tasks: BTreeSet<TaskId> = wanted.tasks.iter().filter_map(|task| task.parse().ok()).collect();
            let usage = runtime.usage(Some(&tasks).filter(|_| !wanted.all)).await;
            pb::NodeUsage { volumes: volumes(&*runtime, &wanted.volumes).await, ..answer(wanted.question, &usage) }
        });
    }

    /// The next that is ready. Nothing is lost when it is dropped before.
    pub(crate) async fn next(&mut self) -> pb::NodeUsage {
        loop {
            match self.under_way.join_next().await {
                Some(Ok(usage)) => return usage,
                Some(Err(error)) => tracing::error!(%error, "what this node uses could not be read"),
                None => std::future::pending().await,
            }
        }
    }
}

fn answer(question: String, usage: &Usage) -> pb::NodeUsage {
    let tasks = usage.containers.iter().take(CONTAINERS).map(|(task, counted)| pb::TaskUsage {
        task: task.to_string(),
        counters: Some(counters(counted)),
        ..pb::TaskUsage::default()
    });
    let (disk_used, disk_size) = usage.disk;
    pb::NodeUsage { question, host: Some(counters(&usage.host)), disk_used, disk_size, tasks: tasks.collect(), ..pb::NodeUsage::default() }
}

async fn volumes(runtime: &dyn Runtime, names: &[String]) -> Vec<pb::VolumeUsage> {
    let sizes = if names.is_empty() { BTreeMap::new() } else { runtime.volume_sizes(names).await };
    sizes.into_iter().map(|(name, size)| pb::VolumeUsage { name, size: size.bytes, is_partial: size.is_partial }).collect()
}

fn counters(counters: &Counters) -> pb::Counters {
    let Counters { at_ns, cpu_ns, memory, processes, received, sent, read, written } = *counters;
    pb::Counters { at_ns, cpu_ns, memory, processes, received, sent, read, written }
}
