//! Delivers a notification to an SMTP server.

mod connection;

use std::time::Duration;

use cluster_types::alert::{Channel, DeliveryError, Notification};
use lettre::Message;
use lettre::message::header::{ContentType, HeaderName, HeaderValue};
use lettre::message::{Mailbox, Mailboxes};
use lettre::transport::smtp::authentication::{Credentials, DEFAULT_MECHANISMS};
use lettre::transport::smtp::client::AsyncSmtpConnection;
use lettre::transport::smtp::commands::{Data, Mail, Rcpt};
use lettre::transport::smtp::extension::{ClientId, Extension, MailBodyParameter, MailParameter};
use lettre::transport::smtp::{self, SUBMISSION_PORT, SUBMISSIONS_PORT};
use percent_encoding::percent_decode_str;
use reqwest::Url;

use self::connection::{Server, Tls};
use crate::text::Text;
use crate::{connection_error, reason};

const QUIT_TIMEOUT: Duration = Duration::from_secs(1);
const FORM: &str = "use 'smtp://USER:PASSWORD@HOST:587?from=ADDRESS&to=ADDRESS', in quotes";

/// A recipient that the server has refused, and its reason.
struct Refusal {
    to: Mailbox,
    error: smtp::Error,
}

/// The settings in a mail URL.
pub(crate) struct MailSettings {
    from: Mailbox,
    to: Vec<Mailbox>,
    credentials: Option<Credentials>,
    port: u16,
    tls: Tls,
}

impl MailSettings {
    pub(crate) fn parse(url: &Url) -> Result<Self, String> {
        // A plus sign is part of an address here, and does not stand for a space.
        let decode = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
        let credentials = url.password().map(|password| Credentials::new(decode(url.username()), decode(password)));
        let is_implicit_tls = url.scheme() == "smtps" || url.port() == Some(SUBMISSIONS_PORT);
        let mut tls = match credentials {
            _ if is_implicit_tls => Tls::Implicit,
            Some(_) => Tls::Required,
            None => Tls::Opportunistic,
        };
        let (mut from, mut to) = (None, Vec::new());
        for pair in url.query().unwrap_or_default().split_terminator('&') {
            let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
            let invalid = |_| format!("`{key}` is not a mail address: {FORM}");
            match (key, value) {
                ("from", _) => from = Some(decode(value).parse::<Mailbox>().map_err(invalid)?),
                ("to", _) => to.extend(decode(value).parse::<Mailboxes>().map_err(invalid)?),
                ("tls", "none") if !is_implicit_tls => tls = Tls::None,
                _ => return Err(format!("the URL has a parameter other than from, to and tls=none: {FORM}")),
            }
        }
        let first = to.first().cloned().ok_or_else(|| format!("the URL names no recipient: {FORM}"))?;
        let from = from.or_else(|| decode(url.username()).parse().ok()).unwrap_or(first);
        let port = url.port().unwrap_or(if is_implicit_tls { SUBMISSIONS_PORT } else { SUBMISSION_PORT });
        Ok(Self { from, to, credentials, port, tls })
    }

    pub(crate) fn message(&self, notification: &Notification, includes_output: bool) -> Result<Message, String> {
        let text = Text::of(notification, includes_output);
        // A mail program would decode `=?` as the start of an encoded word.
        let builder = Message::builder().from(self.from.clone()).subject(text.title.replace("=?", "= ?")).header(ContentType::TEXT_PLAIN);
        let builder = builder.message_id(Some(format!("<{}@{}>", notification.id, self.from.email.domain())));
        let builder = builder.raw_header(HeaderValue::new(HeaderName::new_from_ascii_str("Auto-Submitted"), "auto-generated".to_owned()));
        self.to.iter().fold(builder, |builder, to| builder.to(to.clone())).body(text.whole()).map_err(|error| error.to_string())
    }

