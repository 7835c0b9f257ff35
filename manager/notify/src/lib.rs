//! Formats notifications, and delivers them to webhooks, chat services and mail servers.
//!
//! Names, reasons and log lines are untrusted, so every format carries them as plain text. A channel's
//! URL is a secret, so no error contains it or the body of a response, which could repeat it.

mod destination;
mod http;
mod mail;
mod payload;
mod text;

use std::error::Error;
use std::time::Duration;

use cluster_types::Timestamp;
use cluster_types::alert::{Channel, ChannelKind, DeliveryError, Notification};

pub use self::destination::parse_channel;

/// The time limit of a delivery.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Delivers a notification. `now` is the wall-clock time.
///
/// # Errors
/// The server did not accept the message in time.
pub async fn send(channel: &Channel, notification: &Notification, now: Timestamp) -> Result<(), DeliveryError> {
    let url = destination::parse_url(&String::from_utf8_lossy(channel.url.bytes()))?;
    let deliver = async {
        match channel.kind {
            ChannelKind::Mail => Ok(mail::send(channel, &url, notification).await?),
            _ => http::send(channel, url, notification, now).await,
        }
    };
    tokio::time::timeout(TIMEOUT, deliver).await.map_err(|_| format!("{} did not respond within {} s", channel.host, TIMEOUT.as_secs()))?
}

/// Describes a failed connection by its innermost cause.
fn connection_error(channel: &Channel, error: &(dyn Error + 'static)) -> String {
    let cause = cluster_trust::root_cause(error);
    let hint = if cluster_trust::is_untrusted(&cause) { "; if it has a private CA, add the channel with --ca-file" } else { "" };
    format!("{} cannot be reached: {}{hint}", channel.host, text::shorten(&cause, 200))
}

#[cfg(test)]
mod tests;
