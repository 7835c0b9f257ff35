//! Delivers a notification to an SMTP server.

use cluster_types::alert::{Channel, Notification};
use lettre::message::header::{ContentType, HeaderName, HeaderValue};
use lettre::message::{Mailbox, Mailboxes};
use lettre::transport::smtp::authentication::Credentials;
use lettre::transport::smtp::client::{Certificate, CertificateStore, Tls, TlsParameters};
use lettre::transport::smtp::extension::ClientId;
use lettre::transport::smtp::{self, SUBMISSION_PORT, SUBMISSIONS_PORT};
use lettre::{AsyncSmtpTransport, AsyncTransport as _, Message, Tokio1Executor};
use percent_encoding::percent_decode_str;
use reqwest::Url;

use crate::connection_error;
use crate::text::{Text, shorten};

const FORM: &str = "use 'smtp://USER:PASSWORD@HOST:587?from=ADDRESS&to=ADDRESS', in quotes";

/// The settings in a mail URL.
pub(crate) struct MailSettings {
    from: Mailbox,
    to: Vec<Mailbox>,
    credentials: Option<Credentials>,
    port: u16,
    tls: fn(TlsParameters) -> Tls,
}

impl MailSettings {
    pub(crate) fn parse(url: &Url) -> Result<Self, String> {
        // A plus sign is part of an address here, and does not stand for a space.
        let decode = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
        let credentials = url.password().map(|password| Credentials::new(decode(url.username()), decode(password)));
        let is_implicit_tls = url.scheme() == "smtps" || url.port() == Some(SUBMISSIONS_PORT);
        let mut tls: fn(TlsParameters) -> Tls = match credentials {
            _ if is_implicit_tls => Tls::Wrapper,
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
                ("tls", "none") if !is_implicit_tls => tls = |_| Tls::None,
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

    fn transport(self, host: &str, ca: Option<&str>) -> Result<AsyncSmtpTransport<Tokio1Executor>, smtp::Error> {
        let mut tls = TlsParameters::builder(host.to_owned());
        if let Some(pem) = ca {
            tls = tls.certificate_store(CertificateStore::None).add_root_certificate(Certificate::from_pem(pem.as_bytes())?);
        }
        let builder = AsyncSmtpTransport::<Tokio1Executor>::builder_dangerous(host).port(self.port).tls((self.tls)(tls.build()?));
        let builder = builder.hello_name(ClientId::Domain(self.from.email.domain().to_owned()));
        Ok(self.credentials.into_iter().fold(builder, |builder, credentials| builder.credentials(credentials)).build())
    }
}

pub(crate) async fn send(channel: &Channel, url: &Url, notification: &Notification) -> Result<(), String> {
    let settings = MailSettings::parse(url)?;
    let message = settings.message(notification, channel.includes_output)?;
    let failed = |error: smtp::Error| match error.status() {
        Some(_) => format!("{} rejected the message: {}", channel.host, shorten(&error.to_string(), 200)),
        None => connection_error(channel, &error),
    };
    let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
    settings.transport(host, channel.ca.as_deref()).map_err(failed)?.send(message).await.map(drop).map_err(failed)
}
