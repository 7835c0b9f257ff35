//! Samples the resource usage of this node and its containers when a manager requests it.
//! The number of concurrent samples is limited, so a busy node drops requests instead of
//! responding late.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cluster_api::{chunking, pb};
use cluster_runtime::{Counters, Runtime, Usage};
use cluster_types::TaskId;
use cluster_types::activity::Listeners;
use tokio::task::JoinSet;

use crate::data_path::DataPath;
use crate::relay::{RelayHandler, TasksInUse};
use crate::store::HostStore;

/// The maximum number of samples in progress.
const MAX_CONCURRENT_SAMPLES: usize = 8;
/// The maximum number of inquiries in progress.
const MAX_CONCURRENT_INQUIRIES: usize = 128;
/// The maximum number of containers in a response. A larger message would end the session, and no
/// host runs this many.
const MAX_CONTAINERS_PER_RESPONSE: usize = 8_000;
/// The maximum number of listeners of one container, and of all in a response. More are reported as unknown.
const MAX_LISTENERS: usize = 1_024;
const MAX_LISTENERS_PER_RESPONSE: usize = 16_000;

/// Takes the usage samples of one session. Samples in progress are cancelled when the session ends.
pub(crate) struct UsageSampler {
    runtime: Arc<dyn Runtime>,
    data_path: Arc<dyn DataPath>,
    store: Arc<dyn HostStore>,
    in_use: TasksInUse,
    under_way: JoinSet<pb::NodeUsage>,
    inquiries: JoinSet<pb::NodeUsage>,
}

impl UsageSampler {
    pub(crate) fn new(runtime: Arc<dyn Runtime>, data_path: Arc<dyn DataPath>, relay: &RelayHandler) -> Self {
        Self {
            runtime,
            data_path,
            store: Arc::clone(&relay.store),
            in_use: relay.in_use.clone(),
            under_way: JoinSet::new(),
            inquiries: JoinSet::new(),
        }
    }

    /// Starts taking a sample. A request over the limit is dropped, and the manager reports the
    /// missing response to the client.
    pub(crate) fn start_sample(&mut self, wanted: pb::UsageWanted) {
        if !wanted.inquiry.is_empty() {
            return self.start_inquiry(wanted);
        }
        if self.under_way.len() >= MAX_CONCURRENT_SAMPLES {
            return tracing::warn!("too many concurrent usage requests; ignoring a new one");
        }
        let (runtime, data_path, in_use) = (Arc::clone(&self.runtime), Arc::clone(&self.data_path), self.in_use.clone());
        let store = Arc::clone(&self.store);
        self.under_way.spawn(async move {
            if wanted.inventory {
                let inventory = store.volume_inventory(wanted.claimed_volumes.into_iter().collect()).await.map(Into::into);
                return pb::NodeUsage { question: wanted.question, inventory, ..pb::NodeUsage::default() };
            }
            if let Some(search) = wanted.requests {
                let requests = Some(data_path.search_requests(search).await);
                return pb::NodeUsage { question: wanted.question, requests, ..pb::NodeUsage::default() };
            }
            if wanted.paths {
                return pb::NodeUsage { question: wanted.question, paths: data_path.paths().await, ..pb::NodeUsage::default() };
            }
            if wanted.routes {
                let routes = chunking::traffic(data_path.traffic(wanted.services).await);
                return pb::NodeUsage { question: wanted.question, routes, ..pb::NodeUsage::default() };
            }
            let tasks: BTreeSet<TaskId> = wanted.tasks.iter().filter_map(|task| task.parse().ok()).collect();
            let usage = runtime.usage(Some(&tasks).filter(|_| !wanted.all)).await;
            let loads = data_path.loads(wanted.loads).await.into_iter().map(|(name, load)| (name, load.into())).collect();
            let mut response = usage_response(wanted.question, &usage, &in_use);
            add_activities(&*runtime, &wanted.inspected.into_iter().collect(), &mut response.tasks).await;
            pb::NodeUsage { loads, volumes: volumes(&*runtime, &wanted.volumes).await, ..response }
        });
    }

    /// A probe can take seconds, so inquiries do not count against the limit of samples.
    fn start_inquiry(&mut self, wanted: pb::UsageWanted) {
        if self.inquiries.len() >= MAX_CONCURRENT_INQUIRIES {
            return tracing::warn!("too many concurrent questions about releases; ignoring a new one");
        }
        let (runtime, data_path) = (Arc::clone(&self.runtime), Arc::clone(&self.data_path));
        self.inquiries.spawn(async move {
            let reply = crate::questions::reply(&*runtime, &*data_path, &wanted.inquiry).await;
            pb::NodeUsage { question: wanted.question, reply, ..pb::NodeUsage::default() }
        });
    }

    /// Waits for the next finished sample or inquiry. This method is cancel safe.
    pub(crate) async fn next(&mut self) -> pb::NodeUsage {
        loop {
            let finished = tokio::select! {
                Some(finished) = self.under_way.join_next() => finished,
                Some(finished) = self.inquiries.join_next() => finished,
                else => std::future::pending().await,
            };
            match finished {
                Ok(usage) => return usage,
                Err(error) => tracing::error!(%error, "failed to read the node's resource usage"),
            }
        }
    }
}

fn usage_response(question: String, usage: &Usage, in_use: &TasksInUse) -> pb::NodeUsage {
    let tasks = usage.containers.iter().take(MAX_CONTAINERS_PER_RESPONSE).map(|(task, counted)| pb::TaskUsage {
        task: task.to_string(),
        counters: Some(counters(counted)),
        is_in_use: in_use.contains(&task.to_string()),
        ..pb::TaskUsage::default()
    });
    let (disk_used, disk_size) = usage.disk;
    let headroom =
        usage.headroom.map(|disk| pb::DiskHeadroom { available: disk.available, inodes_used: disk.inodes_used, inodes: disk.inodes });
    pb::NodeUsage {
        question,
        host: Some(counters(&usage.host)),
        disk_used,
        disk_size,
        headroom,
        tasks: tasks.collect(),
        ..pb::NodeUsage::default()
    }
}

async fn add_activities(runtime: &dyn Runtime, inspected: &BTreeSet<String>, tasks: &mut [pb::TaskUsage]) {
    let mut room = MAX_LISTENERS_PER_RESPONSE;
    for usage in tasks.iter_mut().filter(|usage| inspected.contains(&usage.task)) {
        let Ok(task) = usage.task.parse() else { continue };
        let Some(mut activity) = runtime.activity(task).await else { continue };
        activity.listeners.take_if(|listeners| listeners.count() > room.min(MAX_LISTENERS));
        room -= activity.listeners.as_ref().map_or(0, Listeners::count);
        usage.activity = Some(activity.into());
    }
}

async fn volumes(runtime: &dyn Runtime, names: &[String]) -> Vec<pb::VolumeUsage> {
    let sizes = if names.is_empty() { BTreeMap::new() } else { runtime.volume_sizes(names).await };
    sizes.into_iter().map(|(name, size)| pb::VolumeUsage { name, size: size.bytes, is_partial: size.is_partial }).collect()
}

fn counters(counters: &Counters) -> pb::Counters {
    let Counters { at_ns, cpu_ns, memory, processes, received, sent, read, written } = *counters;
    pb::Counters { at_ns, cpu_ns, memory, processes, received, sent, read, written }
}
