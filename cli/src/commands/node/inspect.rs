//! `cluster node inspect`: prints the details of nodes.

use clap::Args;
use cluster_client::{Client, Failure, NodeView};

use crate::print;
use crate::render::template::{OutputFormat, parse_format};
use crate::render::{age, pretty};

/// Arguments of `cluster node inspect`.
#[derive(Debug, Args)]
pub(crate) struct Inspect {
    /// Node hostnames or IDs, or `self` for this node
    #[arg(required = true, value_name = "NODE")]
    nodes: Vec<String>,
    /// Output format: json (one object per line) or a template such as '{{.Spec.Name}}' [default:
    /// indented JSON array]
    #[arg(short, long, value_parser = parse_format, default_value = "table", hide_default_value = true)]
    format: OutputFormat,
    /// Print a human-readable summary instead of JSON
    #[arg(long, conflicts_with = "format")]
    pretty: bool,
}

impl Inspect {
    /// Prints the details of all objects. Prints nothing if any lookup fails.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let client = &client.allow_stale();
        let mut nodes = Vec::with_capacity(self.nodes.len());
        for reference in &self.nodes {
            nodes.push(super::resolve(client, reference).await?);
        }
        if self.pretty {
            return print::data(&nodes.iter().map(|view| pretty::node(view, age::now())).collect::<Vec<_>>().join("\n"));
        }
        print::data(&self.format.print(&nodes.iter().map(NodeView::inspect).collect::<Vec<_>>()))
    }
}
