//! Which volumes belong together, because containers mount or write them together.

use std::collections::BTreeSet;
use std::sync::Arc;

use cluster_state::View;
use cluster_types::backup::SCRATCH_LABEL;
use cluster_types::{Named, NamedId, ONE_OFF_LABEL, Service, ServiceSpec, Task, VolumeMount};

use crate::queries::file_copies;
use crate::queries::volumes::node_of;

/// Returns the volumes that must be on one node with `volume`, because containers mount them together,
/// directly or through other volumes. The result includes `volume`, and is ordered by ID.
#[must_use]
pub fn mounted_together(view: &View, volume: &Named) -> Vec<Arc<Named>> {
    closure(view, volume, &mount_sets(view, volume, |_, _| true))
}

/// Like [`mounted_together`], but with the jobs that will run again instead of the one-off containers, and only with the
/// volumes whose data the cluster manages and can move.
pub(crate) fn replicated_together(view: &View, volume: &Named) -> Vec<Arc<Named>> {
    let is_lasting = |spec: &ServiceSpec| !spec.labels.contains_key(ONE_OFF_LABEL) && !spec.labels.contains_key(SCRATCH_LABEL);
    let mut sets = mount_sets(view, volume, |spec, _| is_lasting(spec));
    let jobs = view.services().filter(|service| service.spec.mode.is_job() && is_lasting(&service.spec));
    sets.extend(jobs.map(|job| {
        let mounted = job.spec.task.container.volumes().flat_map(|mount| view.volumes_named(&mount.name));
        mounted.filter(|named| node_of(named).is_some() && node_of(named) == node_of(volume)).map(|named| named.id).collect()
    }));
    let is_movable =
        |id: &NamedId| view.named(*id).and_then(|it| it.content.volume()).is_some_and(|it| !it.each_node && it.options.is_empty());
    sets.iter_mut().for_each(|set| set.retain(is_movable));
    closure(view, volume, &sets)
}

fn closure(view: &View, volume: &Named, sets: &[BTreeSet<NamedId>]) -> Vec<Arc<Named>> {
    let mut found = BTreeSet::from([volume.id]);
    while let Some(set) = sets.iter().find(|set| !set.is_disjoint(&found) && !set.is_subset(&found)) {
        found.extend(set);
    }
    found.into_iter().filter_map(|id| view.named(id)).cloned().collect()
}

/// Returns the volumes whose data is valid only together with that of `volume`, because a long-running
/// container writes to both. The result includes `volume`, and is ordered by ID.
pub(crate) fn written_together(view: &View, volume: &Named) -> Vec<Arc<Named>> {
    let is_changed_here = |copy: &Arc<Named>| node_of(copy) == node_of(volume) && file_copies::is_only_changed_copy(view, copy);
    let writes = |spec: &ServiceSpec, mount: &VolumeMount| {
        let changed_files = file_copies::writable(spec).filter(|copy| view.volumes_named(&copy.name).any(is_changed_here));
        !spec.mode.is_job() && spec.task.container.writable_volumes().chain(changed_files).any(|written| written.name == mount.name)
    };
    let sets = mount_sets(view, volume, writes).into_iter().filter(|set| set.contains(&volume.id));
    let found: BTreeSet<NamedId> = sets.flatten().chain([volume.id]).collect();
    found.into_iter().filter_map(|id| view.named(id)).cloned().collect()
}

/// Returns the volumes on the node of `volume` that each container mounts: the current tasks of that
/// node, and the tasks that long-running services would start.
fn mount_sets(view: &View, volume: &Named, counts: impl Fn(&ServiceSpec, &VolumeMount) -> bool) -> Vec<BTreeSet<NamedId>> {
    let Some(node) = node_of(volume) else { return Vec::new() };
    let is_here = |named: &&Arc<Named>| node_of(named) == Some(node);
    let is_current =
        |task: &&Arc<Task>| task.should_run() || view.service(task.service).is_some_and(|it| it.spec_version == task.spec_version);
    let of_task = |task: &Arc<Task>| {
        let spec = view.spec_of(task)?;
        let mounts = spec.task.container.volumes().zip(&task.volumes).filter(|(mount, _)| counts(spec, mount));
        Some(mounts.filter_map(|(_, id)| view.named(*id)).filter(is_here).map(|named| named.id).collect())
    };
    let of_service = |service: &Arc<Service>| {
        let mounts = service.spec.task.container.volumes().filter(|mount| counts(&service.spec, mount));
        mounts.flat_map(|mount| view.volumes_named(&mount.name)).filter(is_here).map(|named| named.id).collect()
    };
    let services = view.services().filter(|service| !service.spec.mode.is_job()).map(of_service);
    view.tasks_on_node(node).filter(is_current).filter_map(of_task).chain(services).filter(|set: &BTreeSet<_>| set.len() > 1).collect()
}
