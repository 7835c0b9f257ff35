//! The fault classes of the Raft simulator.

cluster_seeds::classes! {
    Loss => "messages lost",
    /// Messages are delayed, and therefore reordered.
    Delay => "messages late",
    Duplicate => "messages doubled",
    /// Messages from one manager to another are dropped.
    OneWayCut => "one-way cuts",
    /// Some managers are isolated from the rest.
    Partition => "partitions",
    LeaderKill => "leaders killed",
    Kill => "managers killed",
    PowerCut => "power cuts",
    /// All machines lose power.
    Blackout => "blackouts",
    /// A process is killed during a disk operation.
    KillInWrite => "kills in a write",
    /// A machine loses power during a disk operation.
    PowerCutInWrite => "power cuts in a write",
    /// Syncs are slow.
    SlowDisk => "slow disks",
    Transfer => "leaders asked to go",
    /// A proposer's clock jumps.
    ClockJump => "clock jumps",
    Snapshot => "snapshots installed",
    /// A machine is added as a voter.
    Joined => "managers added",
    /// A manager is removed from the group, and its disk is erased.
    Removed => "managers removed",
}
