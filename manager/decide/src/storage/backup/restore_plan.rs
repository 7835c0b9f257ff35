//! Plans restores: which backups they use, and on which node they run.

use std::sync::Arc;

use cluster_state::View;
use cluster_types::backup::{BackupRecord, DumpTool, Subject};
use cluster_types::bytes::format_bytes;
use cluster_types::compose::upload::is_upload_volume;
use cluster_types::{Named, NamedId, NamedKind, NodeId, NodeState, Service, Timestamp};

use super::instants::{backup_at, common_backup};
use super::placement::{Placement, SpareBytes};
use super::restore::{BackupChoice, choose_backup, counterparts_of_failed, keeping_node};
use super::shrink::shrunk_from;
use super::standby_problems::{has_known_copy, takeover_problem};
use super::volume_problems::is_unreachable;
use crate::base::age::age;
use crate::base::node_loss::is_lost;
use crate::queries::backup_policy::Policies;
use crate::queries::backups::{per_node_subjects, repositories, repositories_of, repository};
use crate::queries::companions::{mounted_together, written_together};
use crate::queries::file_copies::{can_change_node, is_only_changed_copy, without_node};
use crate::queries::standbys::set_of;
use crate::queries::users::{may_write_volume, services_using};
use crate::queries::volumes::hostname;
use crate::storage::volume::marks::predates_import;
use crate::storage::volume::moves::tasks_using;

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
    /// Returns the key of the backup's volume, or an empty text for another subject.
    #[must_use]
    pub fn key(&self) -> &str {
        if let Subject::Volume(key) = &self.subject { key } else { "" }
    }

    /// Returns the name of the volume, without the node of a per-node volume.
    #[must_use]
    pub fn name(&self) -> &str {
        self.key().split('@').next().unwrap_or_default()
    }

    pub(super) fn volume<'v>(&self, view: &'v View) -> Option<&'v Arc<Named>> {
        view.named_by_name(NamedKind::Volume, self.key())
    }

    /// Returns the only per-node volume, or the only changed copy, with the name of a removed one. It
    /// may be on another node.
    fn successor<'v>(&self, view: &'v View) -> Option<&'v Arc<Named>> {
        let namesakes = || view.volumes_named(self.name()).filter(|named| named.content.volume().is_some_and(|it| it.each_node));
        let changed = view.volumes_named(self.name()).find(|named| is_only_changed_copy(view, named));
        changed.or_else(|| namesakes().next().filter(|_| namesakes().count() == 1))
    }

    /// Returns the last backup of a removed volume with the same name, if this one is of its successor.
    fn last_of_namesake<'v>(&self, view: &'v View) -> Option<&'v BackupRecord> {
        let volume = self.volume(view).filter(|volume| self.backup.is_of(volume))?;
        repository(view, self.target, &self.subject)?.backups.iter().rfind(|other| !other.is_of(volume))
    }

    /// Returns the reasons why this may not be the data that a user wants.
    fn doubts(&self, view: &View) -> Vec<String> {
        let (backup, volume) = (&self.backup, self.volume(view));
        let best = select_backup(view, &self.subject, None, &BackupChoice::Best).ok().filter(|best| best.backup.id != backup.id);
        let better = best.map(|best| format!("; the newest one that has not is {}", best.backup.short_id())).unwrap_or_default();
        let larger = repository(view, self.target, &self.subject).zip(volume).and_then(|(stored, volume)| shrunk_from(stored, volume));
        let doubts = [
            backup.has_failed_test.then(|| format!("has failed its test{better}")),
            counterparts_of_failed(view, &self.subject)
                .contains(&backup.id)
                .then(|| format!("was made together with one that has failed its test{better}")),
            volume.filter(|volume| !backup.is_of(volume)).map(|_| "is that of a removed volume with the same name".to_owned()),
            volume.filter(|volume| predates_import(backup, volume)).map(|_| "was made before the last import".to_owned()),
            larger
                .filter(|it| it.at < backup.at)
                .map(|it| format!("was made after the volume shrank; backup {} is from before", it.short_id())),
            self.last_of_namesake(view).filter(|it| it.size > backup.size).map(|it| {
                format!("is smaller than backup {} ({}) of a removed volume with the same name", it.short_id(), format_bytes(it.size))
            }),
        ];
        doubts.into_iter().flatten().map(|doubt| format!("backup {} of {} {doubt}", backup.short_id(), self.subject)).collect()
    }
}

