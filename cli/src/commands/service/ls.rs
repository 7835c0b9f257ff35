//! `cluster service ls`: lists services.

use std::collections::BTreeMap;

use clap::Args;
use cluster_client::{Client, Failure, ServiceView};

use crate::render::output::ListFlags;
use crate::render::row::ServiceRow;

/// Arguments of `cluster service ls`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # List all services
  cluster service ls

  # Print the names of the services that have a label
  cluster service ls --filter label=team=shop --format '{{.Name}}'")]
pub(crate) struct Ls {
    #[command(flatten)]
    list: ListFlags,
}

/// The supported `--filter` keys.
const FILTERS: &[&str] = &["id", "name", "label", "mode"];

impl Ls {
    /// Prints the services, sorted by name.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        self.list.filters(FILTERS)?;
        print_services(client.allow_stale().all().await?, &self.list)
    }
}

/// Prints the services that match the filters, sorted by name.
pub(crate) fn print_services(mut services: Vec<ServiceView>, list: &ListFlags) -> Result<(), Failure> {
    let filters = list.filters(FILTERS)?;
    services.retain(|view| filters.iter().all(|(key, values)| values.iter().any(|value| matches(view, key, value))));
    services.retain(|view| !view.spec().is_internal());
    services.sort_by(|a, b| a.name().cmp(b.name()));
    let rows: Vec<ServiceRow> = services.into_iter().map(ServiceRow).collect();
    list.show(&rows)?;
    print_problems(rows.iter().map(|row| &row.0), list);
    Ok(())
}

/// Prints the most important problem of each service below a table.
pub(crate) fn print_problems<'a>(services: impl IntoIterator<Item = &'a ServiceView>, list: &ListFlags) {
    let problems =
        services.into_iter().filter(|_| list.is_table()).filter_map(|view| Some(format!("problem: {}: {}", view.name(), view.problem()?)));
    problems.for_each(|problem| crate::print::status(&problem));
}

fn matches(view: &ServiceView, key: &str, value: &str) -> bool {
    match key {
        "id" => view.service.id.to_string().starts_with(value),
        "name" => view.name().starts_with(value),
        "label" => has_label(&view.spec().labels, value),
        "mode" => value == view.spec().mode.as_str(),
        _ => false,
    }
}

/// Returns true if the labels match a filter of the form `KEY` (any value) or `KEY=VALUE`.
pub(crate) fn has_label(labels: &BTreeMap<String, String>, wanted: &str) -> bool {
    let (key, value) = wanted.split_once('=').map_or((wanted, None), |(key, value)| (key, Some(value)));
    labels.get(key).is_some_and(|found| value.is_none_or(|value| value == found))
}
