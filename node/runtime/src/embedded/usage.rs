//! Reads the resource usage of running containers.

use std::collections::BTreeSet;
use std::sync::Arc;

use cluster_types::{ContainerPhase, TaskId};

use super::Shared;
use super::container::Container;
use crate::usage::{self, Usage, UsageSource};

/// Reads the usage of the host and of the running containers in `of`, or of all task containers by
/// default. Uses a blocking thread, because the kernel can be slow to produce the counters.
pub(super) async fn read(shared: &Arc<Shared>, of: Option<&BTreeSet<TaskId>>) -> Usage {
    let runs = |container: &&Arc<Container>| container.phase() == ContainerPhase::Running;
    let places: Vec<UsageSource> = {
        let containers = shared.map();
        let wanted = containers.iter().filter(|(task, container)| of.map_or(!container.is_standalone(), |of| of.contains(task)));
        wanted.map(|(_, container)| container).filter(runs).map(|container| usage_source(shared, container)).collect()
    };
    let reader = Arc::clone(shared);
    let reading =
        cluster_async::spawn_blocking(move || usage::read(&reader.layout, [&reader.config.data_dir, &reader.config.volumes_dir], &places));
    reading.await.unwrap_or_default()
}

fn usage_source(shared: &Shared, container: &Container) -> UsageSource {
    let record = &container.record;
    // Traffic in a shared network namespace is counted only for its owner.
    let netns = record.netns.as_ref().filter(|_| record.config.spec.sidecar_of().is_none());
    let link = shared.config.network.as_ref().zip(netns).and_then(|(network, netns)| network.link_to(netns));
    UsageSource { task: record.config.task, group: record.cgroup.clone(), link }
}
