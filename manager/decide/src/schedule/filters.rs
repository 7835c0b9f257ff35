//! A task's requirements, and the filters that check nodes against them, in Swarm's order. A filter
//! that rejects a node gives the reason and the amounts.

use std::fmt;

use cluster_types::constraint::ConstraintKey;
use cluster_types::{
    Availability, Constraint, GenericRequests, Node, NodeFilter, NodeState, Placement, Platform, Protocol, PublishedPort, Reservation,
    ServiceSpec,
};

use super::node_set::NodeCapacity;
use super::volumes::{Storage, VolumeAffinity};
use crate::base::constraint;

/// A host port and its protocol.
pub(super) type HostPort = (u16, Protocol);

/// The requirements that the tasks of one spec have for a node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TaskRequirements {
    pub(super) reservation: Reservation,
    pub(super) placement: Placement,
    pub(super) ports: Vec<HostPort>,
    /// The same ports, with their host addresses.
    pub(super) bindings: Vec<PublishedPort>,
    pub(super) generic: GenericRequests,
    /// The image reference.
    pub(super) image: String,
    /// The spread preferences, parsed as constraint keys. Validation has already rejected
    /// preferences that do not parse.
    pub(super) levels: Vec<ConstraintKey>,
    /// The volume affinities of the one task being scheduled.
    pub(super) ties: Vec<VolumeAffinity>,
}

/// The reason why a node cannot run a task. Displayed after the node's name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FilterFailure {
    /// The node is not ready.
    NotReady(NodeState),
    /// The node is paused or drained.
    Unavailable(Availability),
    /// Not enough CPU is free. Amounts are in billionths of a CPU.
    Cpus {
        /// The task's reservation.
        needs: u64,
        /// The free amount.
        free: u64,
        /// The amount that is set aside for standalone containers.
        standalone: u64,
    },
    /// Not enough memory is free. Amounts are in bytes.
    Memory {
        /// The task's reservation.
        needs: u64,
        /// The free amount.
        free: u64,
        /// The amount that is set aside for standalone containers.
        standalone: u64,
    },
    /// Not enough of a generic resource is free.
    Generic {
        /// The kind of resource.
        kind: String,
        /// The requested count.
        needs: u64,
        /// The free count.
        free: u64,
    },
    /// The service does not support the node's platform.
    Platform(Platform),
    /// A constraint is not satisfied.
    Constraint(Constraint),
    /// Another task uses the host port.
    Port(u16, Protocol),
    /// The named standalone container uses the host port.
    StandalonePort(u16, Protocol, String),
    /// The node has the maximum number of the service's tasks.
    MaxReplicas(u64),
    /// No address could be allocated, for the given reason.
    Address(String),
    /// The task's replica has written to a path of another host.
    HostPath {
        /// The path.
        path: String,
        /// That host, for display.
        place: String,
    },
    /// One of the task's volumes is on another node.
    Volume {
        /// The volume's name.
        volume: String,
        /// The volume's location, for display.
        place: String,
    },
}

impl TaskRequirements {
    /// Returns the requirements of a service's tasks.
    #[must_use]
    pub fn of(spec: &ServiceSpec) -> Self {
        let placement = spec.task.placement.clone();
        Self {
            reservation: spec.task.reservation,
            levels: placement.preferences.iter().filter_map(|key| key.parse().ok()).collect(),
            placement,
            ports: spec.fixed_host_ports().collect(),
            bindings: spec.host_ports().filter(|port| port.published != 0).copied().collect(),
            generic: spec.task.generic.clone(),
            image: spec.task.container.image.clone(),
            ties: Vec::new(),
        }
    }

    /// Returns the first filter failure for a node that has `count` tasks of the service.
    pub(super) fn first_failure(&self, room: &NodeCapacity, count: u32) -> Option<FilterFailure> {
        self.check_volumes(&room.node)
            .or_else(|| self.check_availability(&room.node))
            .or_else(|| self.check_cpus(room))
            .or_else(|| self.check_memory(room))
            .or_else(|| self.check_generic(room))
            .or_else(|| self.check_constraints(&room.node))
            .or_else(|| self.check_platform(&room.node))
            .or_else(|| self.check_ports(room))
            .or_else(|| self.check_max_replicas(count))
    }

