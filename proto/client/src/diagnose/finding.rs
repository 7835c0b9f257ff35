//! The result of a diagnosis, and its JSON form.

use cluster_types::TaskId;
use serde_json::{Value, json};

/// How much a finding matters.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// Something is broken.
    Failing,
    /// Something is in progress, or is waiting for a user's decision.
    Waiting,
    /// Nothing is wrong.
    Ok,
}

impl Severity {
    /// Returns the name used in JSON.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Failing => "failing",
            Self::Waiting => "waiting",
            Self::Ok => "ok",
        }
    }
}

macro_rules! kinds {
    ($($variant:ident = $name:literal, $predicate:literal;)+) => {
        /// The kind of a finding. Among findings of the same severity, an earlier kind is reported
        /// first, because it is more likely to be the cause of a later one.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum FindingKind {
            $(#[doc = concat!("The service ", $predicate, ".")] $variant,)+
        }

        impl FindingKind {
            /// Returns the name used in JSON, which never changes.
            #[must_use]
            pub fn as_str(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)+
                }
            }

            /// Returns the words that describe the finding after a service's name.
            pub(super) fn predicate(self) -> &'static str {
                match self {
                    $(Self::$variant => $predicate,)+
                }
            }
        }
    };
}

kinds! {
    Missing = "missing", "does not exist";
    VolumeUnavailable = "volume-unavailable", "has a volume on a node that is unavailable";
    NodeUnavailable = "node-unavailable", "is on a node that is unavailable";
    VolumeMoving = "volume-moving", "has a volume that is being moved";
    Dependency = "dependency", "is waiting for a dependency";
    UpdatePaused = "update-paused", "has a paused update";
    JobFailed = "job-failed", "has failed";
    OutOfMemory = "out-of-memory", "runs out of memory";
    Rejected = "rejected", "cannot start";
    Crashing = "crashing", "keeps exiting";
    Exited = "exited", "has exited";
    Unhealthy = "unhealthy", "fails its health check";
    NotReady = "not-ready", "has not passed its readiness check";
    Unschedulable = "unschedulable", "cannot be scheduled on any node";
    NetworkFailure = "network-failure", "is on a node with a network failure";
    PortClosed = "port-closed", "does not listen on its target port";
    PortConflict = "port-conflict", "has a port that cannot be opened";
    Certificate = "certificate", "has a route without a valid certificate";
    RouteBlocked = "route-blocked", "has a route that is not served";
    Canary = "canary", "has canaries that are waiting for promotion";
    Starting = "starting", "is still starting";
    Updating = "updating", "is being updated";
    JobRunning = "job-running", "is still running";
    ScaledToZero = "scaled-to-zero", "is scaled to zero";
    JobScheduled = "job-scheduled", "is waiting for its next scheduled run";
    Stopped = "stopped", "was stopped";
    RolledBack = "rolled-back", "was rolled back";
    Completed = "completed", "has completed";
    Healthy = "healthy", "is running";
}

/// A command that helps to investigate or fix a finding.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NextStep {
    /// What the command is for, in lower case.
    pub description: String,
    /// The command.
    pub command: String,
}

/// One thing that holds for a service now. Its texts may contain untrusted control characters.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    /// The kind.
    pub kind: FindingKind,
    /// How much it matters.
    pub severity: Severity,
    /// The name of the service.
    pub service: String,
    /// A statement of the cause.
    pub summary: String,
    /// Sentences that support the summary.
    pub evidence: Vec<String>,
    /// The output of the health or readiness check, or empty.
    pub check_output: String,
    /// The container's last lines, or empty.
    pub output: String,
    /// The task whose log provides `output` if its status has none.
    pub log_task: Option<TaskId>,
    /// The commands to run next, the most useful first.
    pub next: Vec<NextStep>,
    /// For a service that waits for another, the finding at the end of the dependency chain.
    pub root_cause: Option<Box<Finding>>,
}

impl Finding {
    pub(super) fn new(kind: FindingKind, severity: Severity, service: &str, summary: impl Into<String>) -> Self {
        Self {
            kind,
            severity,
            service: service.to_owned(),
            summary: summary.into(),
            evidence: Vec::new(),
            check_output: String::new(),
            output: String::new(),
            log_task: None,
            next: Vec::new(),
            root_cause: None,
        }
    }

    pub(super) fn with_evidence(mut self, sentences: impl IntoIterator<Item = String>) -> Self {
        self.evidence.extend(sentences);
        self
    }

    pub(super) fn with_step(mut self, description: impl Into<String>, command: impl Into<String>) -> Self {
        self.next.push(NextStep { description: description.into(), command: command.into() });
        self
    }

    pub(super) fn with_logs_step(self) -> Self {
        let command = format!("cluster service logs --tail 50 {}", self.service);
        self.with_step("read the logs", command)
    }

    pub(super) fn with_tasks_step(self) -> Self {
        let command = format!("cluster service ps --no-trunc {}", self.service);
        self.with_step("list the tasks", command)
    }

    /// Returns the key that sorts the most important finding first.
    pub(super) fn rank(&self) -> (Severity, FindingKind) {
        (self.severity, self.kind)
    }

    /// Renders the finding as JSON.
    #[must_use]
    pub fn to_json(&self) -> Value {
        let step = |step: &NextStep| json!({ "Description": step.description, "Command": step.command });
        json!({
            "Cause": self.kind.as_str(),
            "Status": self.severity.as_str(),
            "Service": self.service,
            "Summary": self.summary,
            "Evidence": self.evidence,
            "CheckOutput": self.check_output,
            "Output": self.output,
            "Next": self.next.iter().map(step).collect::<Vec<_>>(),
            "RootCause": self.root_cause.as_deref().map(Self::to_json),
        })
    }
}
