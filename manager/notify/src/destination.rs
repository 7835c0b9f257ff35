//! Parses the URL of a channel, and determines its type.

use cluster_types::alert::{Channel, ChannelKind};
use reqwest::Url;

use crate::mail::MailSettings;

const MAX_URL_BYTES: usize = 2_048;

/// Returns the channel for a URL, with default settings.
///
/// # Errors
/// The URL is not valid. The message does not repeat it.
pub fn parse_channel(text: &str, is_heartbeat: bool) -> Result<Channel, String> {
    let text = text.trim_start_matches('\u{feff}').trim();
    if text.len() > MAX_URL_BYTES || text.contains(char::is_control) {
        return Err(format!("the URL must be one line of at most {MAX_URL_BYTES} bytes"));
    }
    let (scheme, rest) = text.split_once("://").ok_or("the URL must start with a scheme such as https:// or smtp://")?;
    let (kind, url) = match (expand(&scheme.to_ascii_lowercase(), rest)?, is_heartbeat) {
        ((None, url), true) => (ChannelKind::Heartbeat, url),
        ((Some(_), _), true) => return Err("a heartbeat needs an http:// or https:// URL".to_owned()),
        ((kind, url), false) => (kind.unwrap_or_else(|| kind_by_host(&url)), url),
    };
    match kind {
        ChannelKind::Mail => drop(MailSettings::parse(&url)?),
        ChannelKind::Ntfy if ntfy_topic(&url).is_empty() => return Err("the URL has no topic: use ntfy://HOST/TOPIC".to_owned()),
        ChannelKind::Telegram if parameter(&url, "chat_id").is_none() => return Err(TELEGRAM_FORM.to_owned()),
        _ => {}
    }
    let host = url.host_str().ok_or("the URL has no host")?;
    let host = url.port().map_or_else(|| host.to_owned(), |port| format!("{host}:{port}"));
    Ok(Channel { kind, host, url: String::from(url).into_bytes().into(), ..Channel::default() })
}

const TELEGRAM_FORM: &str = "the URL names no chat: use telegram://BOT_TOKEN@CHAT_ID";

/// Returns the type that a scheme selects, if any, and the URL to call.
fn expand(scheme: &str, rest: &str) -> Result<(Option<ChannelKind>, Url), String> {
    let (kind, url) =
        match scheme.split_once('+').unwrap_or(("", scheme)) {
            ("", "http" | "https") => (None, format!("{scheme}://{rest}")),
            ("", "smtp" | "smtps") => (Some(ChannelKind::Mail), format!("{scheme}://{rest}")),
            ("", "ntfy" | "ntfys") => (Some(ChannelKind::Ntfy), format!("https://{rest}")),
            ("", "telegram") => {
                let (token, chat) = rest.split_once('@').ok_or(TELEGRAM_FORM)?;
                (Some(ChannelKind::Telegram), format!("https://api.telegram.org/bot{token}/sendMessage?chat_id={chat}"))
            }
            (kind @ ("webhook" | "slack" | "discord" | "telegram" | "ntfy"), web @ ("http" | "https")) => {
                (Some(kind.parse()?), format!("{web}://{rest}"))
            }
            _ => return Err(
                "the URL's scheme is not known: use http, https, ntfy, telegram, smtp, smtps, or a type and a scheme such as slack+https"
                    .to_owned(),
            ),
        };
    Ok((kind, parse_url(&url)?))
}

fn kind_by_host(url: &Url) -> ChannelKind {
    match url.host_str().unwrap_or_default() {
        "hooks.slack.com" | "hooks.slack-gov.com" => ChannelKind::Slack,
        "discord.com" | "discordapp.com" | "canary.discord.com" | "ptb.discord.com" => ChannelKind::Discord,
        "api.telegram.org" => ChannelKind::Telegram,
        "ntfy.sh" => ChannelKind::Ntfy,
        _ => ChannelKind::Webhook,
    }
}

pub(crate) fn parse_url(text: &str) -> Result<Url, String> {
    Url::parse(text).map_err(|error| format!("the URL is not valid: {error}; in a password, write / as %2F, # as %23 and ? as %3F"))
}

pub(crate) fn ntfy_topic(url: &Url) -> &str {
    url.path().trim_end_matches('/').rsplit('/').next().unwrap_or_default()
}

/// Returns a query parameter, unless it is missing or empty.
pub(crate) fn parameter(url: &Url, name: &str) -> Option<String> {
    url.query_pairs().find(|(key, value)| key == name && !value.is_empty()).map(|(_, value)| value.into_owned())
}
