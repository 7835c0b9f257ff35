//! `cluster logs` and `cluster service logs`: fetches the container logs of stacks, services and
//! tasks from their nodes, merged by timestamp.

mod style;

use clap::Args;
use cluster_api::pb;
use cluster_client::spec::timestamp::TimeArg;
use cluster_client::{Client, Failure, LogReader};
use cluster_types::log_filter::check_pattern;
use futures::FutureExt as _;

use crate::print;
use crate::project::Project;
use crate::render::age;
use style::{Output, Style};

/// Arguments of `cluster logs`.
#[derive(Debug, Args)]
#[command(after_help = "\
With --since, --until or --grep, and without --follow, this also searches the archives on all hosts. \
They keep rotated logs and those of removed containers and services for up to 14 days.

Examples:
  # Follow the logs of the Compose application in this directory
  cluster logs -f

  # Show the last ten minutes of two services, with timestamps
  cluster logs --since 10m -t web api

  # Search one day of a service's logs, ignoring case
  cluster logs web --since 3d --until 2d --grep '(?i)timeout|refused'

  # Show the HTTP access log of a service
  cluster logs --access-log web")]
pub(crate) struct Logs {
    /// Stacks, services or tasks, such as shop, web or web.3 [default: the stack of the Compose
    /// file in the current directory]
    #[arg(value_name = "STACK|SERVICE")]
    references: Vec<String>,
    #[command(flatten)]
    project: Project,
    #[command(flatten)]
    shown: LogOptions,
}

impl Logs {
    /// Prints the merged logs.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let here = || self.project.name().map(|name| vec![name]);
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
    #[arg(long = "access-log")]
    requests: bool,
    /// Number of lines to show from the end of each task's log, or all
    #[arg(short = 'n', long, value_name = "N", value_parser = parse_tail, default_value = "all")]
    tail: Tail,
    /// Show logs since a relative time (10m, 3d) or a timestamp (2026-11-23T17:00:00Z)
    #[arg(long, value_name = "TIME")]
    since: Option<TimeArg>,
    /// Show logs until a relative time or a timestamp
    #[arg(long, value_name = "TIME")]
    until: Option<TimeArg>,
    /// Only show lines that match a regular expression
    #[arg(long, value_name = "PATTERN", value_parser = check_pattern, allow_hyphen_values = true)]
    grep: Option<String>,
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
        let (now, more) = (age::now(), references.split_off(1));
        let request = pb::LogsRequest {
            reference: references.concat(),
            follow: self.follow,
            tail: self.tail.0,
            since_ms: self.since.map(|since| since.resolve(now).0),
            until_ms: self.until.map(|until| until.resolve(now).0),
            more,
            requests: self.requests,
            pattern: self.grep.clone().unwrap_or_default(),
            archives: self.since.is_some() || self.until.is_some() || self.grep.is_some(),
            masks_secrets: false,
        };
        if self.requests && request.archives {
            print::status(&format!(
                "The access log has only the latest requests. To search all of them: cluster requests {}",
                request.reference
            ));
        }
        let style = Style { timestamps: self.timestamps, raw: self.raw, ids: !self.no_task_ids, no_trunc: self.no_trunc };
        let mut output = Output::new(style);
        let copied = copy_lines(LogReader::open(client, request, now).await?, &mut output).await;
        output.flush().and(copied)
    }
}

/// Writes the lines as they arrive. Lines that arrive together need only one system call.
async fn copy_lines(mut reader: LogReader, output: &mut Output) -> Result<(), Failure> {
    loop {
        let mut next = std::pin::pin!(reader.next());
        let item = if let Some(item) = next.as_mut().now_or_never() {
            item
        } else {
            output.flush()?;
            next.await
        };
        match item? {
            Some(pb::logs_response::Item::Line(line)) => output.write(&line)?,
            Some(pb::logs_response::Item::Notice(notice)) => {
                output.flush()?;
                print::status(&format!("! {}: {}", notice.node, notice.text));
            }
            None => return Ok(()),
        }
    }
}