    /// Logs in and names the sender and the recipients. Returns those that the server has refused.
    async fn begin(&self, connection: &mut AsyncSmtpConnection, to: &[Mailbox], content: &[u8]) -> Result<Vec<Refusal>, smtp::Error> {
        if let Some(credentials) = &self.credentials {
            connection.auth(DEFAULT_MECHANISMS, credentials).await?;
        }
        let has_unicode = self.to.iter().chain([&self.from]).any(|mailbox| !mailbox.email.to_string().is_ascii());
        let options = [
            (has_unicode, Extension::SmtpUtfEight, MailParameter::SmtpUtfEight),
            (!content.is_ascii(), Extension::EightBitMime, MailParameter::Body(MailBodyParameter::EightBitMime)),
        ];
        let options =
            options.into_iter().filter(|(is_needed, feature, _)| *is_needed && connection.server_info().supports_feature(*feature));
        let sender = Mail::new(Some(self.from.email.clone()), options.map(|(.., option)| option).collect());
        connection.command(sender).await?;
        let mut refused = Vec::new();
        for to in to {
            match connection.command(Rcpt::new(to.email.clone(), Vec::new())).await {
                Err(error) if error.status().is_some() => refused.push(Refusal { to: to.clone(), error }),
                accepted => drop(accepted?),
            }
        }
        Ok(refused)
    }
}

/// Sends a message to the recipients that the server accepts. A test must reach all of them, or none.
///
/// `deferred` holds the recipients that the server has refused for now, although others have got the message.
/// If it has any already, only they are tried.
pub(crate) async fn send(
    channel: &Channel,
    url: &Url,
    notification: &Notification,
    is_test: bool,
    deferred: &mut Vec<Mailbox>,
) -> Result<(), DeliveryError> {
    let settings = MailSettings::parse(url)?;
    let to = if deferred.is_empty() { settings.to.clone() } else { deferred.clone() };
    let content = settings.message(notification, channel.includes_output)?.formatted();
    let rejected = |what: &str, text: &str| format!("{} rejected {what}: {}", channel.host, reason::without(text, url.password()));
    let failed = |error: &(dyn std::error::Error + 'static)| match error.downcast_ref::<smtp::Error>() {
        Some(error) if error.status().is_some() => rejected("the message", &error.to_string()),
        Some(error) if error.is_client() => format!("{} cannot be used: {}", channel.host, cluster_trust::root_cause(error)),
        _ => connection_error(channel, error),
    };
    let (host, hello) = (url.host_str().unwrap_or_default(), ClientId::Domain(settings.from.email.domain().to_owned()));
    let server = Server { host: host.trim_matches(['[', ']']), port: settings.port, tls: settings.tls, ca: channel.ca.as_deref() };
    let mut connection = server.connect(&hello).await.map_err(|error| failed(&*error))?;
    let refused = settings.begin(&mut connection, &to, &content).await.map_err(|error| failed(&error))?;
    let is_sent = refused.is_empty() || !is_test && refused.len() < to.len();
    if is_sent {
        connection.command(Data).await.map_err(|error| failed(&error))?;
        connection.message(&content).await.map_err(|error| failed(&error))?;
    }
    if is_sent || !deferred.is_empty() {
        *deferred = refused.iter().filter(|refusal| refusal.error.is_transient()).map(|refusal| refusal.to.clone()).collect();
    }
    // A slow or missing response to QUIT does not make the delivery fail.
    let _ = tokio::time::timeout(QUIT_TIMEOUT, connection.quit()).await;
    if refused.is_empty() {
        return Ok(());
    }
    let others = if is_sent { "; the other recipients got the message" } else { "" };
    let reasons: Vec<String> = refused.iter().map(|Refusal { to, error }| format!("{}: {error}", to.email)).collect();
    let reason = rejected(&format!("{} of {} recipients", refused.len(), to.len()), &reasons.join("; ")) + others;
    Err(DeliveryError { reason, retry_after: None, is_partial: is_sent })
}

#[cfg(test)]
mod tests;
