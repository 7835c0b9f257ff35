//! `cluster node inspect`: prints the details of nodes.

use clap::Args;
use cluster_client::{Client, Failure, NodeView, overlay};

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
        let tunneled = nodes.iter().filter(|view| view.node.network.tunnel.is_some()).map(|view| view.node.id.to_string());
        // The stored details remain useful when there is no leader to ask the nodes for their paths.
        let paths = overlay::paths(client, tunneled.collect()).await.unwrap_or_default();
        let paths_of = |view: &NodeView| paths.get(&view.node.id.to_string()).filter(|paths| !paths.is_empty());
        if self.pretty {
            let text = |view| pretty::node(view, age::now()) + &paths_of(view).map(|paths| paths_text(paths)).unwrap_or_default();
            return print::data(&nodes.iter().map(text).collect::<Vec<_>>().join("\n"));
        }
        let object = |view: &NodeView| {
            let mut object = view.inspect();
            if let Some(paths) = paths_of(view) {
                object["Overlay"]["Paths"] = paths.iter().map(overlay::path_json).collect();
            }
            object
        };
        print::data(&self.format.print(&nodes.iter().map(object).collect::<Vec<_>>()))
    }
}

fn paths_text(paths: &[cluster_api::pb::PeerPath]) -> String {
    paths.iter().fold("Paths:\n".to_owned(), |text, path| format!("{text} {}\n", crate::render::sanitize::sanitize(&path.to_string())))
}