/// Returns the chosen backup of a subject, from `target` or from any target.
///
/// # Errors
/// Describes why no single backup matches.
pub fn select_backup(view: &View, subject: &Subject, target: Option<NamedId>, choice: &BackupChoice) -> Result<SelectedBackup, String> {
    let inherited = origin(view, subject).and_then(|origin| choose_backup(view, &origin, target, choice).ok());
    let (stored, backup) = inherited.map_or_else(|| choose_backup(view, subject, target, choice), Ok)?;
    Ok(SelectedBackup { target: stored.target, subject: stored.subject.clone(), backup: backup.clone() })
}

/// Returns the subject from which the changed copy of a file was restored onto its node, until that copy
/// has a backup of its own. Each node's copy is a separate subject.
fn origin(view: &View, subject: &Subject) -> Option<Subject> {
    let Subject::Volume(key) = subject else { return None };
    let named = view.named_by_name(NamedKind::Volume, key).filter(|named| is_only_changed_copy(view, named))?;
    if repositories_of(view, subject).any(|stored| stored.backups_of(named).next().is_some()) {
        return None;
    }
    let restore_time = |other: &Subject| repositories_of(view, other).filter_map(|stored| Some(stored.restored.as_ref()?.1)).max();
    per_node_subjects(view, &named.name)
        .into_iter()
        .filter(|other| restore_time(other) >= Some(named.meta.created))
        .max_by_key(restore_time)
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
    /// Whether to leave the other volumes of its services as they are.
    pub only: bool,
    /// The free space of the nodes.
    pub spare: SpareBytes,
}

/// How to restore a volume.
#[derive(Debug, Clone)]
pub struct RestorePlan {
    /// The node that gets the data.
    pub node: NodeId,
    /// The requested volume, and then those that are restored with it.
    pub volumes: Vec<PlannedVolume>,
    /// The volumes without backups that were lost with it, and start empty.
    pub emptied: Vec<NamedId>,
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

/// Decides what happens to the other volumes of the containers that mount a restored volume.
pub(crate) struct Companions<'v> {
    view: &'v View,
    policies: Policies<'v>,
    written: Vec<Arc<Named>>,
}

impl<'v> Companions<'v> {
    pub(crate) fn of(view: &'v View, volume: &Named) -> Self {
        Self { view, policies: Policies::of(view), written: written_together(view, volume) }
    }

    fn has_opted_out(&self, other: &Named) -> bool {
        self.policies.volume(other).settings.enabled == Some(false)
    }

    /// Returns whether a volume was lost and has opted out of backups, so that nothing can bring it back.
    pub(crate) fn may_start_empty(&self, other: &Named) -> bool {
        let is_movable = other.content.volume().is_some_and(|it| !it.each_node && it.options.is_empty() && it.pending.is_none());
        is_movable && self.has_opted_out(other) && is_on_lost_node(self.view, other)
    }

    /// Returns whether a volume's data must match that of the restored one. A cache need not.
    pub(crate) fn is_written_together(&self, other: &Named) -> bool {
        self.written.iter().any(|written| written.id == other.id) && !self.has_opted_out(other)
    }

    /// Returns the other volumes whose data must match that of `volume`, and that each of its backups includes.
    pub(super) fn captured_with(&self, volume: &Named) -> impl Iterator<Item = &Arc<Named>> {
        let is_copied = |named: &Named| self.policies.volume(named).settings.dump.is_none() && !self.has_opted_out(named);
        self.written.iter().filter(move |other| other.id != volume.id && is_copied(volume) && is_copied(other))
    }
}

