//! Node metrics: the agent's session, containers, host resource usage, images and the network.

use std::collections::{BTreeMap, BTreeSet};

use cluster_agent::SessionState;
use cluster_image::ImageStore;
use cluster_runtime::Runtime;
use cluster_types::ContainerPhase;

use crate::page::Page;
use crate::{Sources, swarm};
use cluster_membership::NodeHandle;

/// The container states and their label values.
const PHASES: [(ContainerPhase, &str); 3] =
    [(ContainerPhase::Prepared, "prepared"), (ContainerPhase::Running, "running"), (ContainerPhase::Exited, "exited")];

/// Writes the node metrics. Session metrics are omitted if the host is not in a cluster.
pub(crate) async fn write(page: &mut Page, sources: &Sources, part: Option<&NodeHandle>) {
    if let Some(part) = part {
        session(page, part);
    }
    let phases = phases(sources.runtime.as_ref()).await;
    let count = |phase: ContainerPhase| phases.get(&phase).copied().unwrap_or_default();
    let mut containers = page.gauge("cluster_agent_containers", "Number of containers on this node, by state.");
    PHASES.iter().for_each(|(phase, word)| containers.sample(&[("state", word)], count(*phase)));
    machine(page, sources.runtime.as_ref()).await;
    let images = sources.images.as_ref();
    page.gauge("cluster_agent_images", "Number of images on this node.").set(images.map_or(0, |images| images.list().len()));
    page.gauge("cluster_agent_image_store_bytes", "Total size of unpacked image layers, counting shared layers once.")
        .set(images.map_or(0, ImageStore::bytes));
    let network = sources.data_path.report().borrow().clone();
    page.counter(
        "cluster_agent_network_repairs_total",
        "Total number of repairs of externally modified firewall rules, routes or interfaces.",
    )
    .set(network.repairs);
    page.gauge("cluster_agent_network_healthy", "Whether the container network is healthy.").set(u8::from(network.last_error.is_none()));
    swarm::engine(page, part, count(ContainerPhase::Running), count(ContainerPhase::Exited) + count(ContainerPhase::Prepared));
}

fn session(page: &mut Page, part: &NodeHandle) {
    let agent = part.agent.borrow().clone();
    let is_open = matches!(agent.presence, SessionState::Open { .. });
    page.gauge("cluster_agent_session_open", "Whether this node has a session with the leader.").set(u8::from(is_open));
    page.counter("cluster_agent_sessions_total", "Total number of sessions opened with the leader.").set(agent.sessions);
    page.counter(
        "cluster_agent_tasks_started_total",
        "Total number of tasks started on this node, including replacements of exited containers.",
    )
    .set((part.started)());
    page.gauge(
        "cluster_agent_certificate_expiry_timestamp_seconds",
        "Expiry time of this node's certificate, in seconds since the Unix epoch.",
    )
    .set(part.credentials.identity().not_after);
}

async fn phases(runtime: &dyn Runtime) -> BTreeMap<ContainerPhase, u64> {
    let mut phases = BTreeMap::new();
    for task in runtime.list().await.unwrap_or_default() {
        if let Ok(observed) = runtime.observe(task).await {
            *phases.entry(observed.phase).or_default() += 1;
        }
    }
    phases
}

/// Writes the host's resource usage, for users who do not run a separate node exporter.
async fn machine(page: &mut Page, runtime: &dyn Runtime) {
    let usage = runtime.usage(Some(&BTreeSet::new())).await;
    let (host, (used, size)) = (usage.host, usage.disk);
    page.counter("cluster_node_cpu_seconds_total", "Total CPU time used by the host, in seconds.").set(host.cpu_ns as f64 / 1e9);
    page.gauge("cluster_node_memory_used_bytes", "Host memory in use, excluding reclaimable memory.").set(host.memory);
    page.counter("cluster_node_network_received_bytes_total", "Total bytes received on external network interfaces.").set(host.received);
    page.counter("cluster_node_network_sent_bytes_total", "Total bytes sent on external network interfaces.").set(host.sent);
    page.counter("cluster_node_disk_read_bytes_total", "Bytes read from disks.").set(host.read);
    page.counter("cluster_node_disk_written_bytes_total", "Bytes written to disks.").set(host.written);
    page.gauge("cluster_node_storage_used_bytes", "Used space on the file system that holds images and containers.").set(used);
    page.gauge("cluster_node_storage_size_bytes", "Size of the file system that holds images and containers.").set(size);
}
