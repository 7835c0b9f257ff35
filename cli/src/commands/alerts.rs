//! `cluster alerts`: lists alerts, and manages silences and thresholds.

mod set;
mod silence;

use clap::{Args, Subcommand};
use cluster_client::alerts::{AlertView, SilenceView};
use cluster_client::{Client, Failure};

use crate::print;
use crate::render::output::ListFlags;

/// Arguments of `cluster alerts`.
#[derive(Debug, Args)]
pub(crate) struct Alerts {
    #[command(subcommand)]
    command: Option<AlertsCommand>,
    #[command(flatten)]
    list: Ls,
}

#[derive(Debug, Subcommand)]
enum AlertsCommand {
    /// List alerts (the default)
    #[command(visible_alias = "list")]
    Ls(Ls),
    /// Suppress notifications for some time
    Silence(silence::Silence),
    /// List silences
    Silences(ListFlags),
    /// End silences
    Unsilence(silence::Unsilence),
    /// Set or show the thresholds and log patterns of a service
    Set(set::Set),
}

#[derive(Debug, Args)]
struct Ls {
    /// Include the alerts that were resolved in the last week
    #[arg(short, long)]
    all: bool,
    #[command(flatten)]
    list: ListFlags,
}

impl Alerts {
    /// Runs the subcommand.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        match self.command.unwrap_or(AlertsCommand::Ls(self.list)) {
            AlertsCommand::Ls(ls) => ls.run(&client.allow_stale()).await,
            AlertsCommand::Silence(silence) => silence.run(client).await,
            AlertsCommand::Silences(list) => list.show_matching(client.allow_stale().all::<SilenceView>().await?, &["target", "rule"]),
            AlertsCommand::Unsilence(unsilence) => unsilence.run(client).await,
            AlertsCommand::Set(set) => set.run(client).await,
        }
    }
}

impl Ls {
    /// Prints the open alerts first, and the newest of them first.
    async fn run(self, client: &Client) -> Result<(), Failure> {
        let mut alerts = client.all::<AlertView>().await?;
        let includes_resolved = self.all || self.list.filter.iter().any(|(key, _)| key == "state");
        alerts.retain(|alert| includes_resolved || alert.content.resolved_ms.is_none());
        alerts.sort_by_key(|alert| (alert.content.resolved_ms.is_some(), std::cmp::Reverse(alert.content.opened_ms)));
        if cluster_client::alerts::receivers(client).await?.is_some_and(|names| names.is_empty()) {
            print::status("Alerts are off. Turn them on with `cluster notify add URL`, or see the current problems with `cluster status`.");
        }
        self.list.show_matching(alerts, &["name", "rule", "severity", "state"])
    }
}