/// Plans a restore. A volume stays on its node if that node is ready.
///
/// # Errors
/// Describes why the restore is impossible.
pub fn plan_restore(view: &View, now: Timestamp, selected: &SelectedBackup, options: &RestoreOptions) -> Result<RestorePlan, String> {
    let existing = selected.volume(view).or_else(|| selected.successor(view)).filter(|_| options.new_name.is_none());
    let name = options.new_name.clone().unwrap_or_else(|| selected.name().to_owned());
    let first = PlannedVolume { source: selected.clone(), name: name.clone(), replaces: existing.map(|named| named.id) };
    let mut plan = RestorePlan { node: NodeId::from_bits(0), volumes: vec![first], emptied: Vec::new(), warnings: Vec::new() };
    let (mut group, mut only) = (Vec::new(), options.node);
    if let Some(named) = existing {
        let home = check_replaceable(view, named, options.node)?;
        if let Some((older, warning)) = common_backup(view, named, selected, &options.choice).filter(|_| !options.only) {
            plan.volumes[0].source = older;
            plan.warnings.push(warning);
        }
        group = if home.is_some() { plan.add_written(view, named, options) } else { plan.add_lost(view, named, options) };
        only = only.or(home);
    } else if view.volumes_named(&name).next().is_some() {
        return Err(format!("a volume named {name} exists; choose another name with `--as`"));
    } else if options.new_name.is_none() && !options.only {
        plan.add_removed(view);
    }
    let space = Some((plan.volumes.iter().map(|volume| volume.source.backup.size).sum(), &options.spare));
    let node = Placement { volumes: &group, only, space, ..Placement::default() }.choose(view, now);
    plan.node = node.map_err(|reason| format!("no node can take the restored volume: {reason}"))?;
    plan.warnings.extend(plan.volumes.iter().flat_map(|volume| volume.source.doubts(view)).collect::<Vec<_>>());
    plan.warnings.extend(missing_disk_warning(view, plan.node));
    Ok(plan)
}

/// Warns if a node that gets restored data may be running without its disk for volumes.
fn missing_disk_warning(view: &View, node: NodeId) -> Option<String> {
    let mut volumes = view.named_of(cluster_types::NamedKind::Volume, "").filter_map(|named| named.content.volume());
    volumes.any(|volume| volume.is_missing && volume.node == Some(node)).then(|| {
        let host = crate::queries::volumes::hostname(view, node);
        format!("if {host} lacks a disk, mounting it later will hide the restored data and all later writes; to avoid that, choose another node with --node")
    })
}

/// Checks that a volume's data can be replaced on the `wanted` node, and returns its own if that is ready.
fn check_replaceable(view: &View, named: &Named, wanted: Option<NodeId>) -> Result<Option<NodeId>, String> {
    let Some(volume) = named.content.volume() else { return Ok(None) };
    let home = volume.node.filter(|node| view.node(*node).is_some_and(|node| node.status.state == NodeState::Ready));
    if volume.moving.is_some() || (volume.pending.is_some() && home.is_some()) {
        return Err(format!("volume {} is being moved or restored; wait for that to finish", named.name));
    }
    let may_stay = home.is_some() && wanted.is_none_or(|node| Some(node) == home);
    if !volume.options.is_empty()
        || (volume.each_node && !may_stay && !((home.is_some() || is_on_lost_node(view, named)) && can_change_node(view, named)))
    {
        return Err(format!("volume {} cannot be replaced on that node; restore into a new volume with `--as`", named.name));
    }
    Ok(home)
}

impl RestorePlan {
    fn add(&mut self, named: &Named, source: SelectedBackup) {
        self.volumes.push(PlannedVolume { source, name: named.name.clone(), replaces: Some(named.id) });
    }

