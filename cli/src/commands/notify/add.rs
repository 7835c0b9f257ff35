//! `cluster notify add`: tests and adds a channel.

use std::path::{Path, PathBuf};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use clap::Args;
use cluster_api::pb;
use cluster_client::alerts::ChannelView;
use cluster_client::{Client, Failure, call_with_timeout, request_id};
use cluster_types::alert::{ChannelKind, Severity};

use crate::print;
use crate::short_file::read_text;

/// The prefix of a secret in the Standard Webhooks specification.
const SECRET_PREFIX: &str = "whsec_";

/// Arguments of `cluster notify add`.
#[derive(Debug, Args)]
#[command(after_help = "\
URLs:
  Webhook   Any http:// or https:// URL; it receives signed JSON
  Slack     https://hooks.slack.com/services/..., or slack+https://HOST/...
  Discord   https://discord.com/api/webhooks/...
  Telegram  telegram://BOT_TOKEN@CHAT_ID
  ntfy      ntfy://[USER:PASSWORD@]HOST/TOPIC, or ntfy+http://... without TLS
  Mail      smtp://[USER:PASSWORD@]HOST[:PORT]?from=ADDRESS&to=ADDRESS, or smtps://...

Examples:
  # Send alerts to a phone
  cluster notify add ntfy://ntfy.example.com/alerts

  # Tell a team about the alerts and the releases of its stack
  cluster notify add --stack shop --events alert,deploy https://hooks.slack.com/services/T0/B0/KEY

  # Let an outside monitor notice when the whole cluster is down
  cluster notify add --heartbeat https://monitor.example.com/ping/1234")]
pub(crate) struct Add {
    /// Destination, or - to read it from standard input. It is stored as a secret
    url: String,
    /// Name of the channel [default: its type]
    #[arg(long)]
    name: Option<String>,
    /// Lowest severity to send: warning or critical
    #[arg(long, value_name = "SEVERITY", default_value = "warning")]
    min_severity: Severity,
    /// Send only what concerns this stack, or those that match a pattern such as 'pr-*' [default: everything
    /// but previews]
    #[arg(long, value_name = "NAME")]
    stack: Vec<String>,
    /// What to send: alert, deploy (the result of each release), or both [default: alert]
    #[arg(long, value_name = "KIND", value_delimiter = ',', value_parser = ["alert", "deploy"], hide_possible_values = true)]
    events: Vec<String>,
    /// Include the output of containers, which may contain secrets
    #[arg(long)]
    include_output: bool,
    /// Request the URL every minute instead of sending alerts to it
    #[arg(long, conflicts_with_all = ["min_severity", "include_output", "secret_file", "stack", "events"])]
    heartbeat: bool,
    /// File with the secret that signs a webhook, as whsec_BASE64 [default: a new secret]
    #[arg(long, value_name = "FILE")]
    secret_file: Option<PathBuf>,
    /// File with the CA certificate of the server [default: the managers' trust stores]
    #[arg(long, value_name = "FILE")]
    ca_file: Option<PathBuf>,
}

impl Add {
    /// Adds the channel, and prints its name.
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let signing_key = self.secret_file.as_deref().map_or_else(|| Ok(rand::random::<[u8; 32]>().to_vec()), read_signing_key)?;
        let request = pb::AddChannelRequest {
            stacks: self.stack,
            events: self.events,
            request_id: request_id(),
            name: self.name.unwrap_or_default(),
            url: if self.url == "-" { read_text(Path::new("-"))? } else { self.url },
            is_heartbeat: self.heartbeat,
            signing_key: signing_key.clone(),
            ca: self.ca_file.as_deref().map(read_text).transpose()?,
            min_severity: self.min_severity.word().to_owned(),
            includes_output: self.include_output,
        };
        let ChannelView { name, content, .. } = call_with_timeout(client.alerting().add_channel(request)).await?.try_into()?;
        print::status(&match self.heartbeat {
            true => format!("{} responded. The leader now requests this URL every minute.", content.host),
            false if content.events == ["deploy"] => {
                format!("{} accepted a test message, and gets the result of each release.", content.host)
            }
            false => format!("{} accepted a test message. Alerts are on; see `cluster alerts`.", content.host),
        });
        if content.kind == ChannelKind::Webhook.word() && self.secret_file.is_none() {
            print::status(&format!("The signing secret is shown only once: {SECRET_PREFIX}{}", BASE64_STANDARD.encode(signing_key)));
        }
        print::data(&format!("{name}\n"))
    }
}

fn read_signing_key(path: &Path) -> Result<Vec<u8>, Failure> {
    BASE64_STANDARD.decode(read_text(path)?.trim_start_matches(SECRET_PREFIX)).map_err(|_| {
        Failure::usage(format!("{} does not hold a secret in base64", path.display())).fix("create one: openssl rand -base64 32")
    })
}
