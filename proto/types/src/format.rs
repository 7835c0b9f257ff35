//! Versions of the stored data format.
//!
//! Each feature whose data older binaries cannot read gets the next format version. No data in that
//! format is written until every node has reported that it supports the format. Two releases can
//! therefore run in one cluster, and new features become available once the last host is upgraded.

use serde::{Deserialize, Serialize};

use crate::backup::Bucket;
use crate::route::Chain;
use crate::volume::plugin;
use crate::{
    Change, Cluster, Mount, MountKind, Named, NamedContent, NamedStep, Network, NetworkStep, Node, NodeLossPolicy, NodeStep, Object,
    ObjectKey, Service, ServiceSpec, ServiceStep, TaskStep,
};

/// The newest format that a binary supports, or the format that some data requires.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct FormatVersion(pub u32);

impl FormatVersion {
    /// The features that existed before format versions were introduced.
    pub const FIRST: Self = Self(0);
    /// Named objects.
    pub const NAMED: Self = Self(1);
    /// Containers with a terminal or an open stdin.
    pub const TTY: Self = Self(2);
    /// Secrets, configs and dependencies.
    pub const SECRETS: Self = Self(3);
    /// Encryption at rest on managers.
    pub const ENCRYPTION: Self = Self(4);
    /// Volumes.
    pub const VOLUMES: Self = Self(5);
    /// Volumes that are seeded with files from a stack, and empty configs.
    pub const SEEDED_VOLUMES: Self = Self(6);
    /// Containers with host access, log drivers, or ports published on a specific address.
    pub const CONTAINER_OPTIONS: Self = Self(7);
    /// Volume migration between nodes.
    pub const VOLUME_MOVES: Self = Self(8);
    /// Sidecars that share another container's network, and services with a static address.
    pub const SIDECARS: Self = Self(9);
    /// Images stored in the cluster.
    pub const IMAGES: Self = Self(10);
    /// Images mirrored from external registries, and the credentials for those registries.
    pub const MIRRORS: Self = Self(11);
    /// Routes, their certificates, and canary analysis.
    pub const ROUTES: Self = Self(12);
    /// Address blocks that are leased to nodes.
    pub const BLOCK_LEASES: Self = Self(13);
    /// DNS names in leased address blocks.
    pub const LEASED_NAMES: Self = Self(14);
    /// The cluster's node timeout, image platforms, and registry credentials with a token server or
    /// credential helper. This version also signals two behaviors: nodes can transfer the data of
    /// running containers to new anonymous volumes, and managers can prune stacks.
    pub const SERVERS: Self = Self(15);
    /// Services that behave like the containers of Docker Compose.
    pub const COMPOSE: Self = Self(16);
    /// Backup targets, their repositories, and restores. This version also signals that nodes can
    /// run the backup process.
    pub const BACKUPS: Self = Self(17);
    /// Notification channels, alerts and silences. The history and the log archives also start with
    /// this version.
    pub const MONITORING: Self = Self(18);
    /// Overlay encryption, IPv6 in containers, rotation of the CA, and replacement of managers.
    pub const TUNNELS: Self = Self(19);
    /// Autoscaling and sleep.
    pub const SCALING: Self = Self(20);
    /// The generations of volumes, data that nodes were found to have, what is known about the quality
    /// of backups, and buckets that are addressed by host name.
    pub const GENERATIONS: Self = Self(21);
    /// The time limit of a job's run. The archive of requests and the causes in task statuses also start
    /// with this version, and older ones ignore them.
    pub const RUN_TIMEOUT: Self = Self(22);
    /// The open traffic ports in task statuses, which older versions ignore.
    pub const LISTENING_PORTS: Self = Self(23);
    /// Releases, previews, stored variables, and the tokens and channels that are limited to stacks.
    pub const RELEASES: Self = Self(24);
    /// Options for AppArmor and SELinux, mount propagation, maintenance pages, the cookies of forward
    /// authentication, and join tokens with limits.
    pub const CONFINEMENT: Self = Self(25);
    /// Adoptions of Docker's stacks, and containers that mount the host's `/proc`.
    pub const ADOPTION: Self = Self(26);
    /// Volumes with a standby.
    pub const STANDBY: Self = Self(27);
    /// The ties of replicas to their hosts, the local files from which a release took its settings, tokens that are
    /// limited to previews, and alerts about clocks.
    pub const GUARDS: Self = Self(28);
    /// The newest format that this binary supports.
    pub const NEWEST: Self = Self::GUARDS;

