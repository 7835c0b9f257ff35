//! The operations that clients request. They are plain data, so a retry sends the same operation.

use std::fmt;
use std::time::Duration;

use cluster_decide::planning::release::rollback::Rollback;
use cluster_decide::planning::release::variables::VariableChange;
use cluster_decide::planning::stack;
use cluster_decide::planning::temporary_stack::PreviewOptions;
use cluster_types::scaling::AUTOSCALE_LABEL;
use cluster_types::{
    Availability, Dependency, DrainSpec, EndpointMode, FileKind, FileMount, HealthSpec, NetworkAttachment, NetworkId, NetworkMode,
    NetworkSpec, NodeDescription, NodeId, NodeSpec, PublishedPort, Role, RolloutAction, ServiceMode, ServiceSpec, Timestamp, UpdateConfig,
};

use super::data::VolumeSetup;

/// An operation that a client requests.
#[derive(Debug, Clone)]
pub(crate) enum Operation {
    Create(Box<ServiceSpec>),
    Update(String, SpecEdit),
    Remove(String),
    RollBack(String),
    ControlUpdate(String, RolloutAction),
    CreateNetwork(NetworkSpec),
    RemoveNetwork(String),
    /// A node leases an address block of a network, with the given lease id.
    LeaseBlock(NodeId, String, u64),
    ReleaseBlock(NodeId, u64),
    /// A node publishes a DNS name for the first address of a block.
    PublishName(NodeId, NetworkId, u32),
    Node(NodeId, NodeEdit),
    RemoveNode(NodeId),
    /// Spreads running tasks evenly over the nodes.
    Rebalance,
    Join(NodeId, Box<NodeDescription>),
    /// Acts on the named secret or config.
    File(FileKind, String, FileAction),
    /// Acts on the cluster's images.
    Image(ImageAction),
    /// Creates a volume, on this node or on that of its first task.
    CreateVolume(String, Option<NodeId>),
    /// Removes a volume. If the flag is set, only its record is removed and the data stays.
    RemoveVolume(String, bool),
    /// Moves volumes, and the tasks that use them, to another node.
    MoveVolumes(Vec<String>, NodeId),
    /// Acts on the backups of the named volume.
    Backups(String, BackupAction),
    /// Deploys a stack.
    Deploy(Box<stack::StackSpec>),
    /// Returns a stack to an earlier release.
    RollBackStack(String, Rollback),
    /// Gives a stack the images of the second one.
    Promote(String, String),
    /// Changes the stored variables of a stack.
    SetVariables(String, VariableChange),
    /// Deploys a stack as a preview.
    DeployPreview(Box<stack::StackSpec>, PreviewOptions),
    /// Begins the removal of a preview.
    ClosePreview(String),
    /// Adds the backup target, with a short schedule.
    AddBackupTarget,
    /// Sends an HTTP request to a service that has scaled to zero.
    Wake(String),
    /// Scales a service to zero. Unlike an update, this also stops an autoscaled one.
    Stop(String),
    /// Adds the notification channel.
    AddChannel,
    /// Silences all alerts for this long.
    Silence(Duration),
    /// Turns the maintenance page of a host name on or off.
    Maintenance(String, bool),
    /// Turns the overlay's encryption on or off. An overlay that is already encrypted gets new keys.
    EncryptOverlay(bool),
}

/// An action on the backups of a volume.
#[derive(Debug, Clone)]
pub(crate) enum BackupAction {
    BackUp,
    /// Backs up a volume, and confirms that it was meant to shrink.
    AcceptSize,
    Verify,
    Prune,
    /// Restores the newest backup, on this node or on one that the leader chooses.
    Restore(Option<NodeId>),
    /// Restores the backup whose ID starts with this text.
    RestoreAt(String),
    /// Gives the volume the data of the volume with this name.
    RestoreFrom(String),
}

