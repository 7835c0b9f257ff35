//! A Compose project with one database, and the specs that its files convert to.

use std::collections::BTreeMap;
use std::time::Duration;

use cluster_decide::planning::stack::{StackService, StackSpec};
use cluster_seeds::SeededRng;
use cluster_state::View;
use cluster_types::backup::BackupPolicy;
use cluster_types::scaling::{AUTOSCALE_LABEL, SLEEP_LABEL};
use cluster_types::{
    Mount, MountKind, NamedAttachment, NamedKind, NetworkSpec, NodeLossPolicy, STACK_LABEL, ServiceMode, ServiceSpec, VolumeMount, stack_of,
};

use crate::client::{Operation, RELEASE_LABEL};

/// How the database's volume is declared.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Storage {
    Named,
    Anonymous,
    External,
    /// Each replica has a volume, whose name is a template without any fixed text at its ends.
    Template,
}

/// The `x-backup` of the database's volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Backups {
    Absent,
    Schedule,
    Off,
}

/// The files of a project. Only the release and the cache change during a run.
#[derive(Debug, Clone)]
pub(super) struct Project {
    pub(super) name: &'static str,
    pub(super) storage: Storage,
    backups: Backups,
    pub(super) on_node_lost: NodeLossPolicy,
    /// Whether the service scales to zero while it is idle.
    pub(super) sleeps: bool,
    /// Whether the service also mounts a volume with `x-backup: false`.
    pub(super) has_cache: bool,
    pub(super) release: u64,
}

impl Project {
    pub(super) fn random(name: &'static str, chance: &mut SeededRng) -> Self {
        let storage = [Storage::Named, Storage::Named, Storage::Anonymous, Storage::External, Storage::Template][chance.index(5)];
        let backups = match chance.below(5) {
            _ if storage == Storage::Anonymous => Backups::Absent,
            0 => Backups::Off,
            1 | 2 => Backups::Schedule,
            _ => Backups::Absent,
        };
        let after = Duration::from_secs(chance.below(10));
        let on_node_lost = match chance.below(6) {
            0 => NodeLossPolicy::Fresh { after },
            1 | 2 => NodeLossPolicy::Restore { after },
            _ => NodeLossPolicy::default(),
        };
        Self { name, storage, backups, on_node_lost, sleeps: chance.percent(25), has_cache: chance.percent(30), release: 0 }
    }

    pub(super) fn service(&self) -> String {
        format!("{}-db", self.name)
    }

    /// Returns whether a volume of this project should have backups.
    pub(super) fn protects(&self, volume: &str) -> bool {
        self.backups != Backups::Off && !volume.contains("_cache")
    }

    pub(super) fn may_start_fresh(&self) -> bool {
        matches!(self.on_node_lost, NodeLossPolicy::Fresh { .. })
    }

    /// Returns whether each replica has volumes of its own.
    pub(super) fn can_have_replicas(&self) -> bool {
        matches!(self.storage, Storage::Anonymous | Storage::Template)
    }

    /// Returns the name in the mount of the database's volume.
    fn volume(&self) -> String {
        match self.storage {
            Storage::Named | Storage::External => format!("{}_data", self.name),
            Storage::Anonymous => String::new(),
            Storage::Template => "{{.Service.Name}}-{{.Task.Slot}}".to_owned(),
        }
    }

    fn labels(&self) -> BTreeMap<String, String> {
        [(STACK_LABEL.to_owned(), self.name.to_owned())].into()
    }

    fn spec(&self) -> ServiceSpec {
        let mode = ServiceMode::Replicated { replicas: 1 };
        let mut spec = ServiceSpec { name: self.service(), labels: self.labels(), mode, ..ServiceSpec::default() };
        spec.labels.insert(RELEASE_LABEL.to_owned(), self.release.to_string());
        spec.task.container.image = format!("db:{}", self.release);
        spec.task.container.compose = Some(Default::default());
        spec.task.on_node_lost = self.on_node_lost;
        let cache = format!("{}_cache{}", self.name, if self.can_have_replicas() { "-{{.Task.Slot}}" } else { "" });
        let volumes = [(self.volume(), "/data", self.backups), (cache, "/cache", Backups::Off)];
        for (name, target, backups) in volumes.into_iter().take(1 + usize::from(self.has_cache)) {
            let policy = match backups {
                Backups::Absent => None,
                Backups::Schedule => Some(BackupPolicy { schedule: Some("10s".to_owned()), ..BackupPolicy::default() }),
                Backups::Off => Some(BackupPolicy { enabled: Some(false), ..BackupPolicy::default() }),
            };
            spec.settings.backups.extend(policy.map(|policy| (name.clone(), policy)));
            let is_external = self.storage == Storage::External && name == self.volume();
            let labels = if is_external { BTreeMap::new() } else { self.labels() };
            let kind = MountKind::Volume(VolumeMount { name, labels, ..VolumeMount::default() });
            spec.task.container.mounts.push(Mount { kind, target: target.to_owned(), read_only: false, sharing: Default::default() });
        }
        if self.sleeps {
            spec.labels.insert(AUTOSCALE_LABEL.to_owned(), "0..1".to_owned());
            spec.task.container.labels.insert(SLEEP_LABEL.to_owned(), "20s".to_owned());
            spec.routes.extend(format!("https://{}.example", self.name).parse());
        }
        spec
    }

    /// Returns the commands that deploy the project. An external volume must exist first.
    pub(super) fn deploy(&self, view: &View) -> Vec<Operation> {
        let network = NetworkSpec { name: format!("{}-default", self.name), labels: self.labels(), ..NetworkSpec::default() };
        let attachment = NamedAttachment { network: network.name.clone(), aliases: vec!["db".to_owned()], address: None };
        let service = StackService { spec: self.spec(), networks: vec![attachment], image_volumes: Some(Vec::new()), ..Default::default() };
        let stack = StackSpec { networks: vec![network], services: vec![service], ..self.empty_stack() };
        let is_absent = self.storage == Storage::External && view.volumes_named(&self.volume()).next().is_none();
        is_absent.then(|| Operation::CreateVolume(self.volume(), None)).into_iter().chain([Operation::Deploy(Box::new(stack))]).collect()
    }

    fn empty_stack(&self) -> StackSpec {
        StackSpec { name: self.name.to_owned(), prune_except: Some(Vec::new()), ..StackSpec::default() }
    }

    /// Returns the requests of `down`. With `volumes`, it also removes those that the stack has created.
    pub(super) fn down(&self, view: &View, volumes: bool) -> Vec<Operation> {
        let own = view.named_of(NamedKind::Volume, "").filter(|named| volumes && stack_of(&named.labels) == Some(self.name));
        let removals: Vec<Operation> = own.map(|named| Operation::RemoveVolume(named.name.clone(), false)).collect();
        // The command tries again while the containers are stopping.
        [vec![Operation::Deploy(Box::new(self.empty_stack()))], removals.clone(), removals].concat()
    }

    /// Returns the existing volumes that a replica of the deployed service mounts.
    pub(super) fn mounted(&self, view: &View, slot: u64) -> Vec<String> {
        let mounts = view.service_by_name(&self.service()).into_iter().flat_map(|service| service.spec.task.container.volumes());
        let names =
            mounts.map(|mount| mount.name.replace("{{.Service.Name}}", &self.service()).replace("{{.Task.Slot}}", &slot.to_string()));
        names.filter(|name| view.volumes_named(name).next().is_some()).collect()
    }
}