    /// Returns whether this is the format that all binaries support.
    #[must_use]
    pub fn is_first(&self) -> bool {
        *self == Self::FIRST
    }
}

impl Change {
    /// Returns the format that a node must support to read this change.
    #[must_use]
    pub fn format(&self) -> FormatVersion {
        match self {
            Self::Create(object) | Self::Update { object, .. } => object.format(),
            Self::Remove { key: ObjectKey::Named(_), .. } => FormatVersion::NAMED,
            Self::Named(_, NamedStep::Release(_)) | Self::Service(_, ServiceStep::Restored { .. }) => FormatVersion::RELEASES,
            Self::Named(_, NamedStep::Repository(step)) => step.format(),
            Self::Named(_, NamedStep::Move(step)) => step.format(),
            Self::Node(_, NodeStep::FoundVolumes(_)) => FormatVersion::GENERATIONS,
            Self::Named(_, NamedStep::Place(_)) | Self::Task(_, TaskStep::Volumes(_)) => FormatVersion::VOLUMES,
            // Older binaries do not send empty contents to nodes, so writing empty data requires a
            // newer format.
            Self::Named(_, NamedStep::Write { data, .. }) if data.bytes().is_empty() => FormatVersion::SEEDED_VOLUMES,
            Self::Named(..) | Self::Service(_, ServiceStep::Renew { .. }) => FormatVersion::SECRETS,
            Self::Task(_, TaskStep::NetworkParent(_)) => FormatVersion::SIDECARS,
            Self::Service(_, ServiceStep::Judge { .. }) => FormatVersion::ROUTES,
            Self::Network(_, NetworkStep::Claim(_, owner)) if owner.is_leased() => FormatVersion::BLOCK_LEASES,
            Self::Network(_, NetworkStep::TakeBack(..)) => FormatVersion::BLOCK_LEASES,
            Self::Network(_, NetworkStep::Names(..)) => FormatVersion::LEASED_NAMES,
            Self::Remove { .. } | Self::Task(..) | Self::Node(..) | Self::Service(..) | Self::Network(..) => FormatVersion::FIRST,
        }
    }
}

impl Object {
    /// Returns the format that a node must support to read this object.
    #[must_use]
    pub fn format(&self) -> FormatVersion {
        match self {
            Self::Named(named) => named.format(),
            Self::Service(service) => service.format(),
            Self::Cluster(cluster) => cluster.format(),
            Self::Network(network) => network.format(),
            Self::Node(node) => node.format(),
            Self::Task(_) => FormatVersion::FIRST,
        }
    }
}

impl Network {
    /// Returns the format that a node must support to read this network.
    #[must_use]
    pub fn format(&self) -> FormatVersion {
        match (self.names.is_empty(), self.leases().next()) {
            (false, _) => FormatVersion::LEASED_NAMES,
            (true, Some(_)) => FormatVersion::BLOCK_LEASES,
            (true, None) => FormatVersion::FIRST,
        }
    }
}

