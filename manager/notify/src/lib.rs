//! Formats notifications, and delivers them to webhooks, chat services and mail servers.
//!
//! Names, reasons and log lines are untrusted, so every format carries them as plain text. A channel's
//! URL is a secret, so its parts are removed from the reasons that servers give.

mod destination;
mod http;
mod mail;
mod payload;
mod reason;
mod text;

use std::error::Error;
use std::time::Duration;

use cluster_types::Timestamp;
use cluster_types::alert::{Channel, ChannelKind, DeliveryError, Notification};
use tokio::time::timeout;

pub use self::destination::parse_channel;

/// The time limit of a delivery.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The time limit of a mail. A server may take long to acknowledge a message that it has delivered already, and
/// each retry would deliver another copy.
const MAIL_TIMEOUT: Duration = Duration::from_secs(180);
/// The time limit of a test mail, which must end before the request that waits for it.
const TEST_MAIL_TIMEOUT: Duration = Duration::from_secs(14);

/// Delivers a notification. `now` is the wall-clock time.
///
/// # Errors
/// The server did not accept the message in time.
pub async fn send(channel: &Channel, notification: &Notification, now: Timestamp) -> Result<(), DeliveryError> {
    let url = destination::parse_url(&String::from_utf8_lossy(channel.url.bytes()))?;
    let is_test = notification.alerts.is_empty() && notification.release.is_none();
    let (limit, delivered) = match channel.kind {
        ChannelKind::Mail => {
            let limit = if is_test { TEST_MAIL_TIMEOUT } else { MAIL_TIMEOUT };
            (limit, timeout(limit, mail::send(channel, &url, notification, is_test)).await)
        }
        _ => (TIMEOUT, timeout(TIMEOUT, http::send(channel, url, notification, now)).await),
    };
    delivered.map_err(|_| format!("{} did not respond within {} s", channel.host, limit.as_secs()))?
}

/// Describes a failed connection by its innermost cause.
fn connection_error(channel: &Channel, error: &(dyn Error + 'static)) -> String {
    let cause = cluster_trust::root_cause(error);
    let hint = if cluster_trust::is_untrusted(&cause) { "; if it has a private CA, add the channel with --ca-file" } else { "" };
    format!("{} cannot be reached: {}{hint}", channel.host, text::shorten(&cause, 200))
}

#[cfg(test)]
mod tests;