    /// Adds the removed volumes that were captured together with the requested one, which was removed too.
    fn add_removed(&mut self, view: &View) {
        let selected = self.volumes[0].source.clone();
        for (_, stored) in repositories(view).filter(|(_, it)| it.target == selected.target && it.subject != selected.subject) {
            let Some(backup) = stored.backups.iter().find(|backup| backup.at == selected.backup.at) else { continue };
            let source = SelectedBackup { target: stored.target, subject: stored.subject.clone(), backup: backup.clone() };
            let is_free = view.volumes_named(source.name()).next().is_none() && self.volumes.iter().all(|it| it.name != source.name());
            if !source.key().is_empty() && without_node(source.key()) == source.name() && is_free {
                self.volumes.push(PlannedVolume { name: source.name().to_owned(), source, replaces: None });
            }
        }
    }

    /// Adds the volumes that were lost with `named`, and returns all that the new node must have.
    fn add_lost(&mut self, view: &View, named: &Named, options: &RestoreOptions) -> Vec<Arc<Named>> {
        let (selected, companions) = (self.volumes[0].source.clone(), Companions::of(view, named));
        let is_newest =
            select_backup(view, &selected.subject, None, &BackupChoice::Newest).is_ok_and(|it| it.backup.id == selected.backup.id);
        let choice = match &options.choice {
            BackupChoice::Newest | BackupChoice::Confirmed(_) => options.choice.clone(),
            BackupChoice::Best if is_newest => BackupChoice::Best,
            BackupChoice::Best | BackupChoice::At(_) | BackupChoice::Id(_) => BackupChoice::At(selected.backup.at),
        };
        let is_confirmed = matches!(choice, BackupChoice::Confirmed(_));
        let mut group = mounted_together(view, named);
        group.retain(|other| can_change_node(view, other));
        for other in group.iter().filter(|other| other.id != named.id && !options.only) {
            // The same target has the backup of the same instant.
            let subject = Subject::Volume(other.key());
            let select = |target| select_backup(view, &subject, target, &choice);
            let exact = backup_at(view, &subject, selected.target, selected.backup.at, &choice).filter(|_| !is_confirmed);
            match exact.map_or_else(|| select(Some(selected.target)).or_else(|_| select(None)), Ok) {
                Ok(source) if source.backup.is_of(other) || !selected.backup.is_of(named) => self.add(other, source),
                _ if companions.may_start_empty(other) => self.emptied.push(other.id),
                outcome => {
                    let reason = outcome.err().unwrap_or_else(|| format!("volume {} has no backups of its own", other.name));
                    self.warnings.push(format!("{reason}, so the tasks that also use it keep waiting for it"));
                }
            }
        }
        group
    }

    /// Adds the volumes that are written and were captured together with `named`, and returns all that
    /// are restored.
    fn add_written(&mut self, view: &View, named: &Arc<Named>, options: &RestoreOptions) -> Vec<Arc<Named>> {
        let (selected, companions) = (self.volumes[0].source.clone(), Companions::of(view, named));
        let choice =
            if let BackupChoice::Confirmed(_) = options.choice { options.choice.clone() } else { BackupChoice::At(selected.backup.at) };
        let mut group = vec![Arc::clone(named)];
        for other in companions.written.iter().filter(|it| it.id != named.id && !options.only && companions.is_written_together(it)) {
            // An upload beside a named volume is usually configuration, which must not go back in time.
            let is_alike = is_upload_volume(&other.name) == is_upload_volume(&named.name);
            match select_backup(view, &Subject::Volume(other.key()), Some(selected.target), &choice) {
                Ok(source) if is_alike && source.backup.at == selected.backup.at => {
                    self.add(other, source);
                    group.push(Arc::clone(other));
                }
                _ => self.warnings.push(format!("volume {} is written together with {}, but keeps its data", other.name, named.name)),
            }
        }
        group
    }

    /// Returns the existing volumes that get other data.
    #[must_use]
    pub fn replaced(&self) -> Vec<NamedId> {
        self.volumes.iter().filter_map(|volume| volume.replaces).collect()
    }