impl Named {
    /// Returns the format that a node must support to read this object.
    #[must_use]
    pub fn format(&self) -> FormatVersion {
        match &self.content {
            NamedContent::Routing(routing) if !routing.maintenance.is_empty() => FormatVersion::CONFINEMENT,
            NamedContent::Routing(routing) if routing.chains.values().any(Chain::passes_cookies) => FormatVersion::CONFINEMENT,
            NamedContent::HostTie(_) => FormatVersion::GUARDS,
            NamedContent::Release(release) if !release.traits.inputs.is_empty() => FormatVersion::GUARDS,
            NamedContent::Release(release) => release.services.values().map(|spec| spec.format()).fold(FormatVersion::RELEASES, Ord::max),
            NamedContent::Alert(alert) if alert.problem.rule == crate::alert::Rule::NodeClock => FormatVersion::GUARDS,
            NamedContent::Silence(silence) if silence.rule == Some(crate::alert::Rule::NodeClock) => FormatVersion::GUARDS,
            NamedContent::Standby(_) => FormatVersion::STANDBY,
            NamedContent::Alert(alert) if alert.problem.rule == crate::alert::Rule::Standby => FormatVersion::STANDBY,
            NamedContent::Silence(silence) if silence.rule == Some(crate::alert::Rule::Standby) => FormatVersion::STANDBY,
            NamedContent::Adoption(_) => FormatVersion::ADOPTION,
            NamedContent::Alert(alert) if alert.problem.rule == crate::alert::Rule::Adoption => FormatVersion::ADOPTION,
            NamedContent::Silence(silence) if silence.rule == Some(crate::alert::Rule::Adoption) => FormatVersion::ADOPTION,
            NamedContent::Preview(_) => FormatVersion::RELEASES,
            NamedContent::Token(token) if token.limits.as_ref().is_some_and(|it| it.previews_only) => FormatVersion::GUARDS,
            NamedContent::Token(token) if token.limits.is_some() => FormatVersion::RELEASES,
            NamedContent::Channel(channel) if channel.has_selection() => FormatVersion::RELEASES,
            NamedContent::Token(_) => FormatVersion::NAMED,
            NamedContent::Value(_) => FormatVersion::SECRETS,
            NamedContent::Alert(alert) if alert.problem.rule == crate::alert::Rule::ScalingStopped => FormatVersion::SCALING,
            NamedContent::Alert(alert) if alert.problem.rule == crate::alert::Rule::VolumeData => FormatVersion::GENERATIONS,
            NamedContent::Channel(_) | NamedContent::Alert(_) | NamedContent::Silence(_) => FormatVersion::MONITORING,
            NamedContent::BackupTarget(target) if target.bucket.as_ref().is_some_and(Bucket::is_in_host_name) => FormatVersion::GENERATIONS,
            NamedContent::BackupTarget(_) => FormatVersion::BACKUPS,
            NamedContent::BackupRepository(repository) => repository.format(),
            NamedContent::Volume(volume) if volume.has_identity() => FormatVersion::GENERATIONS,
            NamedContent::Volume(volume) if volume.is_being_restored() || volume.pending.is_some() => FormatVersion::BACKUPS,
            NamedContent::Volume(volume) if plugin(&volume.options).is_some() => FormatVersion::COMPOSE,
            NamedContent::Volume(volume) if volume.has_moved() => FormatVersion::VOLUME_MOVES,
            NamedContent::Volume(_) => FormatVersion::VOLUMES,
            NamedContent::Login(login) if login.helper.is_some() || login.token_server.is_some() => FormatVersion::SERVERS,
            NamedContent::Login(_) => FormatVersion::MIRRORS,
            NamedContent::Certificate(_) | NamedContent::Issuer(_) | NamedContent::Routing(_) => FormatVersion::ROUTES,
            NamedContent::Manifest(manifest) if manifest.origin.is_some() => FormatVersion::MIRRORS,
            NamedContent::Manifest(_) | NamedContent::Tag(_) => FormatVersion::IMAGES,
        }
    }
}

