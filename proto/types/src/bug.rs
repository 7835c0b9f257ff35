//! Planted bugs, which test that the simulators detect real failures.
//!
//! This module requires the `bugs` feature, which release binaries never enable. Without the
//! feature, the [`bug!`](crate::bug!) macro expands to `false`.

use std::cell::Cell;

/// Declares the bugs: those for the cluster simulator, for its outage and data scenarios, for the Raft
/// simulator, for the standby simulator, and for the release simulator.
macro_rules! bugs {
    (
        $($(#[doc = $text:literal])+ $name:ident,)*;
        $($(#[doc = $outage_text:literal])+ $outage_name:ident,)*;
        $($(#[doc = $data_text:literal])+ $data_name:ident,)*;
        $($(#[doc = $log_text:literal])+ $log_name:ident,)*;
        $($(#[doc = $standby_text:literal])+ $standby_name:ident,)*;
        $($(#[doc = $release_text:literal])+ $release_name:ident,)*
    ) => {
        /// A planted bug.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Bug {
            $($(#[doc = $text])+ $name,)*
            $($(#[doc = $outage_text])+ $outage_name,)*
            $($(#[doc = $data_text])+ $data_name,)*
            $($(#[doc = $log_text])+ $log_name,)*
            $($(#[doc = $standby_text])+ $standby_name,)*
            $($(#[doc = $release_text])+ $release_name,)*
        }

        impl Bug {
            /// The bugs that the cluster simulator, which runs on a model of Raft, can detect.
            pub const ALL: &[Self] = &[$(Self::$name,)* $(Self::$outage_name,)* $(Self::$data_name,)*];
            /// Those among them that need the clients of the outage simulator.
            pub const OUTAGE: &[Self] = &[$(Self::$outage_name,)*];
            /// Those among them that need the commands and faults of the data simulator.
            pub const DATA: &[Self] = &[$(Self::$data_name,)*];
            /// The bugs that the Raft simulator can detect.
            pub const LOG: &[Self] = &[$(Self::$log_name,)*];
            /// The bugs that the standby simulator can detect.
            pub const STANDBY: &[Self] = &[$(Self::$standby_name,)*];
            /// The bugs that the release simulator can detect.
            pub const RELEASE: &[Self] = &[$(Self::$release_name,)*];
        }
    };
}

bugs! {
    /// A manager counts half of the managers as a majority.
    FalseQuorum,
    /// A follower acknowledges entries that are not on its disk yet.
    AckBeforeSync,
    /// A new leader uses its own clock, even if it is behind the previous leader's timestamps.
    TimeGoesBack,
    /// The leader loop computes a new plan while the outcome of its previous plan is still unknown.
    DecidesAgain,
    /// The leader loop drops events when many arrive at once.
    ForgetsEvents,
    /// The leader loop loses its pending timers after a plan is applied.
    CarryForgotten,
    /// An event is occasionally not emitted.
    EventMissing,
    /// A status report can move a task to an earlier state.
    TaskGoesBack,
    /// Released addresses stay allocated.
    AddressLeak,
    /// An address that is in use is allocated again.
    AddressTwice,
    /// A port that is in use is allocated again.
    PortTwice,
    /// A node's overlay number is also allocated to another node.
    NumberTwice,
    /// A task's record is removed while it runs.
    ReaperRunning,
    /// Finished tasks are kept forever.
    HistoryUnbounded,
    /// A slot that lost its task gets two replacements.
    DoubleSlot,
    /// Existing reservations on a node are ignored.
    OverCommit,
    /// A node is assigned another node's tasks.
    WrongNode,
    /// A task is stopped before other nodes have removed its endpoint.
    DrainSkipped,
    /// A restart does not wait for its delay.
    RestartDelayLost,
    /// A planning pass skips services whose tasks have exited.
    ForgetsService,
    /// An update replaces all slots at once.
    ParallelismIgnored,
    /// A task that exits during the monitor period does not count as an update failure.
    MonitorNotCounted,
    /// A session does not recompute the network view when a task starts or stops serving traffic.
    ViewForgotten,
    /// A task that is being stopped stays in the network views.
    EndpointStays,
    /// A container that was lost, or stopped by a host reboot, is recreated and started again.
    StartsAgain,
    /// An agent acts on assignments before it has saved them.
    ActsBeforeSaved,
    /// An agent keeps tasks that are missing from a new full set of assignments.
    SupersededKept,
    /// The last change of a stack deployment is lost.
    DeployCutShort,
    /// The undoing of a release returns only the service that has failed.
    UndoneInPart,
    /// Secrets are sent to every node.
    SecretEverywhere,
    /// A node keeps a secret after the container that needed it has started.
    SecretStays,
    /// Nodes continue to prefetch images after an update has finished.
    AheadStays,
    /// A node can change the content of an image that a user pushed.
    NodeBelieved,
    /// A volume is reassigned to another node that has free capacity, but its data is left behind.
    VolumeMoves,
    /// Removing a container also removes its volumes.
    VolumeGoesWithTask,
    /// A volume's data is moved while a task still writes to it.
    MoveWaitsForNobody,
    /// An abandoned volume move is never rolled back.
    MoveNeverTakenBack,
    /// The stale copy that a volume move leaves behind is not recorded.
    OldCopyStays,
    /// A restore replaces a volume's data while a task still writes to it.
    RestoreWaitsForNobody,
    /// The data that a restore replaces is not recorded as a volume.
    ReplacedDataForgotten,
    /// Retention removes the last backup that passed a restore test.
    VerifiedBackupExpires,
    /// Tasks do not wait for their service's dependencies.
    DependencyIgnored,
    /// A sidecar keeps running after the task whose network namespace it shares has exited.
    SidecarStays,
    ;
    /// The diagnosis trusts the last report of a task on a node that is down.
    LostNodeIgnored,
    /// A task can wait for any time without becoming a problem.
    WaitUnlimited,
    /// The requests that once failed are never forgotten.
    ErrorsKept,
    /// The list of problems names a service's least important finding.
    CausesDiffer,
    /// An update that has replaced all tasks never completes.
    CompletionForgotten,
    ;
    /// A directory that the state does not expect is neither listed nor set aside.
    FoundDataIgnored,
    /// A node starts a container on a directory with another generation, or creates a missing one.
    GenerationUnchecked,
    /// The data that a restore has replaced is not reported.
    ReplacedDataUnreported,
    /// A volume that has one backup gets no further ones, and they are not marked as overdue.
    ScheduleForgotten,
    /// The advice for a volume whose data is out of reach names no command that helps.
    AdviceUseless,
    /// A task starts on a new volume before its generation is recorded.
    NewVolumeUnrecorded,
    /// A stale copy is deleted by its name, whatever its generation is.
    CopyDeletedByName,
    /// A move copies the directory with the volume's name, whatever its generation is.
    MoveSourceUnchecked,
    /// A backup reads the directory with the volume's name, whatever its generation is.
    BackupSourceUnchecked,
    /// A node that reconnects without a change of its status is not asked for its directories.
    ReconnectUnnoticed,
    ;
    /// The log reports entries as durable before it has written them.
    LogAckBeforeSync,
    /// The log is written but not synced.
    LogSyncSkipped,
    /// A vote is not written.
    VoteNotWritten,
    /// Votes are not read back after a restart.
    VoteForgotten,
    /// A snapshot file is renamed into place before it is synced.
    SnapshotNotSynced,
    /// A new segment does not repeat the vote from the previous segment.
    MarksNotRepeated,
    /// Unsynced writes of a killed process are treated as durable after the restart.
    ReadNotSynced,
    /// A torn write at the end of the log is not erased.
    TornEndStays,
    /// Uncommitted entries are recorded as committed.
    CommittedTooFar,
    /// A received snapshot is saved but not applied to the state.
    SnapshotNotTaken,
    ;
    /// A leader grants leases without confirming that it is still the leader.
    LeadershipUnconfirmed,
    /// A new leader does not wait for the leases of its predecessor.
    NewLeaderForgetsGrants,
    /// The leader does not wait for its own leases.
    LeaderGrantUncounted,
    /// The leader grants leases after a revocation.
    LeaderGrantsWhenRevoked,
    /// The leader grants leases to a former owner.
    FormerOwnerLeased,
    /// A standby that has restarted does not wait for its earlier leases.
    StandbyForgetsGrants,
    /// The standby does not wait for its own leases.
    StandbyGrantUncounted,
    /// The standby grants leases after a revocation.
    StandbyGrantsWhenRevoked,
    /// A new standby does not wait for the lease that the owner had before.
    FirstSnapshotUncounted,
    /// The leader acts on a report that the standby made before it knew the current record.
    OutdatedReportTrusted,
    /// A lease starts when its grant arrives.
    LeaseStartsOnArrival,
    /// Clock readings from before a reboot are compared with later ones.
    LeaseSurvivesReboot,
    /// A takeover does not allow for clocks that drift.
    DriftIgnored,
    /// A step is applied although the record has changed since it was decided.
    StepUnconditional,
    /// A standby offers a copy from an earlier pairing.
    FormerCopyCounts,
    /// The final snapshot of a handover is taken while a container runs.
    FinalSnapshotTooEarly,
    /// The final snapshot of a canceled handover completes a later one.
    FormerFinalSnapshot,
    /// The owner keeps writing when a standby that counts as current falls behind.
    LagUnlimited,
    /// A standby counts as current before the owner knows that it must limit the lag.
    CatchUpUnconfirmed,
    /// The leader never records that a standby is behind.
    LagNeverMarked,
    /// A standby takes over from an owner that needs no lease.
    SuspendedOwnerReplaced,
    ;
    /// A new container takes over although it answers worse than the one that it replaces.
    AnswerIgnored,
    /// A release counts as proven as soon as it serves.
    ProbationSkipped,
    /// The routers' reports of failing requests are ignored.
    FailingPathIgnored,
    /// A container that its host has ended counts against its release.
    HostFaultBlamed,
    /// A failure during the outage of a dependency counts against the release.
    OutageBlamed,
    /// Requests that fail in both versions count against the new one.
    EarlierFailuresIgnored,
    /// A return starts an older image on data that a newer one has written.
    WrittenDataIgnored,
    /// A failed start counts although no container of the earlier version has been started.
    WitnessSkipped,
}

thread_local! {
    static PLANTED: Cell<Option<Bug>> = const { Cell::new(None) };
}

/// Plants `bug` in this thread, or clears the planted bug if it is `None`.
pub fn plant(bug: Option<Bug>) {
    PLANTED.set(bug);
}

/// Returns whether `bug` is planted in this thread.
#[must_use]
pub fn is_planted(bug: Bug) -> bool {
    PLANTED.get() == Some(bug)
}
