//! `cluster system df`: shows the disk usage of one or more nodes in Docker's format.

use clap::Args;
use cluster_api::pb;
use cluster_api::pb::answer::What as Answer;
use cluster_api::pb::relay_request::What;
use cluster_client::{Client, Failure, NodeView, RelayStream, call_with_timeout};
use futures::future::join_all;

use crate::commands::batch::BatchResults;
use crate::render::output::ListFlags;
use crate::render::row::{DiskItemRow, DiskSummaryRow};
use crate::render::template::{OutputFormat, parse_format};

/// Arguments of `cluster system df`.
#[derive(Debug, Args)]
pub(crate) struct Df {
    /// Node hostnames or IDs [default: this node]
    #[arg(value_name = "NODE")]
    nodes: Vec<String>,
    /// Show all nodes
    #[arg(short, long, conflicts_with = "nodes")]
    all: bool,
    /// List each image, container, volume, build cache layer and registry blob
    #[arg(short, long)]
    verbose: bool,
    /// Output format: table, json, or a template such as '{{.Size}}'
    #[arg(long, value_parser = parse_format, default_value = "table", hide_default_value = true, env = "CLUSTER_FORMAT")]
    format: OutputFormat,
}

/// A node's hostname and disk usage. The hostname is empty if only the local host is shown.
type NodeDiskUsage = (String, pb::DiskUsage);

impl Df {
    /// Prints the disk usage. An unreachable node does not prevent the others from being shown.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let mut each = BatchResults::default();
        let hosts = match client.local() {
            Ok(mut local) if self.nodes.is_empty() && !self.all => {
                let usage = call_with_timeout(local.get_disk_usage(pb::GetDiskUsageRequest {})).await?.usage;
                vec![(String::new(), usage.unwrap_or_default())]
            }
            _ => {
                let nodes = self.nodes(client).await?;
                let answers = join_all(nodes.iter().map(|node| fetch_usage(client, node))).await;
                answers.into_iter().filter_map(|answer| each.record(answer)).collect()
            }
        };
        let list = ListFlags { format: self.format, ..ListFlags::default() };
        if self.verbose {
            list.show(&rows(&hosts, |host, part| part.things.iter().map(|thing| DiskItemRow::new(host, part, thing)).collect()))?;
        } else {
            list.show(&rows(&hosts, |host, part| vec![DiskSummaryRow::new(host, part)]))?;
        }
        each.finish()
    }

    async fn nodes(&self, client: &Client) -> Result<Vec<String>, Failure> {
        if !self.nodes.is_empty() {
            return Ok(self.nodes.clone());
        }
        let mut nodes = client.all::<NodeView>().await?;
        nodes.sort_by(|one, other| one.node.description.hostname.cmp(&other.node.description.hostname));
        Ok(nodes.iter().map(|view| view.node.id.to_string()).collect())
    }
}

async fn fetch_usage(client: &Client, node: &str) -> Result<NodeDiskUsage, Failure> {
    match RelayStream::query(client, node, What::ShowDisk(pb::ShowDisk {})).await? {
        (reached, Answer::Disk(usage)) => Ok((reached.node_hostname, usage)),
        _ => Err(Failure::new("E0901", format!("unexpected response from {node}"))),
    }
}

fn rows<R>(hosts: &[NodeDiskUsage], of: impl Fn(&str, &pb::DiskPart) -> Vec<R>) -> Vec<R> {
    hosts.iter().flat_map(|(host, usage)| usage.parts.iter().flat_map(|part| of(host, part)).collect::<Vec<_>>()).collect()
}