/// An action on a secret or config.
#[derive(Debug, Clone)]
pub(crate) enum FileAction {
    Create(String),
    /// Adds a version. If the flag is set, the services that use it are updated afterwards.
    Write(String, bool),
    /// Updates all services that use it to the latest version.
    Renew,
    Remove,
}

/// An action on images. All images are in one repository, and a number identifies each content.
#[derive(Debug, Clone)]
pub(crate) enum ImageAction {
    Push {
        tag: String,
        content: u64,
    },
    /// A compromised host publishes a manifest with a false list of blobs.
    Belie {
        tag: String,
        content: u64,
    },
    RemoveTag(String),
    /// Removes a manifest with all its tags.
    Remove(u64),
    /// Removes the unreferenced manifests.
    Prune,
}

/// A change to a service's spec.
#[derive(Debug, Clone)]
pub(crate) enum SpecEdit {
    Replicas(u64),
    /// Sets the range for autoscaling.
    Autoscale(u64, u64),
    Image(String),
    Cpus(u64),
    Force,
    Ports(Vec<PublishedPort>),
    Networks(Vec<NetworkAttachment>),
    Mode(EndpointMode),
    Update(Box<UpdateConfig>),
    RestartDelay(Duration),
    Health(Box<HealthSpec>),
    Constraints(Vec<cluster_types::Constraint>),
    Values(Vec<FileMount>),
    Data(VolumeSetup),
    DependsOn(Vec<Dependency>),
    /// Sets the containers' network mode.
    Network(NetworkMode),
}

impl Operation {
    /// Returns whether the leader plans the operation only while no other one of its kind is in progress.
    pub(crate) fn changes_stack(&self) -> bool {
        let is_deploy = matches!(self, Self::Deploy(_) | Self::DeployPreview(..) | Self::ClosePreview(_));
        is_deploy || matches!(self, Self::RollBackStack(..) | Self::Promote(..) | Self::SetVariables(..))
    }

    /// Returns the operation that the same command performs next, if any.
    pub(super) fn follow_up(&self) -> Option<Self> {
        match self {
            Self::File(kind, name, FileAction::Write(_, true)) => Some(Self::File(*kind, name.clone(), FileAction::Renew)),
            _ => None,
        }
    }
}

/// A change to a node's spec.
#[derive(Debug, Clone)]
pub(crate) enum NodeEdit {
    Availability(Availability),
    /// Drains the node, with a limit on concurrent moves per service and an optional deadline.
    Drain(u64, Option<Duration>),
    Zone(Option<String>),
    /// Promotes or demotes the node. Only constraints use the role here; the Raft simulator covers
    /// membership changes.
    Role(Role),
}

impl SpecEdit {
    pub(crate) fn apply(&self, spec: &mut ServiceSpec) {
        match self {
            Self::Replicas(count) => {
                if let ServiceMode::Replicated { replicas } = &mut spec.mode {
                    *replicas = *count;
                }
            }
            Self::Autoscale(min, max) => drop(spec.labels.insert(AUTOSCALE_LABEL.to_owned(), format!("{min}..{max}"))),
            Self::Image(image) => spec.task.container.image.clone_from(image),
            Self::Cpus(nano_cpus) => spec.task.reservation.nano_cpus = *nano_cpus,
            Self::Force => spec.task.force_update += 1,
            Self::Ports(ports) => spec.ports.clone_from(ports),
            Self::Networks(networks) => spec.task.networks.clone_from(networks),
            Self::Mode(mode) => spec.endpoint.mode = *mode,
            Self::Update(update) => spec.update = **update,
            Self::RestartDelay(delay) => spec.task.restart.delay = *delay,
            Self::Health(health) => spec.task.container.health.clone_from(health),
            Self::Constraints(constraints) => spec.task.placement.constraints.clone_from(constraints),
            Self::Values(values) => spec.task.container.values.clone_from(values),
            Self::Data(data) => data.clone().apply(spec),
            Self::DependsOn(dependencies) => spec.depends_on.clone_from(dependencies),
            Self::Network(network) => {
                spec.task.network.clone_from(network);
                if spec.task.sidecar_of().is_some() {
                    spec.task.networks.clear();
                    spec.ports.clear();
                }
            }
        }
    }
}

