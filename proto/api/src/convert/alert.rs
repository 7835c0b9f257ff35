//! Conversions for problems, alerts, channels and silences. A channel's URL and key are never included.

use cluster_types::alert::{Alert, Channel, Problem, Rule, Silence};

use crate::pb;

impl From<Problem> for pb::Problem {
    fn from(problem: Problem) -> Self {
        let Problem { key, rule, severity, kind, name, summary, details, output, next, revision: _ } = problem;
        Self {
            key,
            rule: rule.word().to_owned(),
            severity: severity.word().to_owned(),
            kind,
            name,
            summary,
            details,
            output,
            next,
            affected: Default::default(),
        }
    }
}

impl From<&Alert> for pb::Alert {
    fn from(alert: &Alert) -> Self {
        Self {
            problem: Some(alert.problem.clone().into()),
            opened_ms: alert.opened.0,
            resolved_ms: alert.resolved.map(|at| at.0),
            undelivered: alert.pending.len() as u64,
            is_silenced: false,
        }
    }
}

impl From<&Channel> for pb::NotificationChannel {
    fn from(channel: &Channel) -> Self {
        Self {
            kind: channel.kind.word().to_owned(),
            host: channel.host.clone(),
            min_severity: channel.min_severity.word().to_owned(),
            includes_output: channel.includes_output,
            failure: channel.failure.as_ref().map(|failure| failure.reason.clone()).unwrap_or_default(),
            failing_since_ms: channel.failure.as_ref().map(|failure| failure.since.0),
            stacks: channel.stacks.clone(),
            events: [(!channel.omits_alerts).then_some("alert"), channel.releases_after.map(|_| "deploy")]
                .into_iter()
                .flatten()
                .map(str::to_owned)
                .collect(),
        }
    }
}

impl From<&Silence> for pb::Silence {
    fn from(silence: &Silence) -> Self {
        Self {
            target: silence.target.clone().unwrap_or_default(),
            rule: silence.rule.map_or("", Rule::word).to_owned(),
            until_ms: silence.until.0,
        }
    }
}
