//! `cluster logs` and `cluster service logs`: fetches the container logs of stacks, services and
//! tasks from their nodes, merged by timestamp.

mod style;

use clap::Args;
use cluster_api::pb;
use cluster_client::spec::timestamp::TimeArg;
use cluster_client::{Client, Failure, LogCursor, ServiceView};
use cluster_types::Timestamp;
use futures::StreamExt;
use tonic::Streaming;

use crate::print;
use crate::project::Project;
use crate::render::age;
use style::{PartialLine, Style};

/// Arguments of `cluster logs`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Follow the logs of the Compose application in this directory
  cluster logs -f

  # Show the last ten minutes of two services, with timestamps
  cluster logs --since 10m -t web api

  # Show the HTTP access log of a service
  cluster logs --access-log web")]
pub(crate) struct Logs {
    /// Stacks, services or tasks, such as shop, web or web.3 [default: the stack of the Compose
    /// file in the current directory]
    #[arg(value_name = "STACK|SERVICE")]
    references: Vec<String>,
    #[command(flatten)]
    shown: LogOptions,
}

impl Logs {
    /// Prints the merged logs.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let here = || Project::default().name().map(|name| vec![name]);
        let references = if self.references.is_empty() {
            here().map_err(|failure| failure.fix("specify a stack or service: cluster logs NAME"))?
        } else {
            self.references
        };
        self.shown.print(client, references).await
    }
}

/// The flags that select and format log lines.
#[derive(Debug, Args)]
pub(crate) struct LogOptions {
    /// Follow the log output
    #[arg(short, long)]
    follow: bool,
    /// Show the HTTP access log of the routes, as JSON, instead of the container output
    #[arg(long = "access-log", alias = "requests")]
    requests: bool,
    /// Number of lines to show from the end of each task's log, or all
    #[arg(short = 'n', long, value_name = "N", value_parser = parse_tail, default_value = "all")]
    tail: Tail,
    /// Show logs since a relative time (10m) or a timestamp (2026-11-23T17:00:00Z)
    #[arg(long, value_name = "TIME")]
    since: Option<TimeArg>,
    /// Show timestamps
    #[arg(short, long)]
    timestamps: bool,
    /// Do not prefix lines with the task and node
    #[arg(long)]
    raw: bool,
    /// Omit the IDs that distinguish tasks with the same name
    #[arg(long)]
    no_task_ids: bool,
    /// Do not truncate task IDs
    #[arg(long)]
    no_trunc: bool,
}

#[derive(Debug, Clone, Copy)]
struct Tail(Option<u64>);

fn parse_tail(text: &str) -> Result<Tail, String> {
    match text {
        "all" => Ok(Tail(None)),
        text => text.parse().map(|lines| Tail(Some(lines))).map_err(|_| format!("expected a number or `all`, got `{text}`")),
    }
}

impl LogOptions {
    /// Prints the lines in timestamp order. Lines from a container's stderr go to stderr.
    pub(crate) async fn print(&self, client: &Client, mut references: Vec<String>) -> Result<(), Failure> {
        let begun = age::now().0;
        let since_ms = self.since.map(|since| since.resolve(Timestamp(begun)).0);
        let more = references.split_off(1);
        let reference = references.concat();
        let asked = pb::LogsRequest {
            reference: reference.clone(),
            follow: self.follow,
            tail: self.tail.0,
            since_ms,
            more,
            requests: self.requests,
        };
        let (mut printed, mut open) = (LogCursor::default(), PartialLine::default());
        let mut items = match client.control().logs(asked.clone()).await {
            Ok(items) => items.into_inner(),
            Err(status) if asked.more.is_empty() => return Err(client.suggest::<ServiceView>(&reference, status.into()).await),
            Err(status) => return Err(status.into()),
        };
        // The stream breaks when the leader changes or its host is lost, so resume it after the
        // last printed line.
        while self.print_stream(&mut items, &mut printed, &mut open).await?.is_some() {
            let rest = printed.resume_request(&asked, begun);
            let open = async || Ok(client.control().logs(rest.clone()).await?.into_inner());
            items = client.reconnect(self.follow, open).await?;
        }
        Ok(())
    }

    /// Prints lines until the stream ends. Returns the status if the stream failed.
    async fn print_stream(
        &self,
        items: &mut Streaming<pb::LogsResponse>,
        printed: &mut LogCursor,
        open: &mut PartialLine,
    ) -> Result<Option<tonic::Status>, Failure> {
        let style = Style { timestamps: self.timestamps, raw: self.raw, ids: !self.no_task_ids, no_trunc: self.no_trunc };
        while let Some(item) = items.next().await {
            match item.map(|item| item.item) {
                Ok(Some(pb::logs_response::Item::Line(line))) if printed.record(&line) => style.write(&line, open)?,
                Ok(Some(pb::logs_response::Item::Notice(notice))) => print::status(&format!("! {}: {}", notice.node, notice.text)),
                Ok(Some(pb::logs_response::Item::Line(_)) | None) => {}
                Err(status) => return Ok(Some(status)),
            }
        }
        Ok(None)
    }
}
