//! Plans restores and restore tests: which backups they use, and on which node they run.

use std::sync::Arc;

use cluster_state::View;
use cluster_types::backup::{BackupRecord, CaptureMethod, Subject};
use cluster_types::bytes::format_bytes;
use cluster_types::{Named, NamedId, NamedKind, NodeId, NodeState, RequestId, Service, Timestamp};

use super::placement::choose_node;
use super::policy::{Policies, captured_together};
use super::restore::{BackupChoice, choose_backup, lost_together};
use super::trial::trial;
use crate::enforce::is_lost;
use crate::events::age;
use crate::volume::moves::tasks_using;
use crate::volume::users::may_use_volume;

/// A backup, and where it is stored.
#[derive(Debug, Clone)]
pub struct SelectedBackup {
    /// The target.
    pub target: NamedId,
    /// The subject.
    pub subject: Subject,
    /// The backup.
    pub backup: BackupRecord,
}

impl SelectedBackup {
    fn key(&self) -> &str {
        if let Subject::Volume(key) = &self.subject { key } else { "" }
    }

    /// Returns the name of the volume, without the node of a per-node volume.
    #[must_use]
    pub fn name(&self) -> &str {
        self.key().split('@').next().unwrap_or_default()
    }

    fn volume<'v>(&self, view: &'v View) -> Option<&'v Arc<Named>> {
        view.named_by_name(NamedKind::Volume, self.key())
    }
}

/// Returns the chosen backup of a subject, from `target` or from any target.
///
/// # Errors
/// Describes why no single backup matches.
pub fn select_backup(view: &View, subject: &Subject, target: Option<NamedId>, choice: &BackupChoice) -> Result<SelectedBackup, String> {
    let (stored, backup) = choose_backup(view, subject, target, choice)?;
    Ok(SelectedBackup { target: stored.target, subject: subject.clone(), backup: backup.clone() })
}

/// Returns whether a volume's data is on a node that is down or was removed.
#[must_use]
pub fn is_on_lost_node(view: &View, named: &Named) -> bool {
    named.content.volume().and_then(|volume| volume.node).is_some_and(|node| is_lost(view.node(node)))
}

/// What a user has asked of a restore.
#[derive(Debug, Clone, Default)]
pub struct RestoreOptions {
    /// The node to restore on.
    pub node: Option<NodeId>,
    /// The name of a new volume to restore into.
    pub new_name: Option<String>,
    /// How the backup was chosen.
    pub choice: BackupChoice,
}

/// How to restore a volume.
#[derive(Debug, Clone)]
pub struct RestorePlan {
    /// The node that gets the data.
    pub node: NodeId,
    /// The requested volume, and then those that were lost with it.
    pub volumes: Vec<PlannedVolume>,
    /// What the restore leaves undone.
    pub warnings: Vec<String>,
}

/// One volume of a restore.
#[derive(Debug, Clone)]
pub struct PlannedVolume {
    /// The backup.
    pub source: SelectedBackup,
    /// The name of the volume that gets the data.
    pub name: String,
    /// That volume, if it exists.
    pub replaces: Option<NamedId>,
}

/// Plans a restore. A volume stays on its node if that node is ready.
///
/// # Errors
/// Describes why the restore is impossible.
pub fn plan_restore(view: &View, now: Timestamp, selected: &SelectedBackup, options: &RestoreOptions) -> Result<RestorePlan, String> {
    let no_node = |reason| format!("no node can take the restored volume: {reason}");
    let existing = selected.volume(view).filter(|_| options.new_name.is_none());
    let Some((named, volume)) = existing.and_then(|named| Some((named, named.content.volume()?))) else {
        let name = options.new_name.clone().unwrap_or_else(|| selected.name().to_owned());
        if view.volumes_named(&name).next().is_some() {
            return Err(format!("a volume named {name} exists; choose another name with `--as`"));
        }
        let node = choose_node(view, now, &[], None, options.node).map_err(no_node)?;
        return Ok(RestorePlan {
            node,
            volumes: vec![PlannedVolume { source: selected.clone(), name, replaces: None }],
            warnings: Vec::new(),
        });
    };
    let home = volume.node.filter(|node| view.node(*node).is_some_and(|node| node.status.state == NodeState::Ready));
    if volume.moving.is_some() || (volume.pending.is_some() && home.is_some()) {
        return Err(format!("volume {} is being moved or restored; wait for that to finish", named.name));
    }
    if !volume.options.is_empty() || (volume.each_node && (home.is_none() || options.node.is_some_and(|node| Some(node) != home))) {
        return Err(format!("volume {} cannot be replaced on that node; restore into a new volume with `--as`", named.name));
    }
    let group = if home.is_some() { vec![Arc::clone(named)] } else { lost_together(view, named) };
    let node = choose_node(view, now, &group, None, options.node.or(home)).map_err(no_node)?;
    let planned = |named: &Named, source| PlannedVolume { source, name: named.name.clone(), replaces: Some(named.id) };
    let mut plan = RestorePlan { node, volumes: vec![planned(named, selected.clone())], warnings: Vec::new() };
    let choice = if options.choice == BackupChoice::Newest { BackupChoice::Newest } else { BackupChoice::At(selected.backup.at) };
    for other in group.iter().filter(|other| other.id != named.id) {
        match select_backup(view, &Subject::Volume(other.key()), None, &choice) {
            Ok(source) => plan.volumes.push(planned(other, source)),
            Err(reason) => plan.warnings.push(format!("{reason}, so the tasks that also use it keep waiting for it")),
        }
    }
    Ok(plan)
}

