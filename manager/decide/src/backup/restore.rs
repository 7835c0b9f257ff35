//! The changes that a restore makes.
//!
//! A backup is first restored into a scratch volume, while the service keeps running. One log entry
//! then assigns that data to the volume, and the replaced data to a new volume. The nodes rename
//! their directories afterwards, and no task starts until they have. A restore therefore either
//! changes nothing or completes, whichever process fails.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cluster_state::View;
use cluster_types::backup::{BackupRecord, REPLACED_LABEL, Repository, SCRATCH_LABEL, Subject};
use cluster_types::{
    Author, Change, IdStream, Meta, Named, NamedContent, NamedId, NamedKind, NamedStep, NodeId, NodeState, Object, ObjectKey,
    PendingRename, RequestId, Timestamp, Volume, VolumeStep, bug,
};

use super::policy::connected;
use super::repositories_of;

/// Selects a backup.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum BackupChoice {
    /// The newest backup.
    #[default]
    Newest,
    /// The newest backup that was made at or before this time.
    At(Timestamp),
    /// The backup whose ID starts with this text.
    Id(String),
}

/// Returns the chosen backup of a subject with its repository, from `target` or from any target.
///
/// # Errors
/// Describes why no single backup matches.
pub(super) fn choose_backup<'v>(
    view: &'v View,
    subject: &Subject,
    target: Option<NamedId>,
    choice: &BackupChoice,
) -> Result<(&'v Repository, &'v BackupRecord), String> {
    let stored = repositories_of(view, subject).filter(|stored| target.is_none_or(|target| target == stored.target));
    let all: Vec<_> = stored.flat_map(|stored| stored.backups.iter().map(move |backup| (stored, backup))).collect();
    let matches = |(_, backup): &&(&Repository, &BackupRecord)| match choice {
        BackupChoice::Newest => true,
        BackupChoice::At(time) => backup.at <= *time,
        BackupChoice::Id(prefix) => backup.id.starts_with(prefix),
    };
    match (choice, all.iter().filter(matches).max_by_key(|(_, backup)| backup.at)) {
        (BackupChoice::Id(prefix), _) if all.iter().filter(matches).count() > 1 => Err(format!("several backups start with `{prefix}`")),
        (_, Some(found)) => Ok(*found),
        (BackupChoice::At(_), None) if !all.is_empty() => Err(format!("{subject} has no backup from that time or earlier")),
        (BackupChoice::Id(prefix), None) => Err(format!("{subject} has no backup `{prefix}`")),
        (_, None) => Err(format!("{subject} has no backups")),
    }
}

/// Returns the volumes that were on the same node as `volume` and that tasks need together with it,
/// including `volume`.
#[must_use]
pub fn lost_together(view: &View, volume: &Named) -> Vec<Arc<Named>> {
    let node_of = |named: &Named| named.content.volume().filter(|volume| !volume.each_node).and_then(|volume| volume.node);
    let is_current = |task: &&Arc<cluster_types::Task>| {
        task.should_run() || view.service(task.service).is_some_and(|service| service.spec_version == task.spec_version)
    };
    let tasks = node_of(volume).into_iter().flat_map(|node| view.tasks_on_node(node)).filter(is_current);
    let ids = connected(volume.id, &tasks.map(|task| task.volumes.as_slice()).collect::<Vec<_>>());
    let volumes = ids.into_iter().filter_map(|id| view.named(id));
    volumes.filter(|named| named.id == volume.id || node_of(named) == node_of(volume)).cloned().collect()
}

/// Returns a new scratch volume for the operation `owner`. `number` distinguishes its volumes.
#[must_use]
pub fn scratch_volume(owner: RequestId, number: u64, node: NodeId) -> Arc<Named> {
    let labels = BTreeMap::from([(SCRATCH_LABEL.to_owned(), owner.to_string())]);
    let volume = Volume { node: Some(node), ..Volume::default() };
    new_volume(IdStream::new(number, owner.bits()).next_id(), format!("restore-{}-{number}", owner.short()), labels, volume)
}

fn new_volume(id: NamedId, name: String, labels: BTreeMap<String, String>, volume: Volume) -> Arc<Named> {
    let author = Author { by: "restore".to_owned(), message: String::new() };
    Arc::new(Named { meta: Meta::default(), id, name, labels, author, content: NamedContent::Volume(volume) })
}

