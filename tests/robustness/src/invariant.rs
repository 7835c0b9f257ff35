//! The invariants of all scenarios. If a run violates several, the first in this order is reported as its cause.

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Invariant {
    NoRecordIsLost,
    NoStartOnOlderData,
    OneWriter,
    OneSideServes,
    RollbackIsReported,
    SecondWriterIsReported,
    BackupRestores,
    MissingBackupIsReported,
    AdviceBringsDatabaseBack,
    AdviceEndsProblems,
    OutageIsReported,
    NoFalseProblem,
    ViewsAgree,
    CommandsEnd,
    ServicesSettle,
    RepairEndsProblems,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Violation {
    pub(crate) invariant: Invariant,
    pub(crate) details: String,
}
