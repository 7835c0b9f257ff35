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

/// The pauses before the attempts to reach deferred recipients, in minutes. Greylisting lasts for about five.
const DEFERRAL_MINUTES: [u64; 7] = [1, 2, 3, 5, 10, 15, 30];

/// The recipients of a mail that its server has refused for now, while it has accepted the others.
#[derive(Default)]
pub struct Deferred(Vec<lettre::message::Mailbox>);

impl Deferred {
    /// Returns whether nobody is left.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Sends the message to these recipients alone, for about an hour and while `is_wanted` holds.
    ///
    /// # Errors
    /// The last attempt has failed.
    pub async fn retry(
        mut self,
        channel: &Channel,
        notification: &Notification,
        is_wanted: impl Fn() -> bool,
    ) -> Result<(), DeliveryError> {
        let mut result = Ok(());
        for minutes in DEFERRAL_MINUTES {
            tokio::time::sleep(Duration::from_secs(60 * minutes)).await;
            if self.is_empty() || !is_wanted() {
                break;
            }
            result = send_to(channel, notification, Timestamp::default(), &mut self).await;
        }
        result
    }
}

/// Delivers a notification. `now` is the wall-clock time.
///
/// # Errors
/// The server did not accept the message in time.
pub async fn send(channel: &Channel, notification: &Notification, now: Timestamp) -> Result<(), DeliveryError> {
    send_to(channel, notification, now, &mut Deferred::default()).await
}

/// Delivers a notification like [`send`], and updates `deferred`. If that is not empty, only its recipients are tried.
///
/// # Errors
/// The server did not accept the message in time.
pub async fn send_to(channel: &Channel, notification: &Notification, now: Timestamp, deferred: &mut Deferred) -> Result<(), DeliveryError> {
    let url = destination::parse_url(&String::from_utf8_lossy(channel.url.bytes()))?;
    let is_test = notification.alerts.is_empty() && notification.release.is_none();
    let (limit, delivered) = match channel.kind {
        ChannelKind::Mail => {
            let limit = if is_test { TEST_MAIL_TIMEOUT } else { MAIL_TIMEOUT };
            (limit, timeout(limit, mail::send(channel, &url, notification, is_test, &mut deferred.0)).await)
        }
        _ => (TIMEOUT, timeout(TIMEOUT, http::send(channel, url, notification, now)).await),
    };
    delivered.map_err(|_| format!("{} did not respond within {} s", channel.host, limit.as_secs()))?
}

/// Describes a failed connection by its innermost cause.
fn connection_error(channel: &Channel, error: &(dyn Error + 'static)) -> String {
    let cause = cluster_trust::root_cause(error);
    let hint = match channel.kind {
        _ if cluster_trust::is_untrusted(&cause) => "; if it has a private CA, add the channel with --ca-file",
        ChannelKind::Mail if cluster_trust::lacks_tls(&cause) => "; if this port uses STARTTLS, write smtp:// instead of smtps://",
        _ => "",
    };
    format!("{} cannot be reached: {}{hint}", channel.host, text::shorten(&cause, 200))
}

#[cfg(test)]
mod tests;