    /// Returns all filter failures for a node.
    pub(super) fn all_failures(&self, room: &NodeCapacity, count: u32) -> Vec<FilterFailure> {
        let node = &room.node;
        let unmet = self.placement.constraints.iter().filter(|constraint| !constraint::holds(node, constraint));
        let taken = self.ports.iter().filter(|port| room.ports.contains(port));
        let first = [
            self.check_volumes(node),
            self.check_availability(node),
            self.check_cpus(room),
            self.check_memory(room),
            self.check_generic(room),
            self.check_platform(node),
        ];
        let mut all: Vec<FilterFailure> = first.into_iter().flatten().collect();
        all.extend(unmet.cloned().map(FilterFailure::Constraint));
        all.extend(taken.map(|&(port, protocol)| FilterFailure::Port(port, protocol)));
        all.extend(self.standalone_conflicts(node));
        all.extend(self.check_max_replicas(count));
        all
    }

    /// Returns the first filter failure that would remain if the node were empty and active.
    /// `empty` is the capacity of the empty node.
    pub(super) fn permanent_failure(&self, empty: &NodeCapacity) -> Option<FilterFailure> {
        self.check_cpus(empty)
            .or_else(|| self.check_memory(empty))
            .or_else(|| self.check_generic(empty))
            .or_else(|| self.check_constraints(&empty.node))
            .or_else(|| self.check_platform(&empty.node))
    }

    /// Returns how many of these tasks fit on an empty node.
    pub(super) fn max_tasks(&self, empty: &NodeCapacity) -> u64 {
        let per = |needs: u64, free: u64| free.checked_div(needs).unwrap_or(u64::MAX);
        let generic = self.generic.iter().map(|(kind, needs)| per(*needs, empty.free_generic(kind)));
        let limits = [
            per(self.reservation.nano_cpus, empty.free.nano_cpus),
            per(self.reservation.memory, empty.free.memory),
            if self.placement.max_per_node == 0 { u64::MAX } else { self.placement.max_per_node },
            if self.ports.is_empty() { u64::MAX } else { 1 },
        ];
        limits.into_iter().chain(generic).min().unwrap_or(u64::MAX)
    }

    /// Returns whether the node passes the filters that do not change as tasks are assigned.
    pub(super) fn admits(&self, node: &Node) -> bool {
        self.check_availability(node).is_none() && self.check_volumes(node).is_none() && constraint::is_eligible(node, &self.placement)
    }

    /// Returns whether one more task passes the filters that change as tasks are assigned.
    pub(super) fn fits(&self, room: &NodeCapacity, count: u32) -> bool {
        self.fits_except_generic(room, count) && self.fits_generic(room)
    }

    /// Returns whether the generic resources are available. This check is expensive, so the
    /// scheduler runs it only on the best nodes.
    pub(super) fn fits_generic(&self, room: &NodeCapacity) -> bool {
        self.generic.is_empty() || self.check_generic(room).is_none()
    }

    /// Like [`Self::fits`], but ignores generic resources.
    pub(super) fn fits_except_generic(&self, room: &NodeCapacity, count: u32) -> bool {
        let free = self.available(room);
        self.reservation.nano_cpus <= free.nano_cpus
            && self.reservation.memory <= free.memory
            && (self.placement.max_per_node == 0 || u64::from(count) < self.placement.max_per_node)
            && (self.ports.is_empty() || self.check_ports(room).is_none())
    }

    /// Returns the resources of a node that these tasks may reserve.
    pub(super) fn available(&self, room: &NodeCapacity) -> Reservation {
        let standalone = self.set_aside(room);
        Reservation {
            nano_cpus: room.free.nano_cpus.saturating_sub(standalone.nano_cpus),
            memory: room.free.memory.saturating_sub(standalone.memory),
        }
    }

    /// Returns the resources that these tasks must leave to standalone containers. A task whose
    /// data is already on a node leaves none. Otherwise one `docker run` with a generous limit
    /// could prevent a database from ever restarting.
    fn set_aside(&self, room: &NodeCapacity) -> Reservation {
        if self.ties.iter().all(|tie| tie.storage == Storage::Standalone) { room.standalone } else { Reservation::default() }
    }

    /// Checks the node's state and availability. A task that returns to its volumes is admitted
    /// even to a paused or drained node.
    fn check_availability(&self, node: &Node) -> Option<FilterFailure> {
        let returns = || !self.ties.is_empty() && self.ties.iter().all(|tie| tie.returns && tie.nodes == [node.id]);
        closed(node).filter(|refusal| !matches!(refusal, FilterFailure::Unavailable(_)) || !returns())
    }

