//! `cluster requests`: searches the history of a service's HTTP requests.

use std::time::Duration;

use clap::Args;
use cluster_api::pb;
use cluster_client::requests::{FoundRequests, search};
use cluster_client::spec::timestamp::TimeArg;
use cluster_client::spec::value;
use cluster_client::{Client, Exit, Failure, ServiceView};
use cluster_types::limits::MAX_LISTED_REQUESTS;

use crate::print;
use crate::project::Project;
use crate::render::output::Format;
use crate::render::{age, requests};

/// Arguments of `cluster requests`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Find out what was slow yesterday
  cluster requests web --since 2d --until 1d --slower-than 2s

  # Find the paths that fail
  cluster requests web --since 1h --status 5xx --group-by path")]
pub(crate) struct Requests {
    /// Service name or ID. The service may have been removed
    #[arg(value_name = "SERVICE")]
    service: String,
    #[command(flatten)]
    _project: Project,
    /// Only show requests since a relative time or a timestamp, such as 10m, 2d or 2026-11-23T17:00:00Z
    #[arg(long, value_name = "TIME")]
    since: Option<TimeArg>,
    /// Only show requests until a relative time or a timestamp
    #[arg(long, value_name = "TIME")]
    until: Option<TimeArg>,
    /// Only show these statuses, such as 5xx or 401,403
    #[arg(long, value_name = "STATUS", value_delimiter = ',', value_parser = status)]
    status: Vec<u32>,
    /// Only show requests that took at least this long
    #[arg(long, value_name = "DURATION", value_parser = value::duration)]
    slower_than: Option<Duration>,
    /// Only show paths that start with this text
    #[arg(long, value_name = "PREFIX")]
    path: Option<String>,
    /// Count the requests by a field, instead of listing them
    #[arg(long, value_name = "FIELD", value_parser = ["path", "status", "method", "host", "client", "replica", "revision"])]
    group_by: Option<String>,
    /// Number of requests or groups to show, at most 500
    #[arg(short = 'n', long, value_name = "N", default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=i64::from(MAX_LISTED_REQUESTS)))]
    limit: u32,
    /// Output format
    #[arg(long, value_enum, default_value_t, hide_default_value = true, env = "CLUSTER_FORMAT")]
    format: Format,
}

/// Parses a status, or a class such as `5xx` into its first digit.
fn status(text: &str) -> Result<u32, String> {
    let lower = text.to_ascii_lowercase();
    let (digits, range) = lower.strip_suffix("xx").map_or((text, 100..=999), |class| (class, 1..=5));
    digits.parse().ok().filter(|number| range.contains(number)).ok_or_else(|| "use a status such as 404, or a class such as 5xx".to_owned())
}

impl Requests {
    /// Prints the matching requests. Fails afterward if the part of some node is missing.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let known = client.one::<ServiceView>(&self.service).await;
        let query = self.query(known.as_ref().map_or(&self.service, ServiceView::name))?;
        let FoundRequests { report, gaps } = search(client, query).await?;
        if !report.has_archive && gaps.is_empty() && known?.spec().routes.is_empty() {
            let failure = Failure::new("E0420", format!("{} has no route, so the router has not seen its requests", self.service));
            return Err(failure.fix("list the routes: cluster route ls"));
        }
        print::data(&requests::text(&report, self.group_by.as_deref(), self.format))?;
        requests::notes(&report).iter().for_each(|note| print::status(note));
        if gaps.is_empty() {
            return Ok(());
        }
        let failure = Failure::new("E0503", "the result lacks requests that some nodes may have routed").exit(Exit::Unavailable);
        Err(gaps.into_iter().fold(failure, Failure::cause).fix("check the nodes: cluster status"))
    }

    fn query(&self, service: &str) -> Result<pb::RequestSearch, Failure> {
        let [since_ms, until_ms] = [self.since, self.until].map(|time| time.map(|time| time.resolve(age::now()).0));
        if until_ms.is_some() && since_ms > until_ms {
            return Err(Failure::usage("--since is later than --until").fix("for yesterday, use --since 2d --until 1d"));
        }
        Ok(pb::RequestSearch {
            service: service.to_owned(),
            since_ms: since_ms.unwrap_or_default(),
            until_ms,
            statuses: self.status.clone(),
            slower_than_us: self.slower_than.unwrap_or_default().as_micros().try_into().unwrap_or(u64::MAX),
            path_prefix: self.path.clone().unwrap_or_default(),
            group_by: self.group_by.clone().unwrap_or_default(),
            limit: self.limit,
        })
    }
}
