//! `cluster node ls`: lists nodes.

use clap::Args;
use cluster_client::{Client, Failure, NodeView};
use cluster_types::Role;

use crate::print;
use crate::render::output::ListFlags;
use crate::render::quorum;
use crate::render::row::{node_availability, node_state};

/// Arguments of `cluster node ls`.
#[derive(Debug, Args)]
pub(crate) struct Ls {
    #[command(flatten)]
    list: ListFlags,
}

/// The supported `--filter` keys.
const FILTERS: &[&str] = &["id", "name", "label", "node.label", "role", "availability", "status"];

impl Ls {
    /// Prints the nodes, sorted by hostname.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let client = &client.allow_stale();
        let filters = self.list.filters(FILTERS)?;
        let (nodes, own) = futures::join!(client.all::<NodeView>(), client.local_node_id());
        let mut nodes = nodes?;
        let managers = || nodes.iter().filter(|view| view.node.manager.is_some());
        let warning = quorum::warning(managers().count(), managers().filter(|view| view.reachable).count());
        nodes.retain(|view| filters.iter().all(|(key, values)| values.iter().any(|value| matches(view, key, value))));
        nodes.sort_by(|a, b| (&a.node.description.hostname, a.node.id).cmp(&(&b.node.description.hostname, b.node.id)));
        for view in &mut nodes {
            view.is_self = view.node.id.to_string() == own;
        }
        self.list.show(&nodes)?;
        // Print warnings after the table, where they are most likely to be seen.
        for warning in warning.into_iter().chain(fault_warnings(&nodes)) {
            print::status(&format!("warning: {warning}"));
        }
        Ok(())
    }
}

/// Returns a warning for each node with a network failure. Nodes beyond the first ten are only
/// counted.
pub(crate) fn fault_warnings(nodes: &[NodeView]) -> Vec<String> {
    const MAX_LISTED_NODES: usize = 10;
    let line = |view: &NodeView| Some(format!("{0}: {1}. For the fix, run: cluster doctor {0}", view.name(), view.node.network_fault()?));
    let mut lines: Vec<String> = nodes.iter().filter_map(line).collect();
    if lines.len() > MAX_LISTED_NODES {
        let rest = lines.split_off(MAX_LISTED_NODES).len();
        lines.push(format!("additional nodes with network failures: {rest}"));
    }
    lines
}

fn matches(view: &NodeView, key: &str, value: &str) -> bool {
    let node = &view.node;
    match key {
        "id" => node.id.to_string().starts_with(value),
        "name" => node.description.hostname.starts_with(value),
        "label" | "node.label" => super::super::service::ls::has_label(&node.spec.labels, value),
        "role" => value == if node.spec.role == Role::Manager { "manager" } else { "worker" },
        "availability" => value == node_availability(node.spec.availability),
        "status" => value == node_state(node.status.state),
        _ => false,
    }
}
