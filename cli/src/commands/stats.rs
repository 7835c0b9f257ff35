//! `cluster stats`: shows the resource usage of containers on all nodes, in the format of
//! `docker stats`.

use std::io::IsTerminal as _;
use std::time::Duration;

use clap::Args;
use cluster_api::pb;
use cluster_client::{Client, Failure, ServiceView, TaskLoad, UsagePoller, UsageSample};

use crate::live;
use crate::render::output::ListFlags;
use crate::render::row::StatsRow;
use crate::render::template::{OutputFormat, parse_format};

/// The refresh interval, which is the same as Docker's.
const REFRESH_INTERVAL: Duration = Duration::from_secs(1);

/// Arguments of `cluster stats`.
#[derive(Debug, Args)]
pub(crate) struct Stats {
    #[command(flatten)]
    _project: crate::project::Project,
    /// Services or tasks, by name or ID [default: all]
    #[arg(value_name = "SERVICE|TASK")]
    references: Vec<String>,
    /// Print one sample and exit; this is the default if the output is not a terminal
    #[arg(long)]
    no_stream: bool,
    /// Output format: table, json, or a template such as '{{.Name}}'
    #[arg(long, value_parser = parse_format, default_value = "table", hide_default_value = true, env = "CLUSTER_FORMAT")]
    format: OutputFormat,
    /// Do not truncate the output
    #[arg(long)]
    no_trunc: bool,
}

impl Stats {
    /// Prints the usage, and keeps refreshing it on a terminal.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let request = pb::UsageRequest { references: self.references.clone(), ..pb::UsageRequest::default() };
        let mut look = match UsagePoller::start(client, request).await {
            Ok(look) => look,
            Err(failure) => return Err(self.add_suggestions(client, failure).await),
        };
        let list = ListFlags { format: self.format.clone(), no_trunc: self.no_trunc, ..ListFlags::default() };
        if !self.no_stream && std::io::stdout().is_terminal() {
            return live::watch(look, REFRESH_INTERVAL, |usage_sample| list.text(&rows(usage_sample), None)).await;
        }
        let usage_sample = look.next().await?;
        list.show(&rows(&usage_sample))?;
        live::print_warnings(&usage_sample);
        Ok(())
    }

    /// Adds similar names to the error for an unknown name.
    async fn add_suggestions(&self, client: &Client, failure: Failure) -> Failure {
        let missing = self.references.iter().find(|reference| failure.what.contains(&format!("`{reference}`")));
        match missing {
            Some(reference) => client.suggest::<ServiceView>(reference, failure).await,
            None => failure,
        }
    }
}

/// Returns the rows in natural name order, so that `web.2` precedes `web.10`.
fn rows(usage_sample: &UsageSample) -> Vec<StatsRow> {
    let mut tasks = usage_sample.tasks.clone();
    tasks.sort_by_cached_key(|TaskLoad { usage, .. }| (usage.service_name.clone(), usage.task_name.len(), usage.task_name.clone()));
    tasks.into_iter().map(StatsRow).collect()
}