    fn check_volumes(&self, node: &Node) -> Option<FilterFailure> {
        let tie = self.ties.iter().find(|tie| !tie.nodes.contains(&node.id))?;
        Some(match tie.storage {
            Storage::Volume | Storage::Standalone => FilterFailure::Volume { volume: tie.volume.clone(), place: tie.place.clone() },
            Storage::HostPath(_) => FilterFailure::HostPath { path: tie.volume.clone(), place: tie.place.clone() },
        })
    }

    fn check_cpus(&self, room: &NodeCapacity) -> Option<FilterFailure> {
        let (needs, free) = (self.reservation.nano_cpus, self.available(room).nano_cpus);
        (needs > free).then_some(FilterFailure::Cpus { needs, free, standalone: self.set_aside(room).nano_cpus })
    }

    fn check_memory(&self, room: &NodeCapacity) -> Option<FilterFailure> {
        let (needs, free) = (self.reservation.memory, self.available(room).memory);
        (needs > free).then_some(FilterFailure::Memory { needs, free, standalone: self.set_aside(room).memory })
    }

    fn check_generic(&self, room: &NodeCapacity) -> Option<FilterFailure> {
        let lack = room.generic.shortage(&room.node.description.generic, &self.generic)?;
        Some(FilterFailure::Generic { kind: lack.kind, needs: lack.needs, free: lack.free })
    }

    fn check_platform(&self, node: &Node) -> Option<FilterFailure> {
        (!constraint::fits_platform(node, &self.placement)).then(|| FilterFailure::Platform(node.description.platform.clone()))
    }

    fn check_constraints(&self, node: &Node) -> Option<FilterFailure> {
        constraint::unmet(node, &self.placement.constraints).cloned().map(FilterFailure::Constraint)
    }

    fn check_ports(&self, room: &NodeCapacity) -> Option<FilterFailure> {
        let of_task = self.ports.iter().find(|port| room.ports.contains(port)).map(|&(port, protocol)| FilterFailure::Port(port, protocol));
        of_task.or_else(|| self.standalone_conflicts(&room.node).next())
    }

    fn standalone_conflicts(&self, node: &Node) -> impl Iterator<Item = FilterFailure> {
        let held = self.bindings.iter().filter_map(move |port| node.description.standalone.conflict(port));
        held.map(|held| FilterFailure::StandalonePort(held.port, held.protocol, held.container.clone()))
    }

    fn check_max_replicas(&self, count: u32) -> Option<FilterFailure> {
        let most = self.placement.max_per_node;
        (most != 0 && u64::from(count) >= most).then_some(FilterFailure::MaxReplicas(most))
    }
}

fn closed(node: &Node) -> Option<FilterFailure> {
    match (node.status.state, node.spec.availability) {
        (NodeState::Ready, Availability::Active) => None,
        (NodeState::Ready, closed @ (Availability::Pause | Availability::Drain)) => Some(FilterFailure::Unavailable(closed)),
        (state @ (NodeState::Unknown | NodeState::Disconnected | NodeState::Down), _) => Some(FilterFailure::NotReady(state)),
    }
}

impl FilterFailure {
    /// Returns the filter that has failed, if it is one that Swarm has too.
    pub(super) fn filter(&self) -> Option<NodeFilter> {
        Some(match self {
            Self::NotReady(_) | Self::Unavailable(_) => NodeFilter::Availability,
            Self::Cpus { .. } | Self::Memory { .. } | Self::Generic { .. } => NodeFilter::Resources,
            Self::Platform(_) => NodeFilter::Platform,
            Self::Constraint(_) => NodeFilter::Constraint,
            Self::Port(..) | Self::StandalonePort(..) => NodeFilter::HostPort,
            Self::MaxReplicas(_) => NodeFilter::MaxReplicas,
            Self::Address(_) | Self::Volume { .. } | Self::HostPath { .. } => return None,
        })
    }

