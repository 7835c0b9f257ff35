//! `cluster logs` and `cluster service logs`: lines of the containers of stacks, services and tasks, from the hosts that have them, in the order of
//! their times.

mod style;

use clap::Args;
use cluster_api::pb;
use cluster_client::spec::when::When;
use cluster_client::{Client, Failure, Printed, ServiceView};
use cluster_types::Timestamp;
use futures::StreamExt;
use tonic::Streaming;

use super::stack::files::Files;
use crate::print;
use crate::render::age;
use style::{Open, Style};

/// Flags of `logs`.
#[derive(Debug, Args)]
pub(crate) struct Logs {
    /// Stacks, services or tasks, such as shop, web or web.3; the stack of the compose file that is here when none is named
    #[arg(value_name = "STACK|SERVICE")]
    references: Vec<String>,
    #[command(flatten)]
    shown: Shown,
}

impl Logs {
    /// Prints what all of them wrote.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let here = || Files::default().load().map(|loaded| vec![loaded.project.name]);
        let references = if self.references.is_empty() {
            here().map_err(|failure| failure.fix("name a stack or a service: cluster logs NAME"))?
        } else {
            self.references
        };
        self.shown.print(client, references).await
    }
}

/// Which lines, and how they look.
#[derive(Debug, Args)]
pub(crate) struct Shown {
    /// Go on with new lines
    #[arg(short, long)]
    follow: bool,
    /// The last requests of their routes in the place of what they wrote, as JSON from each host
    #[arg(long)]
    requests: bool,
    /// Lines from the end of each task's log: a number or all
    #[arg(short = 'n', long, value_name = "N", value_parser = tail, default_value = "all")]
    tail: Tail,
    /// Only lines since then: a duration such as 10m, or a moment such as 2026-11-23T17:00:00Z
    #[arg(long, value_name = "WHEN")]
    since: Option<When>,
    /// Show when each line was written
    #[arg(short, long)]
    timestamps: bool,
    /// Only the lines, without the task in front
    #[arg(long)]
    raw: bool,
    /// Leave the ids out that tell tasks of one name apart
    #[arg(long)]
    no_task_ids: bool,
    /// Whole ids
    #[arg(long)]
    no_trunc: bool,
}

#[derive(Debug, Clone, Copy)]
struct Tail(Option<u64>);

fn tail(text: &str) -> Result<Tail, String> {
    match text {
        "all" => Ok(Tail(None)),
        text => text.parse().map(|lines| Tail(Some(lines))).map_err(|_| format!("`{text}` is neither a number nor all")),
    }
}

impl Shown {
    /// Prints the lines in the order of their times: those that a container wrote to stderr go to stderr.
    pub(crate) async fn print(&self, client: &Client, mut references: Vec<String>) -> Result<(), Failure> {
        let begun = age::now().0;
        let since_ms = self.since.map(|since| since.from(Timestamp(begun)).0);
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
        let (mut printed, mut open) = (Printed::default(), Open::default());
        let mut items = match client.control().logs(asked.clone()).await {
            Ok(items) => items.into_inner(),
            Err(status) if asked.more.is_empty() => return Err(client.suggest::<ServiceView>(&reference, status.into()).await),
            Err(status) => return Err(status.into()),
        };
        // A stream ends early when the leader changes or its host is lost.
        while self.pass_on(&mut items, &mut printed, &mut open).await?.is_some() {
            let rest = printed.go_on(&asked, begun);
            let open = async || Ok(client.control().logs(rest.clone()).await?.into_inner());
            items = client.again(self.follow, open).await?;
        }
        Ok(())
    }

    /// Prints what comes; why it came no further, if it did not end.
    async fn pass_on(
        &self,
        items: &mut Streaming<pb::LogsResponse>,
        printed: &mut Printed,
        open: &mut Open,
    ) -> Result<Option<tonic::Status>, Failure> {
        let style = Style { timestamps: self.timestamps, raw: self.raw, ids: !self.no_task_ids, no_trunc: self.no_trunc };
        while let Some(item) = items.next().await {
            match item.map(|item| item.item) {
                Ok(Some(pb::logs_response::Item::Line(line))) if printed.take(&line) => style.write(&line, open)?,
                Ok(Some(pb::logs_response::Item::Notice(notice))) => print::words(&format!("! {}: {}", notice.node, notice.text)),
                Ok(Some(pb::logs_response::Item::Line(_)) | None) => {}
                Err(status) => return Ok(Some(status)),
            }
        }
        Ok(None)
    }
}
