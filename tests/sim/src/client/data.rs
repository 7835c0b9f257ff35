//! Random secrets, configs, images and volumes.
//!
//! A volume's name determines its guarantees. `fresh-…` and `data-…` volumes each belong to one
//! slot. A `fresh-…` volume may restart empty on another node if its node is lost, and a `data-…`
//! volume never does. A `kept-…` volume also belongs to one slot, and is backed up and restored.
//! `shared` is used by several services, and `own` exists on every node.

use std::time::Duration;

use cluster_seeds::SeededRng;
use cluster_state::View;
use cluster_types::{
    FileKind, FileMount, Mount, MountKind, NamedId, NamedKind, NodeId, NodeLossPolicy, ServiceMode, ServiceSpec, VolumeMount,
};

use super::operation::{BackupAction, FileAction, ImageAction, Operation};

/// The maximum number of secrets, and also of configs.
const MAX_FILES_PER_KIND: u64 = 2;

/// A service's volumes, and its policy for node loss.
#[derive(Debug, Clone, Default)]
pub(crate) struct VolumeSetup {
    volumes: &'static [&'static str],
    on_node_lost: Option<NodeLossPolicy>,
}

impl VolumeSetup {
    pub(super) fn of(volumes: &'static [&'static str]) -> Self {
        Self { volumes, on_node_lost: None }
    }

    pub(super) fn apply(self, spec: &mut ServiceSpec) {
        let volume = |name: &str| MountKind::Volume(VolumeMount { name: name.to_owned(), ..VolumeMount::default() });
        let mount =
            |name: &&str| Mount { kind: volume(name), target: format!("/{}", name.len()), read_only: false, sharing: Default::default() };
        spec.task.container.mounts = self.volumes.iter().map(mount).collect();
        match (self.on_node_lost, spec.task.on_node_lost) {
            (Some(policy), _) => spec.task.on_node_lost = policy,
            (None, NodeLossPolicy::Fresh { .. } | NodeLossPolicy::Restore { .. }) => spec.task.on_node_lost = NodeLossPolicy::default(),
            (None, _) => {}
        }
    }
}

pub(super) fn random(mode: ServiceMode, chance: &mut SeededRng) -> VolumeSetup {
    match chance.below(14) {
        0..=2 if mode.is_global() => VolumeSetup::of(&["own"]),
        0 => VolumeSetup::of(&["data-{{.Service.Name}}-{{.Task.Slot}}"]),
        1 => VolumeSetup::of(&["data-{{.Service.Name}}-{{.Task.Slot}}", "data-log-{{.Service.Name}}-{{.Task.Slot}}"]),
        2 => VolumeSetup::of(&["shared"]),
        3 if !mode.is_global() => {
            let policy = NodeLossPolicy::Fresh { after: Duration::from_secs(chance.below(15)) };
            VolumeSetup { volumes: &["fresh-{{.Service.Name}}-{{.Task.Slot}}"], on_node_lost: Some(policy) }
        }
        4 if !mode.is_global() => VolumeSetup::of(&["kept-{{.Service.Name}}-{{.Task.Slot}}"]),
        5 if !mode.is_global() => VolumeSetup {
            volumes: &["kept-{{.Service.Name}}-{{.Task.Slot}}", "kept-log-{{.Service.Name}}-{{.Task.Slot}}"],
            on_node_lost: Some(NodeLossPolicy::Restore { after: Duration::from_secs(chance.below(10)) }),
        },
        _ => VolumeSetup::default(),
    }
}

/// Returns mounts for a random subset of the existing secrets and configs.
pub(super) fn file_mounts(view: &View, chance: &mut SeededRng) -> Vec<FileMount> {
    let mut mounts = Vec::new();
    for kind in FileKind::ALL {
        for named in view.named_of(kind.into(), "") {
            if chance.percent(20) {
                mounts.push(FileMount::newest(kind, &named.name, &named.name));
            }
        }
    }
    mounts
}

/// Returns a random volume move. It usually includes all volumes of a task, because they can only
/// move together.
fn random_move(view: &View, chance: &mut SeededRng) -> Option<Operation> {
    let nodes: Vec<NodeId> = view.nodes().map(|node| node.id).collect();
    let to = chance.pick(&nodes)?;
    let name = |id: &NamedId| view.named(*id).map(|named| named.name.clone());
    let used: Vec<Vec<String>> =
        view.tasks().filter(|task| !task.volumes.is_empty()).map(|task| task.volumes.iter().filter_map(name).collect()).collect();
    let all: Vec<String> = view.named_of(NamedKind::Volume, "").map(|named| named.name.clone()).collect();
    let names = if used.is_empty() || chance.percent(25) {
        vec![all.get(chance.index(all.len().max(1)))?.clone()]
    } else {
        used[chance.index(used.len())].clone()
    };
    Some(Operation::MoveVolumes(names, to))
}

/// Returns a random operation on the backups of a restorable volume. A few volumes get most of them,
/// so that they have several backups.
pub(super) fn random_backup(view: &View, chance: &mut SeededRng) -> Option<Operation> {
    let volumes = view.named_of(NamedKind::Volume, "").map(|named| named.name.as_str());
    let names: Vec<&str> = volumes.filter(|name| name.starts_with("kept") && !name.contains("-replaced-")).collect();
    let name = chance.pick(&names[..names.len().min(2)]).filter(|_| chance.percent(80)).or_else(|| chance.pick(&names))?;
    let action = match chance.below(10) {
        0..=3 => BackupAction::BackUp,
        4 | 5 => BackupAction::Verify,
        6 => BackupAction::Prune,
        7 => BackupAction::Restore(chance.pick(&view.nodes().map(|node| node.id).collect::<Vec<_>>())),
        _ => BackupAction::Restore(None),
    };
    Some(Operation::Backups(name.to_owned(), action))
}

/// Returns a random image operation. There are few tags and contents, so that operations conflict.
fn image(chance: &mut SeededRng) -> ImageAction {
    let (tag, content) = (format!("v{}", chance.below(3)), chance.below(4));
    match chance.below(10) {
        0..=3 => ImageAction::Push { tag, content },
        4 => ImageAction::Belie { tag, content },
        5 => ImageAction::RemoveTag(tag),
        6 => ImageAction::Remove(content),
        _ => ImageAction::Prune,
    }
}

pub(super) fn random_operation(view: &View, chance: &mut SeededRng) -> Operation {
    if chance.percent(10) {
        return Operation::Image(image(chance));
    }
    if chance.percent(40)
        && let Some(desired) = random_move(view, chance)
    {
        return desired;
    }
    if chance.percent(15) {
        let names: Vec<&str> = view.named_of(NamedKind::Volume, "").map(|named| named.name.as_str()).collect();
        return Operation::RemoveVolume(chance.pick(&names).unwrap_or("shared").to_owned(), chance.percent(15));
    }
    let kind = FileKind::ALL[chance.index(2)];
    let name = format!("{}-{}", kind.noun(), chance.below(MAX_FILES_PER_KIND));
    // Some contents are templates that are rendered for each task.
    let data = if chance.percent(20) { "{{.Task.Slot}}".to_owned() } else { chance.below(1_000).to_string() };
    let action = match chance.below(10) {
        _ if view.named_by_name(kind.into(), &name).is_none() => FileAction::Create(data),
        0 => FileAction::Remove,
        1..=3 => FileAction::Write(data, false),
        _ => FileAction::Write(data, true),
    };
    Operation::File(kind, name, action)
}
