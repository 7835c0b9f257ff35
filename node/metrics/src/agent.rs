//! The node's side: its session, its containers, what the machine uses, its images and its network.

use std::collections::{BTreeMap, BTreeSet};

use cluster_agent::SessionState;
use cluster_image::ImageStore;
use cluster_runtime::Runtime;
use cluster_types::ContainerPhase;

use crate::page::Page;
use crate::{Sources, swarm};
use cluster_membership::NodeHandle;

/// The states that a container can be in here, as the label has them.
const PHASES: [(ContainerPhase, &str); 3] =
    [(ContainerPhase::Prepared, "prepared"), (ContainerPhase::Running, "running"), (ContainerPhase::Exited, "exited")];

/// Writes them. A host in no cluster has a machine and perhaps images.
pub(crate) async fn write(page: &mut Page, sources: &Sources, part: Option<&NodeHandle>) {
    if let Some(part) = part {
        session(page, part);
    }
    let phases = phases(sources.runtime.as_ref()).await;
    let count = |phase: ContainerPhase| phases.get(&phase).copied().unwrap_or_default();
    let mut containers = page.gauge("cluster_agent_containers", "Containers of this node by their state.");
    PHASES.iter().for_each(|(phase, word)| containers.sample(&[("state", word)], count(*phase)));
    machine(page, sources.runtime.as_ref()).await;
    let images = sources.images.as_ref();
    page.gauge("cluster_agent_images", "Images on this node.").is(images.map_or(0, |images| images.list().len()));
    page.gauge("cluster_agent_image_store_bytes", "Unpacked layers of images, each once.").is(images.map_or(0, ImageStore::bytes));
    let network = sources.data_path.report().borrow().clone();
    page.counter("cluster_agent_network_repairs_total", "How often rules, routes or links that something else had changed were put right.")
        .is(network.repairs);
    page.gauge("cluster_agent_network_healthy", "Whether the network of the containers is as it should be.")
        .is(u8::from(network.trouble.is_none()));
    swarm::engine(page, part, count(ContainerPhase::Running), count(ContainerPhase::Exited) + count(ContainerPhase::Prepared));
}

fn session(page: &mut Page, part: &NodeHandle) {
    let agent = part.agent.borrow().clone();
    let is_open = matches!(agent.presence, SessionState::Open { .. });
    page.gauge("cluster_agent_session_open", "Whether this node has a session with the leader.").is(u8::from(is_open));
    page.counter("cluster_agent_sessions_total", "Sessions that were opened.").is(agent.sessions);
    page.counter("cluster_agent_tasks_started_total", "Tasks that came to run here: grows where containers end and are replaced.")
        .is((part.started)());
    page.gauge("cluster_agent_certificate_expiry_timestamp_seconds", "When this node's certificate ends, since 1970.")
        .is(part.credentials.identity().not_after);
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

/// What the machine uses, for those who run no exporter of their own for that.
async fn machine(page: &mut Page, runtime: &dyn Runtime) {
    let usage = runtime.usage(Some(&BTreeSet::new())).await;
    let (host, (used, size)) = (usage.host, usage.disk);
    page.counter("cluster_node_cpu_seconds_total", "Time of processors that all of this machine used.").is(host.cpu_ns as f64 / 1e9);
    page.gauge("cluster_node_memory_used_bytes", "Memory that cannot simply be given back.").is(host.memory);
    page.counter("cluster_node_network_received_bytes_total", "Bytes that came over the links to elsewhere.").is(host.received);
    page.counter("cluster_node_network_sent_bytes_total", "Bytes that went over the links to elsewhere.").is(host.sent);
    page.counter("cluster_node_disk_read_bytes_total", "Bytes read from disks.").is(host.read);
    page.counter("cluster_node_disk_written_bytes_total", "Bytes written to disks.").is(host.written);
    page.gauge("cluster_node_storage_used_bytes", "In use of the file system that holds images and containers.").is(used);
    page.gauge("cluster_node_storage_size_bytes", "Size of the file system that holds images and containers.").is(size);
}
