//! Events of alerts, notification channels and silences.

use cluster_types::alert::{Alert, Channel};
use cluster_types::{Named, NamedContent};

use super::{EventDetails, reason_suffix};
use crate::base::age::age;

/// Returns the name that the event is about, and its description.
pub(super) fn describe(named: &Named, before: Option<&Named>, is_gone: bool) -> (String, Option<EventDetails>) {
    let before = before.map(|named| &named.content);
    let details = match &named.content {
        NamedContent::Alert(alert) => {
            return (alert.problem.name.clone(), of_alert(alert, before.and_then(NamedContent::alert)).filter(|_| !is_gone));
        }
        _ if is_gone => Some(EventDetails::new("remove", "removed")),
        NamedContent::Channel(channel) => of_channel(channel, before.and_then(NamedContent::channel)),
        NamedContent::Silence(silence) => {
            let (target, length) = (silence.target.as_deref().unwrap_or("everything"), age(named.meta.created, silence.until));
            Some(EventDetails::new("create", format!("silences {target} for {length}{}", reason_suffix(&named.author.message))))
        }
        _ => None,
    };
    (named.name.clone(), details)
}

fn of_alert(alert: &Alert, before: Option<&Alert>) -> Option<EventDetails> {
    let problem = &alert.problem;
    let (action, verb) = match before {
        None => ("open", "opened"),
        Some(before) if before.resolved != alert.resolved => ("resolve", "resolved"),
        Some(before) if (before.problem.severity, before.problem.revision) != (problem.severity, problem.revision) => ("update", "changed"),
        Some(_) => return None,
    };
    let details = EventDetails::new(action, format!("{verb}: {}", problem.summary));
    let details = details.with("rule", problem.rule.word()).with("severity", problem.severity.word());
    Some(
        ["service", "node"]
            .into_iter()
            .filter(|kind| *kind == problem.kind)
            .fold(details, |details, kind| details.with(kind, &problem.name)),
    )
}

fn of_channel(channel: &Channel, before: Option<&Channel>) -> Option<EventDetails> {
    match (before.map(|before| before.failure.is_some()), &channel.failure) {
        (None, _) => Some(EventDetails::new("create", format!("created for {} at {}", channel.kind.word(), channel.host))),
        (Some(false), Some(failure)) => Some(EventDetails::new("fail", format!("cannot deliver: {}", failure.reason))),
        (Some(true), None) => Some(EventDetails::new("update", "delivers again")),
        (Some(_), _) => None,
    }
}
