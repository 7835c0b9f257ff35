//! Validates a node's task and network status reports, and queues them for the log.

use cluster_api::pb;
use cluster_decide::nodes::versioned_files::is_forgotten;
use cluster_types::limits::{MAX_ERROR_BYTES, MAX_PROBE_OUTPUT_BYTES, MAX_TASK_OUTPUT_BYTES};
use cluster_types::{Cause, Change, NodeNetwork, NodeStep, TaskId, TaskStatus};

use super::Session;
use crate::node_description::TEXT_BYTES;

/// The maximum number of ports in a node's list of port conflicts, or in a task's status.
const MAX_REPORTED_PORTS: usize = 1_024;

impl Session {
    /// Queues the statuses of the node's own tasks. Statuses of other tasks are dropped, because a
    /// node must not affect another node's tasks. Dropped statuses are still acknowledged, so that
    /// the node does not resend them.
    pub(super) fn report(&mut self, report: pb::Report) {
        self.received += report.tasks.len() as u64;
        let view = self.core.raft.view();
        let mut statuses = Vec::with_capacity(report.tasks.len());
        for report in report.tasks {
            match parse_report(report) {
                Ok((id, status)) if view.task(id).is_some_and(|task| task.node == Some(self.handle.node)) => {
                    statuses.push((id, TaskStatus { at: self.cluster_time(status.at), ..status }));
                }
                Ok((id, _)) => {
                    tracing::debug!(node = %self.handle.node, task = %id, "ignoring a report for a task that is not assigned to this node")
                }
                Err(error) => tracing::warn!(node = %self.handle.node, %error, "ignoring an invalid task report"),
            }
        }
        for (id, status) in &statuses {
            let is_starting_again = view.task(*id).is_some_and(|task| is_forgotten(task, status.state));
            let has_changed = if is_starting_again { self.forgotten.insert(*id) } else { self.forgotten.remove(id) };
            if has_changed {
                self.handle.mark_changed();
            }
        }
        self.core.reports.push_task_statuses(&self.handle, statuses, self.received);
    }

    /// Queues a node's network status if it has changed.
    pub(super) fn describe_network(&mut self, network: pb::NodeNetwork) {
        let node = self.handle.node;
        let mut network = match NodeNetwork::try_from(network) {
            Ok(network) => network,
            Err(error) => return tracing::warn!(%node, %error, "ignoring an invalid network status report"),
        };
        network.conflicts.truncate(MAX_REPORTED_PORTS);
        for text in network.last_error.iter_mut().chain(&mut network.repaired) {
            truncate_text(text, MAX_ERROR_BYTES);
        }
        // Compare with this session's previous report if there is one, because that report may not
        // have reached the state yet.
        let view = self.core.raft.view();
        let known = self.described.as_ref().or_else(|| view.node(node).map(|node| &node.network));
        // A daemon that is starting reports no tunnels yet, but its peers must keep its keys.
        let has_tunnels = view.cluster().is_some_and(|cluster| cluster.overlay.is_some());
        network.tunnel = network.tunnel.or_else(|| known?.tunnel.clone()).filter(|_| has_tunnels);
        if known != Some(&network) {
            self.core.reports.push_change(Change::Node(node, NodeStep::Network(network.clone())));
        }
        self.described = Some(network);
    }
}

/// Parses a task report, and truncates its text fields to the sizes that the state allows.
fn parse_report(report: pb::TaskReport) -> Result<(TaskId, TaskStatus), cluster_api::FieldError> {
    let missing = |field: &str| cluster_api::FieldError::new(field, "is missing");
    let task =
        report.task.parse().map_err(|error: cluster_types::id::InvalidId| cluster_api::FieldError::new("task", error.to_string()))?;
    let mut status = TaskStatus::try_from(report.status.ok_or_else(|| missing("status"))?)?;
    status.cause.take_if(|cause| !Cause::REPORTED.contains(cause));
    truncate_text(&mut status.message, MAX_ERROR_BYTES);
    let probe = status.health.as_mut().map(|health| (&mut health.output, MAX_PROBE_OUTPUT_BYTES));
    let error = status.error.as_mut().map(|text| (text, MAX_ERROR_BYTES));
    let output = status.output.as_mut().map(|text| (text, MAX_TASK_OUTPUT_BYTES));
    let container = status.container.as_mut();
    let address = container.and_then(|container| {
        container.ports.truncate(MAX_REPORTED_PORTS);
        container.address.as_mut()
    });
    for (text, most) in [probe, error, output, address.map(|text| (text, TEXT_BYTES))].into_iter().flatten() {
        truncate_text(text, most);
    }
    Ok((task, status))
}

fn truncate_text(text: &mut String, most: usize) {
    if text.len() > most {
        text.truncate(text.floor_char_boundary(most));
    }
}