impl NodeEdit {
    pub(crate) fn apply(&self, spec: &mut NodeSpec, now: Timestamp) {
        match self {
            Self::Availability(availability) => spec.availability = *availability,
            Self::Drain(max_unavailable, within) => {
                spec.availability = Availability::Drain;
                spec.drain = DrainSpec { max_unavailable: *max_unavailable, deadline: within.map(|within| now.plus(within)) };
            }
            Self::Zone(Some(zone)) => drop(spec.labels.insert("zone".to_owned(), zone.clone())),
            Self::Zone(None) => drop(spec.labels.remove("zone")),
            Self::Role(role) => spec.role = *role,
        }
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Create(spec) => write!(f, "create {} {:?} {}", spec.name, spec.mode, spec.task.container.image),
            Self::Update(name, edit) => write!(f, "update {name} {edit:?}"),
            Self::EncryptOverlay(is_on) => write!(f, "overlay encryption: {is_on}"),
            Self::CreateVolume(name, node) => write!(f, "create volume {name} on node {:?}", node.map(NodeId::short)),
            Self::AddBackupTarget => f.write_str("add a backup target"),
            Self::Stop(name) => write!(f, "scale {name} to 0"),
            Self::Wake(name) => write!(f, "wake {name}"),
            Self::AddChannel => f.write_str("add a channel"),
            Self::Silence(duration) => write!(f, "silence alerts for {duration:?}"),
            Self::Maintenance(host, is_on) => write!(f, "maintenance page of {host}: {is_on}"),
            Self::Remove(name) => write!(f, "remove {name}"),
            Self::RollBack(name) => write!(f, "roll back {name}"),
            Self::ControlUpdate(name, rollout_action) => write!(f, "{rollout_action:?} {name}"),
            Self::CreateNetwork(spec) => write!(f, "create network {}", spec.name),
            Self::RemoveNetwork(name) => write!(f, "remove network {name}"),
            Self::LeaseBlock(node, name, lease_id) => write!(f, "node {} borrows {lease_id} of network {name}", node.short()),
            Self::PublishName(node, network, block) => {
                write!(f, "node {} names block {block} of network {}", node.short(), network.short())
            }
            Self::ReleaseBlock(node, lease_id) => write!(f, "node {} gives {lease_id} back", node.short()),
            Self::Node(node, edit) => write!(f, "node {} {edit:?}", node.short()),
            Self::RemoveNode(node) => write!(f, "remove node {}", node.short()),
            Self::Rebalance => write!(f, "rebalance"),
            Self::File(kind, name, action) => write!(f, "{} {name}: {action:?}", kind.noun()),
            Self::Image(action) => write!(f, "images: {action:?}"),
            Self::RemoveVolume(name, only_forget) => write!(f, "remove volume {name}, only from the state: {only_forget}"),
            Self::MoveVolumes(names, node) => write!(f, "move {} to node {}", names.join(" and "), node.short()),
            Self::Backups(name, action) => write!(f, "backups of {name}: {action:?}"),
            Self::RollBackStack(name, wanted) => write!(f, "roll back stack {name}: {wanted:?}"),
            Self::Promote(name, source) => write!(f, "promote {source} to {name}"),
            Self::SetVariables(name, change) => write!(f, "variables of {name}: {change:?}"),
            Self::DeployPreview(desired, options) => write!(f, "preview for {:?}: {}", options.life, super::stack::describe(desired)),
            Self::ClosePreview(name) => write!(f, "close preview {name}"),
            Self::Deploy(desired) => write!(f, "deploy {}: {}", desired.name, super::stack::describe(desired)),
            Self::Join(node, description) => write!(f, "join {} as {}", node.short(), description.hostname),
        }
    }
}
