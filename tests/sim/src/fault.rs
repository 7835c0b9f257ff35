//! The fault classes, and the network faults that are currently active.

use std::collections::BTreeSet;

cluster_seeds::classes! {
    /// A message is lost. In a session, it is retransmitted after a delay.
    Loss => "message lost",
    Delay => "message late",
    /// A message between managers arrives twice.
    Duplicate => "message doubled",
    /// A message between managers is overtaken by later ones.
    Reorder => "message overtaken",
    /// Messages from one machine to another are dropped.
    OneWayCut => "one-way cut",
    /// Machines are cut off from all others.
    Partition => "partition",
    /// The leader is killed, and loses writes that were not synced.
    LeaderCrash => "leader killed",
    /// A follower is killed in the same way.
    ManagerCrash => "manager killed",
    /// A crash lost entries that were written but not synced.
    LostTail => "unsynced tail lost",
    /// A leader steps down between two steps.
    StepDown => "leader stepped down",
    /// A manager's disk syncs slowly.
    SlowDisk => "slow disk",
    /// All of an agent's operations are slow.
    SlowAgent => "slow agent",
    /// A task's status reaches the log after a later status of the same task.
    StaleReport => "status overtaken",
    AgentRestart => "agent restarted",
    /// A machine loses power briefly.
    Reboot => "machine rebooted",
    /// A machine loses power for longer than the node timeout.
    NodeLoss => "machine lost",
    /// A machine's clock jumps by up to an hour, forward or back.
    ClockJump => "clock jumped",
    /// A container exits unexpectedly.
    ContainerCrash => "container crashed",
    Unhealthy => "container unhealthy",
    /// A machine cannot reach any registry.
    ImageMissing => "image missing",
    /// The destination of a volume move runs out of disk space.
    DiskFull => "disk full",
    /// A removed machine rejoins as a new node.
    Rejoin => "node joined anew",
}

/// The action that ends a fault.
#[derive(Debug, Clone)]
pub(crate) enum Repair {
    /// Restores these network links.
    RestoreLinks(Vec<(usize, usize)>),
    /// Ends a network fault.
    Clear(NetworkFault),
    Disk(usize),
    Agent(usize),
    Registry(usize),
    /// Mounts the disk with the volumes of this host.
    Mount(usize),
    Bucket,
}

/// One kind of network fault, affecting some or all machines.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct NetworkFault {
    pub(crate) class: Class,
    /// The machine whose traffic is affected, or `None` for all machines.
    pub(crate) around: Option<usize>,
}

/// The active network faults.
#[derive(Debug, Clone, Default)]
pub(crate) struct NetworkConditions {
    pub(crate) storms: BTreeSet<NetworkFault>,
    /// Whether fault injection has ended.
    pub(crate) is_fair: bool,
}

impl NetworkConditions {
    pub(crate) fn affects(&self, class: Class, from: usize, to: usize) -> bool {
        from != to && self.storms.iter().any(|storm| storm.class == class && storm.around.is_none_or(|it| it == from || it == to))
    }
}
