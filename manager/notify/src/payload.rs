//! The JSON that each kind of HTTP channel receives.

use cluster_types::alert::{Alert, Channel, ChannelKind, Notification, Severity};
use cluster_types::release::{Release, ReleaseState};
use cluster_types::{Named, NamedId};
use reqwest::Url;
use serde_json::{Value, json};

use crate::destination::{ntfy_topic, parameter};
use crate::text::{Text, link, release, shorten, time};

const DISCORD_MAX_BYTES: usize = 2_000;
/// A length that Slack, Telegram and ntfy all accept.
const CHAT_MAX_BYTES: usize = 3_500;
const DISCORD_SUPPRESS_EMBEDS: u32 = 1 << 2;

/// Returns the body of the request, or `None` if it has none.
pub(crate) fn body(channel: &Channel, url: &Url, notification: &Notification) -> Option<Value> {
    let text = Text::of(notification, channel.includes_output);
    let chat = shorten(&text.whole(), CHAT_MAX_BYTES);
    Some(match channel.kind {
        ChannelKind::Heartbeat | ChannelKind::Mail => return None,
        ChannelKind::Slack => {
            let escaped = without_mentions(&chat).replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
            json!({ "text": escaped, "mrkdwn": false, "link_names": false, "unfurl_links": false, "unfurl_media": false })
        }
        ChannelKind::Discord => {
            // An escaped `#` would break the link, which has no other special characters.
            let link = link(notification).unwrap_or_default();
            let (rest, link) = chat.strip_suffix(&link).map_or((chat.as_str(), ""), |rest| (rest, link.as_str()));
            let content = shorten(&(escape_markdown(rest) + link), DISCORD_MAX_BYTES);
            json!({ "content": content, "allowed_mentions": { "parse": [] }, "flags": DISCORD_SUPPRESS_EMBEDS })
        }
        ChannelKind::Telegram => {
            json!({ "chat_id": parameter(url, "chat_id"), "text": without_mentions(&chat), "link_preview_options": { "is_disabled": true } })
        }
        ChannelKind::Ntfy => {
            let (priority, tag) = match severity(notification) {
                Some(Severity::Critical) => (5, "rotating_light"),
                Some(Severity::Warning) => (3, "warning"),
                None => (3, "white_check_mark"),
            };
            json!({ "topic": ntfy_topic(url), "title": text.title, "message": shorten(&text.body, CHAT_MAX_BYTES), "priority": priority, "tags": [tag] })
        }
        ChannelKind::Webhook => json!({
            "type": if notification.release.is_some() { "release" } else if notification.alerts.is_empty() { "test" } else { "alerts" },
            "release": release(notification).map(|(named, release)| release_json(named, release)),
            "id": notification.id,
            "cluster": notification.cluster,
            "title": text.title,
            "message": text.body,
            "link": link(notification),
            "alerts": Vec::from_iter(notification.alerts.iter().map(|(id, alert)| alert_json(*id, alert, channel.includes_output))),
        }),
    })
}

/// Returns the highest severity of the open alerts. A failed release counts as a warning.
fn severity(notification: &Notification) -> Option<Severity> {
    let has_failed = release(notification).is_some_and(|(_, release)| release.result.state != ReleaseState::Succeeded);
    let open = notification.alerts.iter().filter(|(_, alert)| alert.resolved.is_none()).map(|(_, alert)| alert.problem.severity);
    open.chain(has_failed.then_some(Severity::Warning)).max()
}

fn release_json(named: &Named, release: &Release) -> Value {
    json!({
        "stack": release.stack,
        "number": release.number,
        "origin": release.origin.to_string(),
        "commit": release.commit,
        "author": named.author.by,
        "message": named.author.message,
        "state": release.result.state.outcome().word(),
        "service": release.result.service,
        "reason": release.result.reason,
        "notes": release.result.notes,
    })
}

fn alert_json(id: NamedId, alert: &Alert, includes_output: bool) -> Value {
    let problem = &alert.problem;
    json!({
        "id": id.to_string(),
        "state": if alert.resolved.is_some() { "resolved" } else { "open" },
        "severity": problem.severity.word(),
        "rule": problem.rule.word(),
        "kind": problem.kind,
        "name": problem.name,
        "summary": problem.summary,
        "details": problem.details,
        "output": includes_output.then_some(&problem.output),
        "next": problem.next,
        "opened_at": time(alert.opened).to_string(),
        "resolved_at": alert.resolved.map(|at| time(at).to_string()),
    })
}

/// Telegram and the services that imitate Slack find mentions even in plain text, so an invisible
/// character follows each `@` that starts a word. One within a word, as in `VOLUME@NODE`, mentions nobody.
fn without_mentions(text: &str) -> String {
    let after = |at: usize| text[..at].ends_with(|it: char| it.is_ascii_alphanumeric());
    text.char_indices()
        .flat_map(|(at, character)| [character].into_iter().chain((character == '@' && !after(at)).then_some('\u{2060}')))
        .collect()
}

fn escape_markdown(text: &str) -> String {
    text.chars().flat_map(|character| r"\*_~`|<>[]#".contains(character).then_some('\\').into_iter().chain([character])).collect()
}
