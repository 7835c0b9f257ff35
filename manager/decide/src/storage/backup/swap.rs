//! Plans a restore whose source is another volume, such as one that keeps replaced or found data. The
//! source's directory is renamed, so nothing is copied, and the volume moves to the source's node.

use std::sync::Arc;

use cluster_state::View;
use cluster_types::backup::{REPLACED_LABEL, SCRATCH_LABEL};
use cluster_types::volume::FOUND_LABEL;
use cluster_types::{Named, NamedId, NamedKind, NodeId, NodeState, PendingRename, Service, TaskState, Timestamp};

use super::{Companions, Placement, RestoredVolume, describe_effects, is_on_lost_node};
use crate::queries::companions::mounted_together;
use crate::queries::file_copies::would_be_followed;
use crate::queries::users::services_using;
use crate::queries::volumes::{hostname, node_of};
use crate::storage::volume::renames::awaits_rename;

/// How to give volumes the data of others.
#[derive(Debug, Clone)]
pub struct SwapPlan {
    /// The node that has the sources.
    pub node: NodeId,
    /// The requested volume, and then those whose data was set aside together with its own.
    pub volumes: Vec<RestoredVolume>,
    /// The volumes without backups that were lost with it, and start empty.
    pub emptied: Vec<NamedId>,
    /// What the swap leaves undone.
    pub warnings: Vec<String>,
}

/// Plans to give `volume` the data of `source`. With `only`, no other volume is changed.
///
/// # Errors
/// Describes why that is impossible.
pub fn plan_swap(view: &View, now: Timestamp, volume: &Arc<Named>, source: &Arc<Named>, only: bool) -> Result<SwapPlan, String> {
    if volume.id == source.id {
        return Err(format!("volume {} cannot be restored from itself", volume.name));
    }
    let node = check_source(view, source).map_err(|reason| format!("volume {} {reason}", source.name))?;
    let swap = |volume: &Arc<Named>, source: &Arc<Named>| {
        check_volume(view, volume, node).map_err(|reason| format!("volume {} {reason}", volume.name))?;
        Ok::<_, String>(RestoredVolume { name: volume.name.clone(), id: Some(volume.id), scratch: Arc::clone(source), backup: None })
    };
    let mut plan = SwapPlan { node, volumes: vec![swap(volume, source)?], emptied: Vec::new(), warnings: Vec::new() };
    let companions = Companions::of(view, volume);
    for other in mounted_together(view, volume).iter().filter(|other| other.id != volume.id && !only) {
        match sibling(view, source, other) {
            Some(sibling) => plan.volumes.push(swap(other, sibling)?),
            None if companions.may_start_empty(other) => plan.emptied.push(other.id),
            None if companions.is_written_together(other) => {
                plan.warnings.push(format!("volume {} is written together with {}, but keeps its data", other.name, volume.name));
            }
            None => {}
        }
    }
    let group: Vec<Arc<Named>> = plan.replaced().iter().chain(&plan.emptied).filter_map(|id| view.named(*id)).cloned().collect();
    Placement { volumes: &group, only: Some(node), ..Placement::default() }.choose(view, now).map(|_| plan)
}

/// Returns the node of a volume whose data can be given away, or the reason why it cannot.
fn check_source(view: &View, source: &Named) -> Result<NodeId, String> {
    let volume = source.content.volume().filter(|volume| volume.options.is_empty() && !source.labels.contains_key(SCRATCH_LABEL));
    let volume = volume.ok_or("has driver options or belongs to a restore, so its data cannot be used")?;
    let node = view.node(volume.node.ok_or("has no data yet")?).filter(|node| node.status.state == NodeState::Ready);
    let node = node.ok_or("is on a node that is not ready")?;
    if volume.is_missing {
        return Err(format!("is missing on {}", hostname(view, node.id)));
    }
    if let Some((service, stop)) = blocking_service(view, source).map(|service| (&service.spec.name, service.spec.stop_command())) {
        return Err(format!("cannot be used while service {service} runs on a directory that it has hidden; stop that first: {stop}"));
    }
    if volume.moving.is_some() || !volume.remains.is_empty() || awaits_rename(view, source) {
        return Err("is still being moved or set aside; try again when that has finished".to_owned());
    }
    match services_using(view, &source.name).next() {
        Some(service) => Err(format!("belongs to service {}, which would lose it", service.spec.name)),
        None if view.volume_user(source.id).is_some() => Err("is in use".to_owned()),
        None => Ok(node.id),
    }
}

/// Returns a service that keeps found data from being set aside, because it still has the former
/// directory of that name mounted.
pub(super) fn blocking_service<'v>(view: &'v View, source: &Named) -> Option<&'v Arc<Service>> {
    let Some(PendingRename::SetAside(name)) = &source.content.volume()?.pending else { return None };
    let task = view.volumes_named(name).filter(|own| node_of(own) == node_of(source)).find_map(|own| view.volume_user(own.id))?;
    // A task that has yet to start fails soon, because its directory is missing.
    view.service(task.service).filter(|_| task.should_run() && (task.status.state == TaskState::Running || task.status.container.is_some()))
}

fn check_volume(view: &View, named: &Named, node: NodeId) -> Result<(), &'static str> {
    let volume = named.content.volume().filter(|volume| volume.options.is_empty()).ok_or("has driver options")?;
    if volume.moving.is_some() || (volume.pending.is_some() && !is_on_lost_node(view, named)) {
        Err("is being moved or restored; wait for that to finish")
    } else if volume.each_node && volume.node != Some(node) && !would_be_followed(view, named) {
        Err(
            "belongs to its node, so it cannot get the data on another one; copy the data with `cluster volume export` and `import --replace`",
        )
    } else {
        Ok(())
    }
}

/// Returns the volume that keeps the data of `other` from the same event as `source`.
fn sibling<'v>(view: &'v View, source: &Named, other: &Named) -> Option<&'v Arc<Named>> {
    let is_found = |named: &Named| named.labels.contains_key(FOUND_LABEL);
    // The directories that one inventory reveals are set aside one after the other.
    let margin = if is_found(source) { 10_000 } else { 0 };
    view.named_of(NamedKind::Volume, "").find(|named| {
        (named.id != source.id && source.labels.contains_key(REPLACED_LABEL) && named.labels.get(REPLACED_LABEL) == Some(&other.name))
            && (node_of(named), is_found(named)) == (node_of(source), is_found(source))
            && named.meta.created.0.abs_diff(source.meta.created.0) <= margin
            && check_source(view, named).is_ok()
    })
}

impl SwapPlan {
    /// Returns the volumes that get other data.
    #[must_use]
    pub fn replaced(&self) -> Vec<NamedId> {
        self.volumes.iter().filter_map(|volume| volume.id).collect()
    }

    /// Describes the effects, for a user who must confirm them.
    #[must_use]
    pub fn describe(&self, view: &View) -> String {
        let host = hostname(view, self.node);
        let line = |RestoredVolume { name, scratch, .. }: &RestoredVolume| {
            format!("Volume {name} will get the data of volume {} on {host}, which will no longer be listed.", scratch.name)
        };
        self.volumes.iter().map(line).chain(describe_effects(view, &self.replaced(), &self.emptied)).collect::<Vec<_>>().join("\n")
    }
}
