//! Rows of `top` and `stats`: resource usage, limits and reservations.

use cluster_api::pb;
use cluster_client::{Load, TaskLoad};
use cluster_types::bytes::format_bytes;
use serde_json::{Value, json};

use super::{Row, short_id};

/// A node, service or task in `top`.
#[derive(Debug, Clone, PartialEq, Default)]
pub(crate) struct UsageRow {
    pub(crate) id: String,
    pub(crate) name: String,
    /// The hostname of the node, if the row is a task.
    pub(crate) node: String,
    /// The number of tasks aggregated in this row, or `None` if the row is a task.
    pub(crate) tasks: Option<u64>,
    pub(crate) load: Load,
    /// The resource limits. Zero means unlimited.
    pub(crate) limits: pb::Limits,
    pub(crate) reserved: pb::Reservation,
    /// The used and total bytes of a node's disk.
    pub(crate) disk: Option<(u64, u64)>,
}

impl Row for UsageRow {
    const HEADINGS: &'static [&'static str] = &[
        "ID",
        "NAME",
        "NODE",
        "TASKS",
        "CPU",
        "CPU RESERVED",
        "MEMORY",
        "MEM RESERVED",
        "NET I/O PER S",
        "BLOCK I/O PER S",
        "DISK",
        "PIDS",
    ];
    const OPTIONAL: &'static [&'static str] = &["NODE", "TASKS", "CPU RESERVED", "MEM RESERVED", "DISK"];

    fn id(&self) -> String {
        self.id.clone()
    }

    fn cells(&self, no_trunc: bool) -> Vec<String> {
        let Self { load, limits, reserved, .. } = self;
        vec![
            short_id(&self.id, no_trunc),
            self.name.clone(),
            self.node.clone(),
            self.tasks.map(|tasks| tasks.to_string()).unwrap_or_default(),
            with_limit(load.cpus.map_or_else(unknown, |cpus| format!("{cpus:.2}")), cpus(limits.nano_cpus)),
            cpus(reserved.nano_cpus),
            with_limit(format_bytes(load.now.memory), bytes(limits.memory)),
            bytes(reserved.memory),
            format!("{} / {}", rate(load.received), rate(load.sent)),
            format!("{} / {}", rate(load.read), rate(load.written)),
            self.disk.map(|(used, size)| with_limit(format_bytes(used), bytes(size))).unwrap_or_default(),
            load.now.processes.to_string(),
        ]
    }

    /// Returns raw numbers: CPUs, bytes, and bytes per second.
    fn json(&self) -> Value {
        let Self { load, limits, reserved, .. } = self;
        json!({
            "ID": self.id,
            "Name": self.name,
            "Node": self.node,
            "Tasks": self.tasks,
            "CPUs": load.cpus,
            "CPULimit": limits.nano_cpus as f64 / 1e9,
            "CPUReserved": reserved.nano_cpus as f64 / 1e9,
            "Memory": load.now.memory,
            "MemoryLimit": limits.memory,
            "MemoryReserved": reserved.memory,
            "NetIn": load.received,
            "NetOut": load.sent,
            "BlockRead": load.read,
            "BlockWritten": load.written,
            "DiskUsed": self.disk.map(|(used, _)| used),
            "DiskSize": self.disk.map(|(_, size)| size),
            "PIDs": load.now.processes,
        })
    }
}

/// A container in `stats`, with Docker's columns.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct StatsRow(pub(crate) TaskLoad);

impl StatsRow {
    /// Formats the statistics as Docker does.
    fn formatted_stats(&self) -> [String; 6] {
        let TaskLoad { usage, node_memory, load, .. } = &self.0;
        let limit = usage.limits.map(|limits| limits.memory).filter(|limit| *limit > 0).unwrap_or(*node_memory);
        let percent = |share: f64| format!("{:.2}%", share * 100.0);
        [
            load.cpus.map_or_else(unknown, percent),
            format!("{} / {}", format_bytes(load.now.memory), format_bytes(limit)),
            percent(load.now.memory as f64 / limit.max(1) as f64),
            format!("{} / {}", format_bytes(load.now.received), format_bytes(load.now.sent)),
            format!("{} / {}", format_bytes(load.now.read), format_bytes(load.now.written)),
            load.now.processes.to_string(),
        ]
    }
}

impl Row for StatsRow {
    const HEADINGS: &'static [&'static str] =
        &["TASK ID", "NAME", "NODE", "CPU %", "MEM USAGE / LIMIT", "MEM %", "NET I/O", "BLOCK I/O", "PIDS"];

    fn id(&self) -> String {
        self.0.usage.task.clone()
    }

    fn cells(&self, no_trunc: bool) -> Vec<String> {
        let named = [short_id(&self.id(), no_trunc), self.0.usage.task_name.clone(), self.0.node_hostname.clone()];
        named.into_iter().chain(self.formatted_stats()).collect()
    }

    fn json(&self) -> Value {
        let [cpu, memory, share, network, disk, processes] = self.formatted_stats();
        json!({
            "ID": self.id(),
            "Container": self.id(),
            "Name": self.0.usage.task_name,
            "Node": self.0.node_hostname,
            "CPUPerc": cpu,
            "MemUsage": memory,
            "MemPerc": share,
            "NetIO": network,
            "BlockIO": disk,
            "PIDs": processes,
        })
    }
}

/// Formats usage and limit as `0.50 / 2`, or only the usage if there is no limit.
fn with_limit(used: String, limit: String) -> String {
    if limit.is_empty() { used } else { format!("{used} / {limit}") }
}

/// Formats a CPU count, or an empty string for zero.
fn cpus(nano_cpus: u64) -> String {
    if nano_cpus == 0 { String::new() } else { format!("{}", nano_cpus as f64 / 1e9) }
}

fn bytes(bytes: u64) -> String {
    if bytes == 0 { String::new() } else { format_bytes(bytes) }
}

fn rate(rate: Option<f64>) -> String {
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "a rate is never negative, and fractions of a byte are not displayed"
    )]
    rate.map_or_else(unknown, |rate| format_bytes(rate as u64))
}

/// Returns the placeholder for a rate that cannot be computed until there is a second sample.
fn unknown() -> String {
    "--".to_owned()
}
