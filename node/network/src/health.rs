//! Checks the data path of a node with real packets.
//!
//! The packets come from two network namespaces without processes (`sandbox`). One is connected
//! like a container and the other like an external client, so they pass the same routes, address
//! translation and firewalls as real traffic. They are sent only to this host, its default gateway
//! and the other nodes. `probes` sends them, `verdict` evaluates the results, and
//! `host_network::health` runs the checks periodically.

pub(crate) mod probes;
pub(crate) mod sandbox;
pub(crate) mod verdict;

/// The outcome of a check.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// The path works.
    Passed,
    /// The check does not apply to this host, or its result is inconclusive.
    Skipped,
    /// Something needs attention, but the node is not flagged for it.
    Warning,
    /// The path is broken on this node.
    Failed,
}

/// The result of one check.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Check {
    /// The name of the check, such as `overlay`.
    pub name: &'static str,
    /// The outcome of the check.
    pub outcome: Outcome,
    /// A description of the result. The text of a failure must be the same in each round, because
    /// each change is written to the cluster's log.
    pub detail: String,
    /// Commands or instructions for the operator.
    pub fixes: Vec<String>,
}

impl Check {
    /// Creates a result without fixes.
    #[must_use]
    pub fn new(name: &'static str, outcome: Outcome, detail: impl Into<String>) -> Self {
        Self { name, outcome, detail: detail.into(), fixes: Vec::new() }
    }

    /// Adds a command or an instruction.
    #[must_use]
    pub fn fix(mut self, fix: impl Into<String>) -> Self {
        self.fixes.push(fix.into());
        self
    }
}
