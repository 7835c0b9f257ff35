//! `cluster top`: shows the current resource usage of nodes, services or tasks with their limits
//! and reservations, or the traffic of routes. The busiest come first.

mod history;

use std::collections::BTreeMap;
use std::time::Duration;

use clap::{Args, ValueEnum};
use cluster_api::pb;
use cluster_client::spec::timestamp::TimeArg;
use cluster_client::{Client, Failure, Load, RouteKey, RouteLoad, TaskLoad, UsagePoller, UsageSample};

use crate::live;
use crate::render::output::ListFlags;
use crate::render::row::{Row, UsageRow};

/// The refresh interval for `--watch`.
const REFRESH_INTERVAL: Duration = Duration::from_secs(2);

/// Arguments of `cluster top`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Show the usage of each node
  cluster top

  # Watch the services that use the most memory
  cluster top services --sort memory --watch

  # Chart the requests, errors and latency of the last day
  cluster top routes --since 24h")]
pub(crate) struct Top {
    /// Type of resource to show
    #[arg(value_enum, default_value_t, value_name = "RESOURCE")]
    what: TopResource,
    /// Refresh every two seconds
    #[arg(short, long)]
    watch: bool,
    /// Chart the history since a relative time (24h, 7d) or a timestamp
    #[arg(long, value_name = "TIME", conflicts_with = "watch")]
    since: Option<TimeArg>,
    /// End the history at a relative time or a timestamp [default: now]
    #[arg(long, value_name = "TIME", requires = "since")]
    until: Option<TimeArg>,
    /// Number of intervals in the history
    #[arg(long, value_name = "N", requires = "since", default_value_t = 16, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    points: u32,
    /// Sort by this column, highest usage first
    #[arg(long, value_enum, default_value_t, value_name = "COLUMN")]
    sort: Sort,
    #[command(flatten)]
    list: ListFlags,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, ValueEnum)]
enum TopResource {
    #[default]
    Nodes,
    Services,
    Tasks,
    Routes,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, ValueEnum)]
enum Sort {
    #[default]
    Cpu,
    Memory,
    Network,
    Disk,
    Name,
}

/// The supported `--filter` keys.
const FILTERS: &[&str] = &["id", "name", "node"];

impl Top {
    /// Prints the table once, or repeatedly with `--watch`.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        if let Some(since) = self.since {
            return self.show_history(&client.allow_stale(), since).await;
        }
        let filters = self.list.filters(FILTERS)?;
        let request = pb::UsageRequest {
            nodes: self.what == TopResource::Nodes,
            routes: self.what == TopResource::Routes,
            ..pb::UsageRequest::default()
        };
        let look = UsagePoller::start(client, request).await?;
        if self.what == TopResource::Routes {
            let filters = self.list.filters(&["name"])?;
            return self.show(look, |usage_sample| route_rows(usage_sample, filters.get("name"), self.sort)).await;
        }
        let rows = |usage_sample: &UsageSample| {
            let mut rows = rows(self.what, usage_sample);
            rows.retain(|row| filters.iter().all(|(key, values)| values.iter().any(|value| matches(row, key, value))));
            sort_rows(&mut rows, self.sort);
            rows
        };
        self.show(look, rows).await
    }

    async fn show<R: Row>(&self, mut look: UsagePoller<'_>, rows: impl Fn(&UsageSample) -> Vec<R>) -> Result<(), Failure> {
        if self.watch {
            return live::watch(look, REFRESH_INTERVAL, |usage_sample| self.list.text(&rows(usage_sample), None)).await;
        }
        let usage_sample = look.next().await?;
        self.list.show(&rows(&usage_sample))?;
        live::print_warnings(&usage_sample);
        Ok(())
    }
}

fn rows(what: TopResource, usage_sample: &UsageSample) -> Vec<UsageRow> {
    match what {
        TopResource::Nodes => usage_sample.nodes.iter().map(|(answer, load)| node_row(answer, *load)).collect(),
        TopResource::Services => service_rows(&usage_sample.tasks),
        TopResource::Tasks => usage_sample.tasks.iter().map(task_row).collect(),
        TopResource::Routes => Vec::new(),
    }
}