/// A volume whose backup is complete in a scratch volume.
#[derive(Debug, Clone)]
pub struct RestoredVolume {
    /// The volume's name.
    pub name: String,
    /// The volume's ID, or `None` if it must be created.
    pub id: Option<NamedId>,
    /// The scratch volume.
    pub scratch: Arc<Named>,
}

/// Returns the changes that complete the restore `owner`, which must be applied atomically, and the
/// names of the volumes that keep the replaced data.
#[must_use]
pub fn commit_restore(view: &View, now: Timestamp, owner: RequestId, volumes: &[RestoredVolume]) -> (Vec<Change>, Vec<String>) {
    let (mut changes, mut kept, mut ids) = (Vec::new(), BTreeSet::new(), IdStream::new(u64::MAX, owner.bits()));
    for RestoredVolume { name, id, scratch } in volumes {
        changes.push(Change::Remove { key: ObjectKey::Named(scratch.id), expect: None });
        let Some(id) = id else {
            let node = scratch.content.volume().and_then(|volume| volume.node);
            let volume = Volume { node, pending: Some(PendingRename::Adopt(scratch.name.clone())), ..Volume::default() };
            changes.push(Change::Create(Object::Named(new_volume(ids.next_id(), name.clone(), BTreeMap::new(), volume))));
            continue;
        };
        changes.push(Change::Named(*id, NamedStep::Move(VolumeStep::Restored(owner, scratch.name.clone()))));
        let old_node = view.named(*id).and_then(|named| named.content.volume()?.node).filter(|node| view.node(*node).is_some());
        if let Some(old_node) = old_node.filter(|_| !bug!(ReplacedDataForgotten)) {
            let replaced = set_aside(view, now, ids.next_id(), (name, old_node), &kept);
            kept.insert(replaced.name.clone());
            changes.push(Change::Create(Object::Named(replaced)));
        }
    }
    (changes, kept.into_iter().collect())
}

/// Returns a new volume that takes over the directory of the volume `name` on a node. Its name is
/// not in `taken`.
pub(crate) fn set_aside(view: &View, now: Timestamp, id: NamedId, (name, node): (&str, NodeId), taken: &BTreeSet<String>) -> Arc<Named> {
    let volume = Volume { node: Some(node), pending: Some(PendingRename::SetAside(name.to_owned())), ..Volume::default() };
    new_volume(id, replaced_name(view, name, now, taken), BTreeMap::from([(REPLACED_LABEL.to_owned(), name.to_owned())]), volume)
}

/// Returns an unused name that ends with the time, in UTC.
fn replaced_name(view: &View, name: &str, now: Timestamp, taken: &BTreeSet<String>) -> String {
    let at = |second: u64| {
        let time = i64::try_from(second).ok().and_then(|second| jiff::Timestamp::from_second(second).ok()).unwrap_or_default();
        format!("{}{}", Volume::replaced_prefix(name), time.strftime("%Y%m%d-%H%M%S"))
    };
    let is_free = |name: &String| !taken.contains(name) && view.volumes_named(name).next().is_none();
    (now.0 / 1_000..u64::MAX).map(at).find(is_free).unwrap_or_default()
}

/// Returns the volumes whose pending rename is possible now, each with its node. A directory is
/// renamed only when every older occupant of its new name has been set aside.
#[must_use]
pub fn next_renames(view: &View) -> Vec<(&Arc<Named>, NodeId, &PendingRename)> {
    let mut claimed = BTreeSet::new();
    let mut renames = Vec::new();
    for named in view.named_of(NamedKind::Volume, "") {
        let Some((node, pending)) = named.content.volume().and_then(|volume| volume.node.zip(volume.pending.as_ref())) else { continue };
        let is_next = match pending {
            PendingRename::SetAside(from) => claimed.insert((node, from)),
            PendingRename::Adopt(_) => !view.has_replaced_data(&named.name, node),
        };
        if is_next && view.node(node).is_some_and(|node| node.status.state == NodeState::Ready) {
            renames.push((named, node, pending));
        }
    }
    renames
}

/// Returns whether the directory with a volume's name holds other data than the volume's, until its node
/// has finished a restore. The volume must not be read, written or deleted in that time.
#[must_use]
pub fn awaits_rename(view: &View, named: &Named) -> bool {
    let node = named.content.volume().and_then(|volume| Some((volume, view.node(volume.node?)?)));
    node.is_some_and(|(volume, node)| volume.pending.is_some() || view.has_replaced_data(&named.name, node.id))
}
