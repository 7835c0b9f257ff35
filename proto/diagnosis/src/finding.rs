//! The result of a diagnosis.

use cluster_types::TaskId;
use cluster_types::alert::Rule;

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

/// Whether a finding is a problem.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Attention {
    /// It is not.
    None,
    /// It is listed as a problem, but nobody is notified.
    Problem,
    /// It also opens an alert if it lasts.
    Alert,
}

/// The problem of another object, of which a finding is a consequence.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Origin {
    /// The node with this host name is down.
    NodeDown(String),
    /// The network or the router of the node with this host name is failing.
    NodeNetwork(String),
    /// The data of the volume with this key is missing.
    VolumeData(String),
    /// This host name has no valid certificate.
    Certificate(String),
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
            /// Returns the kind with a name, or [`Self::Other`] for a name from a later version.
            #[must_use]
            pub fn named(name: &str) -> Self {
                match name {
                    $($name => Self::$variant,)+
                    _ => Self::Other,
                }
            }

            /// Returns the name used in JSON, which never changes.
            #[must_use]
            pub fn as_str(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)+
                }
            }

            /// Returns the words that describe the finding after a service's name.
            #[must_use]
            pub fn predicate(self) -> &'static str {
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
    JobStuck = "job-stuck", "has a run that does not end";
    ScalingStopped = "scaling-stopped", "cannot be scaled up";
    RequestsFailing = "requests-failing", "fails requests";
    Slow = "slow", "is slow";
    Overloaded = "overloaded", "exceeds its CPU or memory threshold";
    LogPattern = "log-pattern", "has logged a line that matches one of its patterns";
    Other = "other", "has a problem";
    Maintenance = "maintenance", "has a route that shows its maintenance page";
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
    /// Whether the command helps by itself, so that it can be shown without its description.
    pub stands_alone: bool,
}

/// One thing that holds for a service now. Its texts may contain untrusted control characters. Only
/// `summary`, `details` and `reported_as` may reach a notification, because the others can contain secrets.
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
    /// If another service is the cause, the finding at the end of the chain of dependencies.
    pub root_cause: Option<Box<Finding>>,
    /// Whether it is a problem.
    pub attention: Attention,
    /// The rule and the headline of that problem. By default, they state how many replicas serve.
    pub reported_as: Option<(Rule, String)>,
    /// The part of the evidence that the problem repeats.
    pub details: Vec<String>,
    /// The cause, if it is outside the services.
    pub origin: Option<Origin>,
    /// The name of the only route that is affected.
    pub route: Option<String>,
    /// Whether a command that waits for the service must not succeed, although all replicas are running.
    pub blocks_success: bool,
}

impl Finding {
    /// Creates a finding. A failing one opens an alert if it lasts.
    pub fn new(kind: FindingKind, severity: Severity, service: &str, summary: impl Into<String>) -> Self {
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
            attention: if severity == Severity::Failing { Attention::Alert } else { Attention::None },
            reported_as: None,
            details: Vec::new(),
            origin: None,
            route: None,
            blocks_success: false,
        }
    }

    /// Sets whether the finding is a problem.
    #[must_use]
    pub fn with_attention(self, attention: Attention) -> Self {
        Self { attention, ..self }
    }

    /// Sets the rule and the headline of the problem.
    #[must_use]
    pub fn with_rule(self, rule: Rule, headline: String) -> Self {
        Self { reported_as: Some((rule, headline)), ..self }
    }

    /// Adds evidence that contains no secrets, and that the problem repeats.
    #[must_use]
    pub fn with_detail(mut self, sentence: String) -> Self {
        self.details.push(sentence.clone());
        self.with_evidence([sentence])
    }

    pub(crate) fn with_evidence(mut self, sentences: impl IntoIterator<Item = String>) -> Self {
        self.evidence.extend(sentences);
        self
    }

    /// Adds a command that helps by itself.
    #[must_use]
    pub fn with_step(mut self, description: impl Into<String>, command: impl Into<String>) -> Self {
        self.next.push(NextStep { description: description.into(), command: command.into(), stands_alone: true });
        self
    }

    /// Adds a command that is wrong or useless unless the user follows its description.
    pub(crate) fn with_guided_step(mut self, description: impl Into<String>, command: impl Into<String>) -> Self {
        self.next.push(NextStep { description: description.into(), command: command.into(), stands_alone: false });
        self
    }

    /// Returns the finding at the end of the chain of causes, which may be this one.
    #[must_use]
    pub fn root(&self) -> &Self {
        self.root_cause.as_deref().unwrap_or(self)
    }

    /// Returns the command to suggest where there is room for only one.
    #[must_use]
    pub fn command(&self) -> String {
        let step = self.root().next.iter().find(|step| step.stands_alone);
        step.map_or_else(|| format!("cluster why {}", self.service), |step| step.command.clone())
    }

    pub(crate) fn with_logs_step(self) -> Self {
        let command = format!("cluster service logs --tail 50 {}", self.service);
        self.with_step("read the logs", command)
    }

    pub(crate) fn with_tasks_step(self) -> Self {
        let command = format!("cluster service ps --no-trunc {}", self.service);
        self.with_step("list the tasks", command)
    }

    /// Returns the key that sorts the most important finding first.
    pub(crate) fn rank(&self) -> (bool, Severity, FindingKind) {
        (self.attention == Attention::None, self.severity, self.kind)
    }
}
