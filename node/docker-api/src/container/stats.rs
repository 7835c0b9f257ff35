//! Streams a container's resource usage, sampled every second while the client is connected.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use cluster_runtime::{Counters, Runtime as _};
use cluster_standalone::{Container, StandaloneEngine, now_ns};
use futures::{StreamExt as _, stream};
use serde_json::{Value, json};

use super::find_container;
use crate::engine::Engine;
use crate::host::HostResources;
use crate::wire::{ApiResult, Call, go, reply};

const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

/// A timestamp and the counters at that time. All are zero if the container is not running.
type Reading = (u64, Counters);

pub(super) async fn stats(engine: &Arc<Engine>, call: Call) -> ApiResult {
    let (plain, container) = find_container(engine, &call).await?;
    let (plain, id, machine) = (Arc::clone(plain), container.id.clone(), HostResources::read());
    let samples = stream::unfold(None, move |before: Option<Reading>| {
        let (plain, id) = (Arc::clone(&plain), id.clone());
        async move {
            tokio::time::sleep(if before.is_some() { SAMPLE_INTERVAL } else { Duration::ZERO }).await;
            let container = plain.find(&id).await.ok()?;
            let now = read(&plain, &container).await;
            Some((sample(&container, now, before.unwrap_or_default(), machine), Some(now)))
        }
    });
    match call.param("stream").is_empty() || call.flag("stream") {
        true => reply::json_stream(samples),
        // A CPU percentage requires two samples, so return the second sample unless `one-shot` is
        // set.
        false => reply::json_stream(samples.skip(usize::from(!call.flag("one-shot") && container.state.phase.has_process())).take(1)),
    }
}

async fn read(plain: &StandaloneEngine, container: &Container) -> Reading {
    let usage = plain.runtime().usage(Some(&BTreeSet::from([container.task]))).await;
    usage.containers.first().map(|(_, counters)| (now_ns(), *counters)).unwrap_or_default()
}

/// Formats one sample. The memory usage already excludes the page cache, so no cache statistics are
/// reported.
fn sample(container: &Container, (at_ns, now): Reading, (before_ns, before): Reading, machine: HostResources) -> Value {
    let cpu = |counters: Counters| json!({ "cpu_usage": { "total_usage": counters.cpu_ns }, "system_cpu_usage": counters.at_ns.saturating_mul(machine.cpus), "online_cpus": machine.cpus });
    let limit = Some(container.desired.spec.limits.memory).filter(|limit| *limit > 0).unwrap_or(machine.memory);
    let disk = [("read", now.read), ("write", now.written)].map(|(op, value)| json!({ "major": 0, "minor": 0, "op": op, "value": value }));
    json!({
        "id": container.id, "name": format!("/{}", container.desired.name), "read": go::time(at_ns), "preread": go::time(before_ns),
        "os_type": "linux", "cpu_stats": cpu(now), "precpu_stats": cpu(before), "pids_stats": { "current": now.processes },
        "memory_stats": { "usage": now.memory, "limit": if at_ns > 0 { limit } else { 0 }, "stats": {} },
        "networks": { "eth0": { "rx_bytes": now.received, "tx_bytes": now.sent } }, "blkio_stats": { "io_service_bytes_recursive": disk },
    })
}