    /// Returns the reason without names or amounts, for grouping.
    #[must_use]
    pub fn kind(&self) -> &'static str {
        match self {
            Self::NotReady(_) => "not ready",
            Self::Unavailable(_) => "paused or drained",
            Self::Cpus { .. } => "insufficient CPU",
            Self::Memory { .. } => "insufficient memory",
            Self::Generic { .. } => "insufficient generic resources",
            Self::Platform(_) => "unsupported platform",
            Self::Constraint(_) => "constraint not satisfied",
            Self::Port(..) | Self::StandalonePort(..) => "host port in use",
            Self::MaxReplicas(_) => "max replicas per node reached",
            Self::Address(_) => "no free address",
            Self::HostPath { .. } => "host path on another node",
            Self::Volume { .. } => "volume on another node",
        }
    }
}

impl fmt::Display for FilterFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotReady(NodeState::Unknown) => f.write_str("has not connected yet"),
            Self::NotReady(NodeState::Disconnected) => f.write_str("is disconnected"),
            Self::NotReady(NodeState::Down) => f.write_str("is down"),
            Self::NotReady(NodeState::Ready) | Self::Unavailable(Availability::Active) => f.write_str("does not accept tasks"),
            Self::Unavailable(Availability::Pause) => f.write_str("is paused"),
            Self::Unavailable(Availability::Drain) => f.write_str("is drained"),
            Self::Cpus { needs, free, standalone } => write_shortage(f, "CPU", Cpus, [*needs, *free, *standalone]),
            Self::Memory { needs, free, standalone } => write_shortage(f, "memory", Bytes, [*needs, *free, *standalone]),
            Self::Generic { kind, needs, free } => write!(f, "has insufficient {kind} ({needs} requested, {free} free)"),
            Self::Platform(Platform { os, arch }) if os.is_empty() && arch.is_empty() => f.write_str("has not reported its platform"),
            Self::Platform(Platform { os, arch }) => write!(f, "has an unsupported platform ({os}/{arch})"),
            Self::Constraint(constraint) => write!(f, "does not satisfy the constraint {constraint}"),
            Self::Port(port, protocol) => write!(f, "already has port {port}/{} in use", protocol.as_str()),
            Self::StandalonePort(port, protocol, container) => {
                write!(f, "already has port {port}/{} in use by the standalone container {container}", protocol.as_str())
            }
            Self::Address(reason) => write!(f, "cannot get an address: {reason}"),
            Self::HostPath { path, place } => write!(f, "does not have the data in {path}, which is on {place}"),
            Self::Volume { volume, place } => write!(f, "does not have volume {volume}, which is on {place}"),
            Self::MaxReplicas(most) => write!(f, "has reached the max replicas per node ({most})"),
        }
    }
}

fn write_shortage<A: fmt::Display>(
    f: &mut fmt::Formatter<'_>,
    resource: &str,
    amount: fn(u64) -> A,
    [needs, free, standalone]: [u64; 3],
) -> fmt::Result {
    write!(f, "has insufficient {resource} ({} requested, {} free", amount(needs), amount(free))?;
    if standalone > 0 {
        write!(f, ", {} set aside for standalone containers", amount(standalone))?;
    }
    f.write_str(")")
}

/// Displays billionths of a CPU as CPUs, without trailing zeros.
pub(super) struct Cpus(pub(super) u64);

impl fmt::Display for Cpus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let digits = format!("{}.{:03}", self.0 / 1_000_000_000, self.0 % 1_000_000_000 / 1_000_000);
        f.write_str(digits.trim_end_matches('0').trim_end_matches('.'))
    }
}

/// Displays bytes in the largest binary unit that fits, with at most one decimal.
pub(super) struct Bytes(pub(super) u64);

impl fmt::Display for Bytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (mut unit, mut names) = (1_u64, ["B", "KiB", "MiB", "GiB", "TiB"].into_iter());
        let mut name = names.next().unwrap_or_default();
        while let Some(larger) = names.next().filter(|_| self.0 / unit >= 1024) {
            (unit, name) = (unit * 1024, larger);
        }
        match self.0 % unit * 10 / unit {
            0 => write!(f, "{} {name}", self.0 / unit),
            tenths => write!(f, "{}.{tenths} {name}", self.0 / unit),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpu_and_byte_amounts_are_human_readable() {
        assert_eq!([Cpus(2_000_000_000), Cpus(500_000_000), Cpus(0)].map(|cpus| cpus.to_string()), ["2", "0.5", "0"]);
        assert_eq!([Bytes(512), Bytes(1 << 20), Bytes(3 << 29)].map(|bytes| bytes.to_string()), ["512 B", "1 MiB", "1.5 GiB"]);
    }
}
