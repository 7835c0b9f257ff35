//! `cluster route ls`: lists the routes of all services.

use clap::Args;
use cluster_client::{CertificateView, Client, Failure, ServiceView, UsagePoller};

use crate::live;
use crate::render::output::ListFlags;
use crate::render::row::RouteRow;

/// Arguments of `cluster route ls`.
#[derive(Debug, Args)]
#[command(after_help = "\
Routes belong to services. Add one with `cluster service create --route` or \
`cluster service update --route-add`.

Examples:
  # List the routes of one service
  cluster route ls --filter service=web")]
pub(crate) struct Ls {
    #[command(flatten)]
    list: ListFlags,
}

/// The supported `--filter` keys.
const FILTERS: &[&str] = &["host", "service"];

impl Ls {
    /// Prints the routes, sorted by host and path.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let client = &client.allow_stale();
        let filters = self.list.filters(FILTERS)?;
        let (services, certificates) = (client.all::<ServiceView>().await?, client.all::<CertificateView>().await?);
        let usage_sample = UsagePoller::sample_routes(client, Vec::new()).await;
        let routes = services.iter().flat_map(|service| service.spec().routes.iter().map(move |route| (service, route)));
        let mut rows: Vec<RouteRow<'_>> =
            routes.map(|(service, route)| RouteRow::new(service, route, &certificates, &usage_sample)).collect();
        rows.retain(|row| filters.iter().all(|(key, values)| values.iter().any(|value| matches(row, key, value))));
        rows.sort_by_key(|row| (&row.route.host, row.route.match_key()));
        self.list.show(&rows)?;
        live::print_warnings(&usage_sample);
        Ok(())
    }
}

fn matches(row: &RouteRow<'_>, key: &str, value: &str) -> bool {
    match key {
        "host" => row.route.host.contains(value),
        _ => row.service.name() == value,
    }
}
