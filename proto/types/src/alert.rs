//! Problems, the alerts that lasting problems open, and the channels and silences that determine who
//! is notified. `cluster-decide` has the rules.

mod channel;
mod policy;

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

pub use self::channel::{Channel, ChannelKind, DeliveryError, DeliveryFailure};
pub use self::policy::{AlertPolicy, Thresholds, UsageLimit};
use crate::route::words;
use crate::{NamedId, Timestamp};

/// How urgent a problem is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize)]
pub enum Severity {
    /// Something needs attention.
    #[default]
    Warning,
    /// Users are affected, or data is at risk.
    Critical,
}

words!(Severity, "severity": Warning = "warning", Critical = "critical");

macro_rules! rules {
    ($($variant:ident = $word:literal, $doc:literal;)+) => {
        /// A kind of problem. An earlier rule is more likely to be the cause of a later one.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        pub enum Rule {
            $(#[doc = $doc] $variant,)+
        }

        words!(Rule, "rule": $($variant = $word),+);
    };
}

rules! {
    NoLeader = "no-leader", "The cluster cannot make changes.";
    NodeDown = "node-down", "A node is down.";
    NodeNetwork = "node-network", "A node's container network or router is failing.";
    DiskFull = "disk-full", "A node is running out of disk space or inodes.";
    DiskFilling = "disk-filling", "A node's disk will be full within hours.";
    NodeMemory = "node-memory", "A node is running out of memory.";
    VolumeData = "volume-data", "A volume's data is missing from its node, or has suddenly shrunk.";
    Adoption = "adoption", "A step of `cluster adopt` keeps failing, or Docker has started an adopted stack again.";
    UpdateFailed = "update-failed", "An update was paused or rolled back because it failed.";
    JobFailed = "job-failed", "The last run of a job failed.";
    OutOfMemory = "out-of-memory", "The kernel killed a container.";
    CrashLoop = "crash-loop", "A service's containers keep exiting.";
    ServiceDown = "service-down", "A service has no serving replica.";
    ScalingStopped = "scaling-stopped", "More replicas do not help an autoscaled service, or find no room.";
    ServiceDegraded = "service-degraded", "A service has fewer serving replicas than desired.";
    RouteBlocked = "route-blocked", "A route is not served.";
    RouteErrors = "route-errors", "A route responds with server errors.";
    Latency = "latency", "A route is slower than its service's threshold.";
    Cpu = "cpu", "A replica exceeds its service's CPU threshold.";
    Memory = "memory", "A replica exceeds its service's memory threshold.";
    LogPattern = "log-pattern", "A service has logged a line that matches one of its patterns.";
    Standby = "standby", "A volume's standby is missing or too far behind to take over.";
    NodeClock = "node-clock", "A node's clock differs from the cluster's time.";
    BackupFailed = "backup-failed", "A backup, a restore or a restore test failed.";
    BackupOverdue = "backup-overdue", "Two scheduled backups were missed.";
    Certificate = "certificate", "A certificate is missing or about to expire.";
    ChannelFailing = "channel-failing", "Notifications cannot be delivered.";
    HistoryStopped = "history-stopped", "The history cannot be written.";
}

/// Something that is wrong. Its texts may contain untrusted characters.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Problem {
    /// Identifies the problem over time. At most one alert is open for each key.
    pub key: String,
    /// The rule that found the problem.
    pub rule: Rule,
    /// How urgent it is.
    pub severity: Severity,
    /// The type of the affected object, such as `service`.
    pub kind: String,
    /// The name of that object.
    pub name: String,
    /// One line that says what is wrong.
    pub summary: String,
    /// The cause and the consequences, one per line.
    pub details: Vec<String>,
    /// Output of a container, which may contain secrets.
    pub output: String,
    /// The command to run next.
    pub next: String,
    /// For a service, the last revision that a user deployed.
    pub revision: u64,
}

/// A problem that has lasted long enough to notify users.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Alert {
    /// The problem, as of the last announcement.
    pub problem: Problem,
    /// The time at which the alert opened.
    pub opened: Timestamp,
    /// The time at which it was resolved.
    pub resolved: Option<Timestamp>,
    /// The number of announcements: the opening, escalations, reminders and the resolution.
    pub announcements: u32,
    /// The time of the last announcement.
    pub announced: Timestamp,
    /// The channels that have yet to receive the last announcement.
    pub pending: BTreeSet<NamedId>,
    /// The channels that have received any announcement.
    pub notified: BTreeSet<NamedId>,
}

impl Alert {
    /// Returns an alert that has just opened.
    #[must_use]
    pub fn new(problem: Problem, now: Timestamp) -> Self {
        Self { problem, opened: now, resolved: None, announcements: 1, announced: now, pending: BTreeSet::new(), notified: BTreeSet::new() }
    }
}

/// Suppresses notifications for some time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Silence {
    /// The name of the affected object or of its stack, or `None` for all objects.
    pub target: Option<String>,
    /// The only rule that is silenced, or `None` for all rules.
    pub rule: Option<Rule>,
    /// The time at which the silence expires.
    pub until: Timestamp,
}

/// The content of one message to a channel.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Notification {
    /// An ID that stays the same if the delivery is repeated.
    pub id: String,
    /// The cluster's name.
    pub cluster: String,
    /// The address of the published dashboard, without a path.
    pub dashboard: Option<String>,
    /// The alerts with their IDs. A test message has none.
    pub alerts: Vec<(NamedId, Alert)>,
    /// The release whose result the message reports instead.
    pub release: Option<std::sync::Arc<crate::Named>>,
}
