//! `cluster notify`: manages the channels that receive alerts.

mod add;

use clap::Subcommand;
use cluster_api::pb;
use cluster_client::alerts::ChannelView;
use cluster_client::{Client, Exit, Failure, call_with_timeout, request_id};

use super::batch::{BatchResults, remove_each};
use crate::print;
use crate::render::output::ListFlags;

/// Subcommands of `cluster notify`.
#[derive(Debug, Subcommand)]
pub(crate) enum Notify {
    /// Send a test message to a URL, and then all alerts
    #[command(alias = "create")]
    Add(add::Add),
    /// List channels
    #[command(visible_alias = "list")]
    Ls(ListFlags),
    /// Remove channels; removing the last one turns alerts off
    #[command(visible_alias = "remove")]
    Rm {
        /// Channel names or IDs
        #[arg(required = true, value_name = "CHANNEL")]
        channels: Vec<String>,
    },
    /// Send a test message
    Test {
        /// Channel names or IDs [default: all channels]
        #[arg(value_name = "CHANNEL")]
        channels: Vec<String>,
    },
}

impl Notify {
    /// Runs the subcommand.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let remove = async |reference| {
            call_with_timeout(client.alerting().remove_channel(pb::RemoveNamedRequest { reference, request_id: request_id() }))
                .await
                .map(drop)
        };
        match self {
            Self::Add(add) => add.run(client).await,
            Self::Ls(list) => list.show_matching(client.allow_stale().all::<ChannelView>().await?, &["name", "type"]),
            Self::Rm { channels } => remove_each::<ChannelView>(client, channels, remove).await,
            Self::Test { channels } => test(client, channels).await,
        }
    }
}

/// Tests each channel, and prints the names of those that accepted the message.
async fn test(client: &Client, mut channels: Vec<String>) -> Result<(), Failure> {
    if channels.is_empty() {
        channels.extend(client.all::<ChannelView>().await?.into_iter().map(|channel| channel.name));
    }
    if channels.is_empty() {
        return Err(Failure::new("E0401", "there is no channel to test").exit(Exit::NotFound).fix("add one: cluster notify add URL"));
    }
    let mut results = BatchResults::default();
    for reference in channels {
        let request = pb::TestChannelRequest { reference, request_id: request_id() };
        if let Some(channel) = results.record(call_with_timeout(client.alerting().test_channel(request)).await) {
            print::data(&format!("{}\n", channel.name))?;
        }
    }
    results.finish()
}
