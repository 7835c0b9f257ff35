//! `cluster node ps`: lists the tasks on nodes.

use clap::Args;
use cluster_api::pb;
use cluster_client::{Client, Failure, ServiceView, TaskView};

use crate::commands::service::ps::print_tasks;
use crate::render::output::ListFlags;

/// Arguments of `cluster node ps`.
#[derive(Debug, Args)]
pub(crate) struct Ps {
    /// Node hostnames or IDs [default: this node]
    #[arg(value_name = "NODE")]
    nodes: Vec<String>,
    #[command(flatten)]
    list: ListFlags,
}

impl Ps {
    /// Prints the tasks of the given nodes.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let client = &client.allow_stale();
        let own = ["self".to_owned()];
        let references = if self.nodes.is_empty() { &own } else { self.nodes.as_slice() };
        let mut tasks = Vec::new();
        for reference in references {
            let node = super::resolve(client, reference).await?.node.id.to_string();
            tasks.extend(client.tasks(pb::ListTasksRequest { node, ..Default::default() }).await?);
        }
        let services = client.all::<ServiceView>().await?;
        TaskView::mark_unreachable(&mut tasks, &services);
        let internal = Vec::from_iter(services.iter().filter(|view| view.spec().is_internal()).map(|view| view.service.id));
        tasks.retain(|view| !internal.contains(&view.task.service));
        print_tasks(tasks, &self.list)
    }
}
