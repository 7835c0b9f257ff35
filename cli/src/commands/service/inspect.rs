//! `cluster service inspect`: prints the details of services and tasks.

use clap::Args;
use cluster_api::pb;
use cluster_client::{Client, Exit, Failure, ServiceView};
use serde_json::Value;

use crate::print;
use crate::render::template::{OutputFormat, parse_format};
use crate::render::{age, pretty};

/// Arguments of `cluster service inspect`.
#[derive(Debug, Args)]
pub(crate) struct Inspect {
    /// Services or tasks, by name (web, web.3) or ID
    #[arg(required = true, value_name = "SERVICE")]
    references: Vec<String>,
    /// Output format: json (one object per line) or a template such as '{{.Spec.Name}}' [default:
    /// indented JSON array]
    #[arg(short, long, value_parser = parse_format, default_value = "table", hide_default_value = true)]
    format: OutputFormat,
    /// Print a human-readable summary instead of JSON (services only)
    #[arg(long, conflicts_with = "format")]
    pretty: bool,
}

impl Inspect {
    /// Prints the details of all objects. Prints nothing if any lookup fails.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let client = &client.allow_stale();
        if self.pretty {
            return self.pretty(client).await;
        }
        let mut objects = Vec::with_capacity(self.references.len());
        for reference in &self.references {
            objects.push(inspect_one(client, reference).await?);
        }
        print::data(&self.format.print(&objects))
    }

    async fn pretty(&self, client: &Client) -> Result<(), Failure> {
        let mut texts = Vec::with_capacity(self.references.len());
        for reference in &self.references {
            texts.push(pretty::service(&client.one::<ServiceView>(reference).await?, age::now()));
        }
        print::data(&texts.join("\n"))
    }
}

/// Returns the details of the service with this name or ID, or of the task if no service matches.
async fn inspect_one(client: &Client, reference: &str) -> Result<Value, Failure> {
    let missing = match client.one::<ServiceView>(reference).await {
        Ok(service) => return Ok(service.inspect()),
        Err(failure) if failure.exit == Exit::NotFound => failure,
        Err(failure) => return Err(failure),
    };
    let request = pb::ListTasksRequest { reference: reference.to_owned(), ..Default::default() };
    let tasks = client.tasks(request).await.unwrap_or_default();
    // A name such as `web.3` matches all current and past tasks of that slot, so pick the newest.
    tasks.iter().max_by_key(|view| (view.task.meta.created, view.task.id)).map(|view| view.inspect()).ok_or(missing)
}
