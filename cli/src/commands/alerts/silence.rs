//! `cluster alerts silence` and `cluster alerts unsilence`.

use std::time::Duration;

use clap::Args;
use cluster_api::pb;
use cluster_client::alerts::SilenceView;
use cluster_client::{Client, Failure, call_with_timeout, request_id};
use cluster_types::alert::Rule;
use cluster_types::duration::parse_with_days;

use crate::commands::batch::remove_each;
use crate::print;
use crate::project::Project;

/// Arguments of `cluster alerts silence`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Send nothing about a node during maintenance
  cluster alerts silence worker2 --for 2h -m 'new disk'

  # Ignore one rule everywhere for a week
  cluster alerts silence --all --rule node-memory --for 7d")]
pub(crate) struct Silence {
    /// Service, stack, node, volume, backup target or certificate
    #[arg(value_name = "NAME", required_unless_present = "all", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    target: Option<String>,
    /// Silence the whole cluster
    #[arg(long, conflicts_with = "target")]
    all: bool,
    /// Length of the silence, such as 30m or 2d
    #[arg(long = "for", value_name = "DURATION", default_value = "1h", value_parser = parse_with_days)]
    duration: Duration,
    /// Only silence this rule, as shown by `cluster alerts`
    #[arg(long)]
    rule: Option<Rule>,
    /// Reason for the silence
    #[arg(short, long)]
    message: Option<String>,
}

impl Silence {
    /// Adds the silence, and prints its ID.
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let request = pb::AddSilenceRequest {
            request_id: request_id(),
            target: if let Some(target) = &self.target { Project::default().expand(client, target).await } else { String::new() },
            rule: self.rule.map_or("", Rule::word).to_owned(),
            duration_ms: u64::try_from(self.duration.as_millis()).unwrap_or(u64::MAX),
            message: self.message.unwrap_or_default(),
        };
        print::data(&format!("{}\n", call_with_timeout(client.alerting().add_silence(request)).await?.name))
    }
}

/// Arguments of `cluster alerts unsilence`.
#[derive(Debug, Args)]
pub(crate) struct Unsilence {
    /// IDs of silences, or the names that they silence
    #[arg(required = true, value_name = "SILENCE", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    silences: Vec<String>,
}

impl Unsilence {
    /// Removes each silence in turn, continuing after failures.
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let (all, project, mut references) = (client.all::<SilenceView>().await?, Project::default(), Vec::new());
        for text in self.silences {
            let target = project.expand(client, &text).await;
            let matching =
                Vec::from_iter(all.iter().filter(|silence| silence.content.target == target).map(|silence| silence.name.clone()));
            references.extend(if matching.is_empty() { vec![text] } else { matching });
        }
        let remove = async |reference| {
            call_with_timeout(client.alerting().remove_silence(pb::RemoveNamedRequest { reference, request_id: request_id() }))
                .await
                .map(drop)
        };
        remove_each::<SilenceView>(client, references, remove).await
    }
}
