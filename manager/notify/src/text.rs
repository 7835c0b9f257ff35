//! The title and the body of a message, as plain text.

use cluster_types::alert::{Alert, Notification};
use cluster_types::release::{Release, ReleaseState};
use cluster_types::{Named, Timestamp};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

/// Chat services give `_` a meaning, so it is escaped too.
const ESCAPED_IN_LINKS: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.');

/// A message for people.
pub(crate) struct Text {
    /// One line.
    pub(crate) title: String,
    pub(crate) body: String,
}

impl Text {
    pub(crate) fn of(notification: &Notification, includes_output: bool) -> Self {
        let (title, mut lines) = match notification.alerts.as_slice() {
            _ if let Some((named, release)) = release(notification) => describe_release(named, release),
            [] => ("Test: notifications work".to_owned(), vec!["Alerts from this cluster will arrive here.".to_owned()]),
            [(_, alert)] => (headline(alert), describe(alert, includes_output)),
            alerts => {
                let open = alerts.iter().filter(|(_, alert)| alert.resolved.is_none()).count();
                let lines = alerts.iter().map(|(_, alert)| format!("- {}", headline(alert))).chain(["Next: cluster alerts".to_owned()]);
                (format!("Alerts: {open} open, {} resolved", alerts.len() - open), lines.collect())
            }
        };
        lines.extend(link(notification).map(|link| format!("Dashboard: {link}")));
        let body = lines.iter().map(|line| printable(line)).collect::<Vec<_>>().join("\n");
        Self { title: shorten(&printable(&format!("[{}] {title}", notification.cluster)), 250), body }
    }

    pub(crate) fn whole(&self) -> String {
        format!("{}\n{}", self.title, self.body)
    }
}

/// Returns the address of the dashboard's page for the object of a message, or for all alerts.
pub(crate) fn link(notification: &Notification) -> Option<String> {
    let page = match notification.alerts.as_slice() {
        _ if let Some((_, release)) = release(notification) => format!("stacks/{}", utf8_percent_encode(&release.stack, ESCAPED_IN_LINKS)),
        [(_, Alert { problem, .. })] if ["service", "node", "volume"].contains(&problem.kind.as_str()) => {
            format!("{}s/{}", problem.kind, utf8_percent_encode(&problem.name, ESCAPED_IN_LINKS))
        }
        _ => "alerts".to_owned(),
    };
    Some(format!("{}/#/{page}", notification.dashboard.as_ref()?))
}

/// Returns the release whose result a message reports.
pub(crate) fn release(notification: &Notification) -> Option<(&Named, &Release)> {
    notification.release.as_deref().and_then(|named| Some((named, named.content.release()?)))
}

fn describe_release(named: &Named, release: &Release) -> (String, Vec<String>) {
    let (stack, result) = (&release.stack, &release.result);
    let facts =
        [("Message", named.author.message.as_str()), ("Commit", &release.commit), ("Failed", &result.service), ("Reason", &result.reason)];
    let mut lines = vec![format!("A {} by {}.", release.origin, named.author.by)];
    lines.extend(facts.iter().filter(|(_, text)| !text.is_empty()).map(|(label, text)| format!("{label}: {text}")));
    lines.extend(result.notes.iter().map(|note| format!("- {note}")));
    lines.extend((result.state != ReleaseState::Succeeded).then(|| format!("Next: cluster history -p {stack} {}", release.number)));
    (format!("{}: release {} of {stack}", result.state.outcome().word().to_uppercase(), release.number), lines)
}

fn headline(alert: &Alert) -> String {
    let state = if alert.resolved.is_some() { "resolved" } else { alert.problem.severity.word() };
    format!("{}: {}", state.to_uppercase(), alert.problem.summary)
}

fn describe(alert: &Alert, includes_output: bool) -> Vec<String> {
    let (problem, minute) = (&alert.problem, |at| time(at).strftime("%F %R UTC"));
    if let Some(resolved) = alert.resolved {
        return vec![format!("The alert was open from {} to {}.", minute(alert.opened), minute(resolved))];
    }
    let mut lines: Vec<String> = problem.details.iter().map(|detail| format!("- {detail}")).collect();
    lines.extend([format!("Open since: {}", minute(alert.opened)), format!("Next: {}", problem.next)]);
    lines.extend(problem.output.lines().filter(|_| includes_output).map(|line| format!("| {line}")));
    lines
}

pub(crate) fn time(at: Timestamp) -> jiff::Timestamp {
    i64::try_from(at.0 / 1_000).ok().and_then(|seconds| jiff::Timestamp::from_second(seconds).ok()).unwrap_or_default()
}

/// Replaces the characters that break lines, control terminals or reorder text.
pub(crate) fn printable(line: &str) -> String {
    line.replace(|character: char| character.is_control() || matches!(character, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}'), " ")
}

/// Shortens a text to a number of bytes. No service counts more characters than there are bytes.
pub(crate) fn shorten(text: &str, bytes: usize) -> String {
    if text.len() <= bytes { text.to_owned() } else { format!("{}…", &text[..text.floor_char_boundary(bytes - '…'.len_utf8())]) }
}