/// Returns one row per route and service revision, busiest first. A revision without traffic is
/// omitted unless it is the route's newest.
fn route_rows(usage_sample: &UsageSample, names: Option<&Vec<&str>>, sort: Sort) -> Vec<(RouteKey, RouteLoad)> {
    let is_named =
        |(service, route, _): &RouteKey| names.is_none_or(|names| names.iter().any(|it| service.starts_with(it) || route.contains(it)));
    let is_newest = |key: &RouteKey| usage_sample.routes.range(key..).nth(1).is_none_or(|(next, _)| (&next.0, &next.1) != (&key.0, &key.1));
    let mut rows: Vec<_> = usage_sample.routes.clone().into_iter().collect();
    rows.retain(|(key, load)| is_named(key) && (load.rate > 0.0 || load.open > 0 || is_newest(key)));
    if sort != Sort::Name {
        rows.sort_by(|(_, one), (_, other)| other.rate.total_cmp(&one.rate));
    }
    rows
}

fn node_row(answer: &pb::UsageResponse, load: Load) -> UsageRow {
    let capacity = answer.capacity.unwrap_or_default();
    UsageRow {
        id: answer.node.clone(),
        name: answer.node_hostname.clone(),
        tasks: Some(answer.tasks_held.into()),
        load,
        limits: pb::Limits { nano_cpus: capacity.nano_cpus, memory: capacity.memory, pids: 0 },
        reserved: answer.reserved.unwrap_or_default(),
        disk: Some((answer.disk_used, answer.disk_size)),
        ..UsageRow::default()
    }
}

fn task_row(task: &TaskLoad) -> UsageRow {
    UsageRow {
        id: task.usage.task.clone(),
        name: task.usage.task_name.clone(),
        node: task.node_hostname.clone(),
        load: task.load,
        limits: task.usage.limits.unwrap_or_default(),
        reserved: task.usage.reserved.unwrap_or_default(),
        ..UsageRow::default()
    }
}

/// Sums the usage of the tasks of each service.
fn service_rows(tasks: &[TaskLoad]) -> Vec<UsageRow> {
    let mut services: BTreeMap<&str, UsageRow> = BTreeMap::new();
    for one in tasks {
        let row = task_row(one);
        let service = services.entry(&one.usage.service).or_insert_with(|| UsageRow {
            id: one.usage.service.clone(),
            name: one.usage.service_name.clone(),
            ..UsageRow::default()
        });
        service.tasks = Some(service.tasks.unwrap_or_default() + 1);
        service.load = service.load.combine(row.load);
        service.limits.nano_cpus += row.limits.nano_cpus;
        service.limits.memory += row.limits.memory;
        service.reserved.nano_cpus += row.reserved.nano_cpus;
        service.reserved.memory += row.reserved.memory;
    }
    services.into_values().collect()
}

/// Sorts by descending usage, then by name.
fn sort_rows(rows: &mut [UsageRow], sort: Sort) {
    let moved = |one: Option<f64>, other: Option<f64>| one.unwrap_or_default() + other.unwrap_or_default();
    let used = |row: &UsageRow| match sort {
        Sort::Cpu => row.load.cpus.unwrap_or_default(),
        Sort::Memory => row.load.now.memory as f64,
        Sort::Network => moved(row.load.received, row.load.sent),
        Sort::Disk => moved(row.load.read, row.load.written),
        Sort::Name => 0.0,
    };
    rows.sort_by(|one, other| used(other).total_cmp(&used(one)).then_with(|| name_sort_key(one).cmp(&name_sort_key(other))));
}

/// Returns a key for natural name order, so that `web.2` precedes `web.10`.
fn name_sort_key(row: &UsageRow) -> (&str, usize, &str) {
    let service = row.name.split('.').next().unwrap_or_default();
    (service, row.name.len(), &row.name)
}

fn matches(row: &UsageRow, key: &str, value: &str) -> bool {
    match key {
        "id" => row.id.starts_with(value),
        "name" => row.name.starts_with(value),
        "node" => row.node == value || (row.node.is_empty() && row.name == value),
        _ => false,
    }
}
