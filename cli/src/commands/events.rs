//! `cluster events`: streams node, service, task and network events in order.

use std::time::Duration;

use clap::Args;
use cluster_api::pb;
use cluster_api::pb::events_request::Since;
use cluster_client::spec::timestamp::TimeArg;
use cluster_client::spec::value;
use cluster_client::{Client, Events as Stream, Failure, ServiceView, event_json, parse_event_cursor};
use cluster_types::compose::dns_label;
use cluster_types::stack_of;

use crate::print;
use crate::project::Project;
use crate::render::age;
use crate::render::output::filters;
use crate::render::sanitize::sanitize;
use crate::render::template::{OutputFormat, parse_format};

/// Arguments of `cluster events`.
#[derive(Debug, Args)]
#[command(mut_arg("project_name", |flag| flag.help("Show only the events of this stack")))]
#[command(after_help = "\
Like `docker events`, this streams new events until it is interrupted or --until is reached. \
The managers keep events for 90 days, which --since replays. With --format json, each event has an \
index that is the same on all managers; --since INDEX resumes after that event.

Examples:
  # Follow the events of one service
  cluster events --filter service=web

  # Print the events of the last hour and exit
  cluster events --since 1h --until now")]
pub(crate) struct Events {
    /// Show events since a relative time (10m), a timestamp (2026-11-23T17:00:00Z) or an event
    /// index
    #[arg(long, value_name = "TIME", value_parser = parse_since)]
    since: Option<Since>,
    /// Stop at this time: now, a relative time (10m, meaning 10 minutes ago) or a timestamp
    #[arg(long, value_name = "TIME")]
    until: Option<TimeArg>,
    /// Filter events by type, event, node, service, task or network, such as type=node or
    /// event=failed. Repeat a key to match any of its values
    #[arg(short, long, value_name = "KEY=VALUE", value_parser = value::pair)]
    filter: Vec<(String, String)>,
    /// Output format: json, or a template such as '{{.Index}} {{.Message}}' [default: one line per
    /// event]
    #[arg(long, value_parser = parse_format, default_value = "table", hide_default_value = true, env = "CLUSTER_FORMAT")]
    format: OutputFormat,
    /// Stream new events; this is the default, and the flag is accepted for consistency with `logs`
    #[arg(long, hide = true, conflicts_with = "until")]
    follow: bool,
    #[command(flatten)]
    project: Project,
}

/// The supported `--filter` keys.
const FILTERS: &[&str] = &["type", "event", "node", "service", "task", "network"];

/// Parses `--since` as an event index or a time.
fn parse_since(text: &str) -> Result<Since, String> {
    match parse_event_cursor(text) {
        Some(place) => Ok(Since::After(place)),
        None => text.parse().map(|when: TimeArg| Since::SinceMs(when.resolve(age::now()).0)),
    }
}

impl Events {
    /// Prints events as they arrive.
    pub(crate) async fn run(mut self, client: &Client) -> Result<(), Failure> {
        for (_, reference) in self.filter.iter_mut().filter(|(key, _)| key == "service" || key == "task") {
            *reference = self.project.expand(client, reference).await;
        }
        if let OutputFormat::Template(template) = &self.format {
            template.check(&event_json(&pb::Event::default()))?;
            if template.is_table() {
                return Err(Failure::usage("events are streamed and cannot be formatted as a table").fix("remove `table` from --format"));
            }
        }
        // For `--until now`, request past events only instead of sending the local time, because
        // the local clock may be behind the managers' clocks.
        let past_only = self.until == Some(TimeArg::Ago(Duration::ZERO));
        let request = pb::EventsRequest {
            since: self.since,
            until_ms: self.until.map(|until| until.resolve(age::now()).0).filter(|_| !past_only),
            past_only,
            filter: Some(event_filter(&self.filter)?),
        };
        let mut stream = Stream::open(&client.allow_stale(), request).await?;
        while let Some(mut events) = stream.next().await? {
            if let Some(stack) = self.project.explicit() {
                let others = client.for_supplementary_reads().all::<ServiceView>().await?;
                let others = Vec::from_iter(
                    others.iter().filter_map(|view| stack_of(&view.spec().labels)).filter(|other| other.len() > stack.len()),
                );
                events.retain(|event| is_named_after(stack, event) && !others.iter().any(|other| is_named_after(other, event)));
            }
            print::data(&format_events(&self.format, &events))?;
        }
        Ok(())
    }
}

/// Returns whether the object of an event has a name that is derived from that of a stack.
fn is_named_after(stack: &str, event: &pb::Event) -> bool {
    let rest = event.name.strip_prefix(stack).or_else(|| event.name.strip_prefix(&dns_label(stack)));
    let is_stack = ["release", "preview"].contains(&event.r#type.as_str());
    event.r#type != "node" && rest.is_some_and(|rest| if is_stack { rest.is_empty() } else { rest.starts_with(['-', '_']) })
}

/// Groups the `--filter` values by key.
fn event_filter(given: &[(String, String)]) -> Result<pb::EventFilter, Failure> {
    let mut given = filters(given, FILTERS)?;
    let mut take = |key| given.remove(key).unwrap_or_default().into_iter().map(str::to_owned).collect();
    Ok(pb::EventFilter {
        types: take("type"),
        actions: take("event"),
        nodes: take("node"),
        services: take("service"),
        tasks: take("task"),
        networks: take("network"),
    })
}

fn format_events(format: &OutputFormat, events: &[pb::Event]) -> String {
    match format {
        OutputFormat::Table => events.iter().map(format_event).collect(),
        OutputFormat::Json => events.iter().map(|event| format!("{}\n", event_json(event))).collect(),
        OutputFormat::Template(template) => template.print(&events.iter().map(event_json).collect::<Vec<_>>()),
    }
}

/// Formats an event as a line such as
/// `2026-11-23T17:00:00.123Z task web.3 failed on m2: exit code 1`.
fn format_event(event: &pb::Event) -> String {
    let author = event.facts.get("by").map(|author| format!("by {author}")).filter(|author| !event.words.contains(author));
    let author = author.map(|author| format!("({author})")).unwrap_or_default();
    let words = [&event.r#type, &event.name, &event.words, &author];
    let words: Vec<&str> = words.into_iter().map(String::as_str).filter(|word| !word.is_empty()).collect();
    let at = i64::try_from(event.at_ms).ok().and_then(|at| jiff::Timestamp::from_millisecond(at).ok()).unwrap_or_default();
    format!("{at:.3} {}\n", sanitize(&words.join(" ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_event_is_one_line_with_control_characters_escaped() {
        let event = |at_ms, name: &str, words: &str| pb::Event {
            at_ms,
            r#type: "task".into(),
            name: name.into(),
            words: words.into(),
            ..pb::Event::default()
        };
        let events = [event(1_764_000_000_120, "web.3", "failed on m2: exit code 1"), event(0, "", "\u{1b}[2J\nmissed")];
        let expected = "2025-11-24T16:00:00.120Z task web.3 failed on m2: exit code 1\n1970-01-01T00:00:00.000Z task \\x1b[2J\\x0amissed\n";
        assert_eq!(format_events(&OutputFormat::Table, &events), expected);
    }
}
