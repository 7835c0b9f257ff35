//! Plans the backup of a volume: which volumes are captured with it, and how.

use std::sync::Arc;
use std::time::Duration;

use cluster_state::View;
use cluster_types::backup::{BackupPolicy, Retention, Subject};
use cluster_types::{Generation, Named, NamedId, NodeId, NodeState, ServiceSpec, TaskId, TaskState, Timestamp};

use crate::queries::backup_policy::{Policies, is_eligible};
use crate::queries::backups::{repositories_of, repository};
use crate::queries::companions::mounted_together;
use crate::queries::users::may_write_volume;
use crate::queries::volumes::node_of;
use crate::storage::volume::moves::tasks_using;
use crate::storage::volume::renames::awaits_rename;

/// How to back up a volume.
#[derive(Debug, Clone)]
pub struct CapturePlan {
    /// The node that has the data.
    pub node: NodeId,
    /// The volumes to capture at one instant, ordered by key, each with its retention.
    pub volumes: Vec<(Arc<Named>, Retention)>,
    /// The task and the command that write a dump, which then replaces the files.
    pub dump: Option<(TaskId, Vec<String>)>,
    /// How long the writers may be paused, or `None` for a live copy.
    pub max_pause: Option<Duration>,
    /// Whether a missing directory means that a volume was never used, rather than that it was lost.
    pub may_be_unused: bool,
    /// The running tasks that write to the volumes, and whose databases may be asked for a backup.
    pub writers: Vec<TaskId>,
}

/// Plans the backup of a volume to a target.
///
/// # Errors
/// Describes why the volume cannot be backed up now.
pub fn plan_capture(view: &View, target: NamedId, volume: NamedId) -> Result<CapturePlan, String> {
    let named = view.named(volume).ok_or("the volume was removed")?;
    let node = source_node(view, named).map_err(|reason| format!("volume {} {reason}", named.name))?;
    let defaults = view.named(target).and_then(|target| target.content.backup_target()).map(|target| target.defaults.clone());
    let policies = Policies::of(view);
    let settings = |named: &Named| -> BackupPolicy { policies.volume(named).settings.or(defaults.clone().unwrap_or_default()) };
    let dump = dump_command(view, &policies, named);
    let is_companion = |other: &Named| {
        dump.is_none() && source_node(view, other) == Ok(node) && settings(other).enabled != Some(false) && settings(other).dump.is_none()
    };
    let together = mounted_together(view, named);
    let mut volumes: Vec<&Arc<Named>> = together.iter().filter(|other| other.id == volume || is_companion(other)).collect();
    volumes.sort_by_key(|named| named.key());
    let had_data = |named: &&Arc<Named>| {
        let backups = repository(view, target, &Subject::Volume(named.key())).into_iter().flat_map(|stored| &stored.backups);
        // If only a backup has a generation, the volume has been allowed to start empty since then.
        let mut unidentified = backups.filter(|it| it.is_of(named) && it.generation.is_none());
        named.content.volume().is_some_and(|it| it.generation.is_some()) || unidentified.any(|it| it.size > 0)
    };
    Ok(CapturePlan {
        node,
        max_pause: volumes.iter().filter_map(|named| settings(named).pause_limit()).min(),
        may_be_unused: !volumes.iter().any(had_data),
        writers: writers(view, &volumes),
        volumes: volumes.into_iter().map(|named| (Arc::clone(named), settings(named).retention.unwrap_or(Retention::DEFAULT))).collect(),
        dump,
    })
}

fn writers(view: &View, volumes: &[&Arc<Named>]) -> Vec<TaskId> {
    let volumes: Vec<Arc<Named>> = volumes.iter().copied().cloned().collect();
    let writes = |spec: &ServiceSpec| !spec.mode.is_job() && volumes.iter().any(|named| may_write_volume(view, spec, &named.name));
    let running = tasks_using(view, &volumes).filter(|task| task.status.state == TaskState::Running);
    running.filter(|task| view.spec_of(task).is_some_and(|spec| writes(spec))).map(|task| task.id).collect()
}

/// Returns the node from which a volume can be read now, or the reason why there is none.
fn source_node(view: &View, named: &Named) -> Result<NodeId, String> {
    let volume = named.content.volume().ok_or("does not exist")?;
    if !volume.options.is_empty() {
        return Err("has driver options, so the cluster does not manage its data".to_owned());
    }
    let node = view.node(volume.node.ok_or("has no data yet")?).ok_or("is on a node that was removed")?;
    if !is_eligible(named) {
        return Err("is not backed up, because it is a copy of other data; to save it, run `cluster volume export`".to_owned());
    }
    if volume.moving.is_some() || awaits_rename(view, named) {
        return Err("is being moved or restored; try again when that has finished".to_owned());
    }
    if volume.is_missing {
        return Err(format!("is missing on {}; see `cluster status`", node.description.hostname));
    }
    if node.status.state == NodeState::Ready {
        Ok(node.id)
    } else {
        Err(format!("is on {}, which is not ready", node.description.hostname))
    }
}

/// Returns whether a volume's backup is a dump, which pauses nothing.
#[must_use]
pub fn is_dumped(view: &View, named: &Named) -> bool {
    dump_command(view, &Policies::of(view), named).is_some()
}

/// Returns the dump command with a task that can run it. The files of a stopped service are copied
/// instead.
fn dump_command(view: &View, policies: &Policies<'_>, named: &Named) -> Option<(TaskId, Vec<String>)> {
    let policy = policies.volume(named);
    let tasks = view.tasks_of_service(policy.service?).filter(|task| task.volumes.contains(&named.id));
    let task = tasks.filter(|task| task.should_run() && task.status.state == TaskState::Running).min_by_key(|task| (task.slot, task.id))?;
    Some((task.id, policy.settings.dump?.command))
}

/// A value that changes whenever a volume's directory is replaced by another.
#[derive(Debug, Clone)]
pub struct DataVersion(Option<(Option<NodeId>, Option<Timestamp>, Option<Generation>)>);

impl DataVersion {
    /// Returns the current value for a volume.
    #[must_use]
    pub fn of(view: &View, volume: NamedId) -> Self {
        Self(view.named(volume).map(|named| {
            let subject = Subject::Volume(named.key());
            let restored = repositories_of(view, &subject).filter_map(|stored| Some(stored.restored.as_ref()?.1)).max();
            (node_of(named), restored, named.content.volume().and_then(|volume| volume.generation))
        }))
    }
}

impl PartialEq for DataVersion {
    /// A directory is still the same one after its generation has become known.
    fn eq(&self, other: &Self) -> bool {
        match (self.0, other.0) {
            (Some(one), Some(other)) => (one.0, one.1) == (other.0, other.1) && one.2.zip(other.2).is_none_or(|(one, other)| one == other),
            (one, other) => one == other,
        }
    }
}
