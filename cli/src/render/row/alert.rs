//! Rows of `alerts`, `alerts silences` and `notify ls`.

use cluster_client::alerts::{AlertView, ChannelView, SilenceView};
use cluster_types::Timestamp;
use serde_json::Value;

use super::{Row, short_id};
use crate::render::age;

impl Row for AlertView {
    const HEADINGS: &'static [&'static str] = &["STATE", "SEVERITY", "RULE", "NAME", "OPENED", "SUMMARY"];
    const ELASTIC: &'static str = "SUMMARY";

    fn id(&self) -> String {
        self.id.clone()
    }

    fn cells(&self, _: bool) -> Vec<String> {
        let (problem, opened) = (self.problem(), age::ago(Timestamp(self.content.opened_ms), age::now()));
        let state = format!("{}{}", self.state(), if self.content.undelivered > 0 { ", undelivered" } else { "" });
        vec![state, problem.severity, problem.rule, problem.name, opened, problem.summary]
    }

    fn json(&self) -> Value {
        self.to_json()
    }

    fn detail_lines(&self, _: bool) -> Vec<String> {
        let problem = self.problem();
        let lines = problem.details.into_iter().chain([format!("next: {}", problem.next)]);
        lines.filter(|_| self.content.resolved_ms.is_none()).map(|line| format!("    {line}")).collect()
    }
}

impl Row for ChannelView {
    const HEADINGS: &'static [&'static str] = &["NAME", "TYPE", "HOST", "MIN SEVERITY", "STACKS", "EVENTS", "STATUS"];
    const OPTIONAL: &'static [&'static str] = &["STACKS", "EVENTS"];
    const ELASTIC: &'static str = "STATUS";

    fn id(&self) -> String {
        self.id.clone()
    }

    fn cells(&self, _: bool) -> Vec<String> {
        let channel = self.content.clone();
        let failing =
            |since| format!("failing for {}: {}", age::humanize(age::now().since(Timestamp(since))).to_lowercase(), channel.failure);
        let status = channel.failing_since_ms.map_or_else(|| "ok".to_owned(), failing);
        let events = if channel.events == ["alert"] { String::new() } else { channel.events.join(", ") };
        vec![self.name.clone(), channel.kind, channel.host, channel.min_severity, channel.stacks.join(", "), events, status]
    }

    fn json(&self) -> Value {
        self.to_json()
    }
}

impl Row for SilenceView {
    const HEADINGS: &'static [&'static str] = &["ID", "TARGET", "RULE", "EXPIRES", "BY", "MESSAGE"];
    const ELASTIC: &'static str = "MESSAGE";

    fn id(&self) -> String {
        self.id.clone()
    }

    fn cells(&self, no_trunc: bool) -> Vec<String> {
        let [target, rule] = [&self.content.target, &self.content.rule].map(|text| if text.is_empty() { "(all)" } else { text }.to_owned());
        let expires = format!("in {}", age::humanize(Timestamp(self.content.until_ms).since(age::now())).to_lowercase());
        vec![short_id(&self.id, no_trunc), target, rule, expires, self.author.by.clone(), self.author.message.clone()]
    }

    fn json(&self) -> Value {
        self.to_json()
    }
}