impl RestorePlan {
    /// Describes the effects, for a user who must confirm them.
    #[must_use]
    pub fn describe(&self, view: &View, now: Timestamp) -> String {
        let host = view.node(self.node).map_or("", |node| &node.description.hostname);
        let line = |PlannedVolume { source: SelectedBackup { backup, .. }, name, .. }: &PlannedVolume| {
            let (id, size, age) = (backup.short_id(), format_bytes(backup.size), age(backup.at, now));
            format!("Volume {name} will be restored on {host} from backup {id} ({size}), whose data is {age} old.")
        };
        let mut lines: Vec<String> = self.volumes.iter().map(line).collect();
        let replaced: Vec<Arc<Named>> = self.volumes.iter().filter_map(|volume| view.named(volume.replaces?)).cloned().collect();
        let users: Vec<String> = tasks_using(view, &replaced).filter_map(|task| Some(task.name(&view.spec_of(task)?.name))).collect();
        lines.extend((!users.is_empty()).then(|| format!("These tasks will be stopped and started again: {}.", users.join(", "))));
        lines.extend((!replaced.is_empty()).then(|| "The current data will be kept in another volume.".to_owned()));
        lines.join("\n")
    }
}

/// Returns the service and the command that load a dump.
///
/// # Errors
/// No service has such a command any more.
pub fn dump_loader(view: &View, selected: &SelectedBackup) -> Result<(Arc<Service>, Vec<String>), String> {
    let policies = Policies::of(view);
    let found = policies.of_service(selected.name()).and_then(|(service, policy)| Some((view.service(service.id)?, policy.dump.as_ref()?)));
    let (service, dump) = found.ok_or_else(|| {
        let fetch = format!("cluster volume restore {} --at {} --file dump", selected.key(), selected.backup.short_id());
        format!("the backup is a dump, and no service has a command to load it; deploy the service, or fetch the dump with `{fetch}`")
    })?;
    Ok((Arc::clone(service), dump.restore.clone()))
}

/// How to test a backup.
#[derive(Debug, Clone)]
pub struct TestPlan {
    /// The node that runs the test.
    pub node: NodeId,
    /// The backup, and those of the volumes that its service needs with it.
    pub backups: Vec<SelectedBackup>,
    /// The service to start, or the reason why none is started.
    pub service: Result<Arc<Service>, String>,
    /// The command that must succeed in the service's container, or the reason why it is not run.
    pub command: Option<Result<Vec<String>, String>>,
}

/// Plans a restore test. It runs on another node than the volume's if the service can run there.
///
/// # Errors
/// No node is available.
pub fn plan_test(view: &View, now: Timestamp, selected: &SelectedBackup) -> Result<TestPlan, String> {
    let volume = selected.volume(view);
    let home = volume.and_then(|named| named.content.volume()?.node);
    let policies = Policies::of(view);
    let policy = volume.map(|named| policies.volume(named)).unwrap_or_default();
    let defaults = view.named(selected.target).and_then(|target| target.content.backup_target()).map(|target| target.defaults.clone());
    let settings = policy.settings.or(defaults.unwrap_or_default());
    let group: Vec<Arc<Named>> =
        volume.into_iter().flat_map(|named| captured_together(view, named)).filter_map(|id| view.named(id)).cloned().collect();
    let node = choose_node(view, now, &group, home, None).or_else(|_| choose_node(view, now, &[], home, None));
    let node = node.map_err(|reason| format!("no node can run the test: {reason}"))?;
    let users = view.services().filter(|service| !service.spec.mode.is_job() && may_use_volume(view, &service.spec, selected.name()));
    // A command runs only in a copy of the service whose label holds it.
    let command_of = |service: &Service| {
        policies.of_users(selected.name()).find(|(owner, _)| owner.id == service.id).and_then(|(_, policy)| policy.verify_command.clone())
    };
    let user = users.min_by_key(|service| (policy.service != Some(service.id), command_of(service).is_none(), &service.spec.name));
    let unused = settings.verify_command.as_ref().map(|_| Err("only a job has that command".to_owned()));
    let command = user.and_then(|service| command_of(service)).map(Ok).or(unused);
    let service = match user.filter(|_| settings.verify_start != Some(false)) {
        Some(service) => trial(view, service, RequestId::from_bits(1), node, &[].into()).map(|_| Arc::clone(service)),
        None if user.is_some() => Err("`verify_start` is false".to_owned()),
        None => Err("no long-running service uses the volume".to_owned()),
    };
    let others = group.iter().filter(|other| service.is_ok() && other.key() != selected.key());
    let companion = |other: &Arc<Named>| {
        select_backup(view, &Subject::Volume(other.key()), Some(selected.target), &BackupChoice::At(selected.backup.at)).ok()
    };
    let mut backups = vec![selected.clone()];
    backups.extend(others.filter_map(companion).filter(|other| other.backup.method != CaptureMethod::Dump));
    Ok(TestPlan { node, backups, service, command })
}