impl Cluster {
    /// Returns the format that a node must support to read this object. Enabling encryption raises
    /// the format. That prevents older binaries from being managers, so every manager can read the
    /// encrypted data.
    #[must_use]
    pub fn format(&self) -> FormatVersion {
        match (self.node_timeout, &self.encryption) {
            _ if !self.join.limited.is_empty() => FormatVersion::CONFINEMENT,
            _ if self.kept_releases.is_some() => FormatVersion::RELEASES,
            _ if self.overlay.is_some() || self.ipv6 || self.manager_policy.is_some() => FormatVersion::TUNNELS,
            _ if self.ca_rotation.is_some() || !self.ca_lineage.is_empty() => FormatVersion::TUNNELS,
            _ if self.docker_settings.is_some() => FormatVersion::COMPOSE,
            (Some(_), _) => FormatVersion::SERVERS,
            (None, Some(_)) => FormatVersion::ENCRYPTION,
            (None, None) => FormatVersion::FIRST,
        }
    }
}

impl Service {
    /// Returns the format that a node must support to read this service.
    #[must_use]
    pub fn format(&self) -> FormatVersion {
        let is_restored = self.job.as_ref().is_some_and(|job| job.is_restored);
        self.spec.format().max(if is_restored { FormatVersion::RELEASES } else { FormatVersion::FIRST })
    }
}

impl ServiceSpec {
    /// Returns the format that a node must support to read this spec and run its tasks.
    #[must_use]
    pub fn format(&self) -> FormatVersion {
        let container = &self.task.container;
        let has_volume = container.mounts.iter().any(|mount| matches!(mount.kind, MountKind::Volume(_)));
        let asks = self.task.sidecar_of().is_some() || self.task.networks.iter().any(|attachment| attachment.address.is_some());
        let words = [
            (container.mounts.iter().any(Mount::is_host_proc), FormatVersion::ADOPTION),
            (!container.isolation.confinement.is_default(), FormatVersion::CONFINEMENT),
            (container.mounts.iter().any(|mount| !mount.sharing.is_default()), FormatVersion::CONFINEMENT),
            (self.routes.iter().any(|route| route.chain.passes_cookies()), FormatVersion::CONFINEMENT),
            (container.has_variables(), FormatVersion::RELEASES),
            (container.uploads().any(|(_, upload)| upload.overwrite_ms > 0), FormatVersion::GENERATIONS),
            (self.is_elastic(), FormatVersion::SCALING),
            (matches!(self.task.on_node_lost, NodeLossPolicy::Restore { .. }), FormatVersion::BACKUPS),
            (container.compose.is_some() || container.mounts.iter().any(Mount::may_cover_kernel_path), FormatVersion::COMPOSE),
            (container.volumes().any(|volume| plugin(&volume.options).is_some()), FormatVersion::COMPOSE),
            (self.routes.iter().any(|route| route.raw_path), FormatVersion::COMPOSE),
            (!self.task.placement.image_platforms.is_empty(), FormatVersion::SERVERS),
            (!self.routes.is_empty(), FormatVersion::ROUTES),
            (asks, FormatVersion::SIDECARS),
            (container.has_options() || self.ports.iter().any(|port| port.address.is_some()), FormatVersion::CONTAINER_OPTIONS),
            (container.values.iter().any(|value| value.fills), FormatVersion::SEEDED_VOLUMES),
            (has_volume || matches!(self.task.on_node_lost, NodeLossPolicy::Fresh { .. }), FormatVersion::VOLUMES),
            (!container.values.is_empty() || !self.depends_on.is_empty(), FormatVersion::SECRETS),
            (container.tty || container.interactive, FormatVersion::TTY),
        ];
        words.into_iter().find_map(|(uses, format)| uses.then_some(format)).unwrap_or_default().max(self.settings.format())
    }
}

impl Node {
    /// Returns the format that another node must support to read this object.
    #[must_use]
    pub fn format(&self) -> FormatVersion {
        if self.found_volumes.is_empty() { FormatVersion::FIRST } else { FormatVersion::GENERATIONS }
    }

    /// Returns whether the node's binary can read data in `format`.
    #[must_use]
    pub fn supports(&self, format: FormatVersion) -> bool {
        self.description.format >= format
    }
}