    /// Describes the effects, for a user who must confirm them.
    #[must_use]
    pub fn describe(&self, view: &View, now: Timestamp) -> String {
        let host = hostname(view, self.node);
        let line = |PlannedVolume { source: SelectedBackup { backup, .. }, name, .. }: &PlannedVolume| {
            let (id, size, age) = (backup.short_id(), format_bytes(backup.size), age(backup.at, now));
            format!("Volume {name} will be restored on {host} from backup {id} ({size}), whose data is {age} old.")
        };
        self.volumes.iter().map(line).chain(describe_effects(view, &self.replaced(), &self.emptied)).collect::<Vec<_>>().join("\n")
    }
}

/// Describes what happens to the tasks and to the current data of the volumes that get other data.
pub(crate) fn describe_effects(view: &View, replaced: &[NamedId], emptied: &[NamedId]) -> Vec<String> {
    let resolve = |ids: &[NamedId]| ids.iter().filter_map(|id| view.named(*id)).cloned().collect::<Vec<_>>();
    let (replaced, emptied) = (resolve(replaced), resolve(emptied));
    let mut lines: Vec<String> =
        emptied.iter().map(|it| format!("Volume {} has opted out of backups, and will start empty.", it.name)).collect();
    let stopped = [replaced.as_slice(), &emptied].concat();
    let users: Vec<String> = tasks_using(view, &stopped).filter_map(|task| Some(task.name(&view.spec_of(task)?.name))).collect();
    lines.extend((!users.is_empty()).then(|| format!("These tasks will be stopped and started again: {}.", users.join(", "))));
    let lost =
        replaced.iter().filter_map(|named| view.node(named.content.volume()?.node?)).find(|node| node.status.state == NodeState::Down);
    lines.extend(lost.map(|node| {
        format!(
            "Make sure that {} is off. If only its daemon or its network has failed, its containers keep running and accept \
             writes that the restored volume will lack; then start the daemon or repair the network instead.",
            node.description.hostname
        )
    }));
    let has_newer_copy = |named: &Named| {
        is_unreachable(view, named) && has_known_copy(view, named) && takeover_problem(view, named).is_some_and(|(_, it)| it.is_some())
    };
    let standby = |named: &Arc<Named>| Some((named.name.clone(), hostname(view, set_of(view, named.id)?.1.pair.standby?)));
    lines.extend(replaced.iter().filter(|named| has_newer_copy(named)).find_map(standby).map(|(name, host)| {
        format!(
            "The standby on {host} probably has newer data. To use that instead: cluster volume takeover {name}. After a restore, \
             it is listed as found data."
        )
    }));
    let is_kept = replaced.iter().any(|named| keeping_node(view, named).is_some());
    lines.extend(is_kept.then(|| "The current data will be kept in another volume.".to_owned()));
    lines
}

/// Returns the service and the command that load a dump.
///
/// # Errors
/// No service has such a command any more.
pub fn dump_loader(view: &View, selected: &SelectedBackup) -> Result<(Arc<Service>, Vec<String>), String> {
    let policies = Policies::of(view);
    let found = match DumpTool::of(selected.backup.method) {
        Some(tool) => {
            let writers = services_using(view, selected.name())
                .filter(|it| !it.spec.mode.is_job() && may_write_volume(view, &it.spec, selected.name()));
            let preferred = policies.of_service(selected.name()).map(|(service, _)| service.id);
            let rank = |it: &Service| {
                (
                    tool.is_suggested_by(&it.spec.task.container.image.to_string()),
                    preferred == Some(it.id),
                    tool.is_suggested_by(&it.spec.name),
                )
            };
            writers.max_by_key(|service| rank(service)).map(|service| (service, tool.load_command()))
        }
        None => (policies.of_service(selected.name()))
            .and_then(|(service, policy)| Some((view.service(service.id)?, policy.dump.as_ref()?.restore.clone()))),
    };
    let (service, command) = found.ok_or_else(|| {
        let fetch = format!("cluster volume restore {} --at {} --file dump", selected.key(), selected.backup.short_id());
        format!("the backup is a dump, and no service has a command to load it; deploy the service, or fetch the dump with `{fetch}`")
    })?;
    Ok((Arc::clone(service), command))
}
