//! The destinations of notifications.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::Severity;
use crate::route::words;
use crate::{Payload, Timestamp, Version};

/// The protocol of a channel.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum ChannelKind {
    /// JSON with a Standard Webhooks signature.
    #[default]
    Webhook,
    /// An incoming webhook of Slack.
    Slack,
    /// A webhook of Discord.
    Discord,
    /// A Telegram bot.
    Telegram,
    /// A topic on an ntfy server.
    Ntfy,
    /// An SMTP server.
    Mail,
    /// An outside monitor, which receives no alerts but a request every minute.
    Heartbeat,
}

words!(ChannelKind, "channel type": Webhook = "webhook", Slack = "slack", Discord = "discord", Telegram = "telegram", Ntfy = "ntfy", Mail = "mail", Heartbeat = "heartbeat");

/// A destination of notifications.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Channel {
    /// The protocol.
    pub kind: ChannelKind,
    /// The URL, which is a secret and is never sent to clients.
    pub url: Payload,
    /// The URL's host, for display.
    pub host: String,
    /// The key that signs the requests of a webhook.
    pub signing_key: Payload,
    /// The CA certificates (PEM) that verify the server. If absent, the host's trust store is used.
    pub ca: Option<String>,
    /// The lowest severity that the channel receives.
    pub min_severity: Severity,
    /// Whether messages include the output of containers.
    pub includes_output: bool,
    /// Set while deliveries fail.
    pub failure: Option<DeliveryFailure>,
    /// The patterns of the stacks that the channel is about. If there are none, it is about the whole
    /// cluster except for previews.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stacks: Vec<String>,
    /// Whether the channel receives no alerts.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub omits_alerts: bool,
    /// Set if the channel receives the results of releases. It has those up to this log index.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub releases_after: Option<Version>,
}

/// A series of failed deliveries.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DeliveryFailure {
    /// The time of the first failure.
    pub since: Timestamp,
    /// The reason for the last failure.
    pub reason: String,
}

/// A failed delivery.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeliveryError {
    /// The reason, without secrets.
    pub reason: String,
    /// The delay that the server has asked for.
    pub retry_after: Option<Duration>,
    /// Whether some recipients have received the message, so that it must not be sent again.
    pub is_partial: bool,
}

impl From<String> for DeliveryError {
    fn from(reason: String) -> Self {
        Self { reason, retry_after: None, is_partial: false }
    }
}

impl Channel {
    /// Returns whether the channel receives alerts of a severity.
    #[must_use]
    pub fn receives(&self, severity: Severity) -> bool {
        self.kind != ChannelKind::Heartbeat && !self.omits_alerts && severity >= self.min_severity
    }
}
