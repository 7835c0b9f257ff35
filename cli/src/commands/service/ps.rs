//! `cluster service ps`: lists the tasks of services. `node ps` prints the same table.

use clap::Args;
use cluster_client::wait::service_warning;
use cluster_client::{Client, Failure, ServiceView, TaskView};

use crate::commands::batch::BatchResults;
use crate::print;
use crate::render::age;
use crate::render::output::ListFlags;
use crate::render::row::TaskRow;

/// Arguments of `cluster service ps`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # List the tasks of a service, including exited ones
  cluster service ps web

  # List only the tasks that should be running
  cluster service ps --filter desired-state=running web")]
pub(crate) struct Ps {
    /// Service names or IDs
    #[arg(required = true, value_name = "SERVICE")]
    services: Vec<String>,
    #[command(flatten)]
    list: ListFlags,
}

/// The supported `--filter` keys for task lists.
const FILTERS: &[&str] = &["id", "name", "node", "desired-state", "current-state"];

impl Ps {
    /// Prints the tasks of the given services.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let client = &client.allow_stale();
        let (mut each, mut tasks, mut services) = (BatchResults::default(), Vec::new(), Vec::new());
        for reference in &self.services {
            let Some(view) = each.record(client.one::<ServiceView>(reference).await) else { continue };
            tasks.extend(client.tasks_of(&view).await?);
            services.push(view);
        }
        if each.any_succeeded() {
            print_tasks(tasks, &self.list)?;
        }
        for view in &services {
            view.warnings().for_each(|warning| print::status(&service_warning(view.name(), warning)));
        }
        super::ls::print_problems(&services, &self.list);
        each.finish()
    }
}

/// Prints the tasks that match the filters.
pub(crate) fn print_tasks(mut tasks: Vec<TaskView>, list: &ListFlags) -> Result<(), Failure> {
    let filters = list.filters(FILTERS)?;
    tasks.retain(|view| filters.iter().all(|(key, values)| values.iter().any(|value| matches(view, key, value))));
    list.show(&TaskRow::rows(tasks, age::now()))
}

fn matches(view: &TaskView, key: &str, value: &str) -> bool {
    match key {
        "id" => view.task.id.to_string().starts_with(value),
        "name" => view.name().starts_with(value),
        "node" => view.node_hostname == value || view.task.node.is_some_and(|node| node.to_string().starts_with(value)),
        "desired-state" => view.task.desired.as_str() == value,
        "current-state" if view.task.status.is_unknown() => value == "unknown",
        "current-state" => view.task.status.state.as_str() == value,
        _ => false,
    }
}
