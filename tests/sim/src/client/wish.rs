//! What a client may want, as data: the same when it is asked again.

use std::fmt;
use std::time::Duration;

use cluster_decide::stack;
use cluster_types::{
    Availability, Dependency, DrainSpec, EndpointMode, HealthSpec, NetworkAttachment, NetworkId, NetworkMode, NetworkSpec, NodeDescription,
    NodeId, NodeSpec, PublishedPort, Role, ServiceMode, ServiceSpec, Steer, Timestamp, UpdateConfig, ValueKind, ValueMount,
};

use super::data::Data;

/// See the module.
#[derive(Debug, Clone)]
pub(crate) enum Wish {
    Create(Box<ServiceSpec>),
    Update(String, SpecEdit),
    Remove(String),
    RollBack(String),
    Steer(String, Steer),
    CreateNetwork(NetworkSpec),
    RemoveNetwork(String),
    /// A node asks for a block of a network, under the number of a loan.
    Borrow(NodeId, String, u64),
    GiveBack(NodeId, u64),
    /// It says a name for the first address of a block.
    TellName(NodeId, NetworkId, u32),
    Node(NodeId, NodeEdit),
    RemoveNode(NodeId),
    /// Running tasks are to move until they are spread evenly.
    Rebalance,
    Join(NodeId, Box<NodeDescription>),
    /// Something of a secret or config with a name.
    Value(ValueKind, String, ValueDeed),
    /// Something of the images that the cluster keeps.
    Image(ImageDeed),
    /// With its data, or only what the state knows of it.
    RemoveVolume(String, bool),
    /// Volumes are to be on another node, with what uses them.
    MoveVolumes(Vec<String>, NodeId),
    /// A stack is to be so.
    Deploy(Box<stack::Wish>),
}

/// What is to become of a secret or config.
#[derive(Debug, Clone)]
pub(crate) enum ValueDeed {
    Create(String),
    /// Another version, which the services get that use it, or do not.
    Write(String, bool),
    /// All services that use it get the newest version.
    Renew,
    Remove,
}

/// What is to become of images. All are of one repository; a number says which content is meant.
#[derive(Debug, Clone)]
pub(crate) enum ImageDeed {
    Push {
        tag: String,
        content: u64,
    },
    /// A host that was taken over says that content needs something else than it does.
    Belie {
        tag: String,
        content: u64,
    },
    RemoveTag(String),
    /// With all its tags.
    Remove(u64),
    /// What nothing names goes.
    Prune,
}

/// A change of a service's spec.
#[derive(Debug, Clone)]
pub(crate) enum SpecEdit {
    Replicas(u64),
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
    Values(Vec<ValueMount>),
    Data(Data),
    DependsOn(Vec<Dependency>),
    /// Whose network its containers have.
    Network(NetworkMode),
}

impl Wish {
    /// What the same command does next.
    pub(super) fn next(&self) -> Option<Self> {
        match self {
            Self::Value(kind, name, ValueDeed::Write(_, true)) => Some(Self::Value(*kind, name.clone(), ValueDeed::Renew)),
            _ => None,
        }
    }
}

/// A change of a node's spec.
#[derive(Debug, Clone)]
pub(crate) enum NodeEdit {
    Availability(Availability),
    /// Drained, so many tasks of a service at a time; what has not moved after so long is stopped.
    Drain(u64, Option<Duration>),
    Zone(Option<String>),
    /// Promoted or demoted. Its seat among the managers is another simulator's affair: here it is what constraints ask for.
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

impl fmt::Display for Wish {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Create(spec) => write!(f, "create {} {:?} {}", spec.name, spec.mode, spec.task.container.image),
            Self::Update(name, edit) => write!(f, "update {name} {edit:?}"),
            Self::Remove(name) => write!(f, "remove {name}"),
            Self::RollBack(name) => write!(f, "roll back {name}"),
            Self::Steer(name, steer) => write!(f, "{steer:?} {name}"),
            Self::CreateNetwork(spec) => write!(f, "create network {}", spec.name),
            Self::RemoveNetwork(name) => write!(f, "remove network {name}"),
            Self::Borrow(node, name, loan) => write!(f, "node {} borrows {loan} of network {name}", node.short()),
            Self::TellName(node, network, block) => write!(f, "node {} names block {block} of network {}", node.short(), network.short()),
            Self::GiveBack(node, loan) => write!(f, "node {} gives {loan} back", node.short()),
            Self::Node(node, edit) => write!(f, "node {} {edit:?}", node.short()),
            Self::RemoveNode(node) => write!(f, "remove node {}", node.short()),
            Self::Rebalance => write!(f, "rebalance"),
            Self::Value(kind, name, deed) => write!(f, "{} {name}: {deed:?}", kind.noun()),
            Self::Image(deed) => write!(f, "images: {deed:?}"),
            Self::RemoveVolume(name, only_forget) => write!(f, "remove volume {name}, only from the state: {only_forget}"),
            Self::MoveVolumes(names, node) => write!(f, "move {} to node {}", names.join(" and "), node.short()),
            Self::Deploy(wish) => write!(f, "deploy {}: {}", wish.name, super::stack::print(wish)),
            Self::Join(node, description) => write!(f, "join {} as {}", node.short(), description.hostname),
        }
    }
}
