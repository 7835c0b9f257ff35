//! Rows of `service ps` and `node ps`: the newest task of each slot, followed by its history.

use std::cmp::Reverse;

use cluster_client::TaskView;
use cluster_types::image::without_pin;
use cluster_types::{HealthState, Timestamp};
use serde_json::{Value, json};

use super::{Row, capitalize, ports, short_id};
use crate::render::age;

/// A task in a list.
#[derive(Debug, Clone)]
pub(crate) struct TaskRow {
    view: TaskView,
    /// Whether a newer task of the same slot is listed above this one.
    old: bool,
    now: Timestamp,
}

impl TaskRow {
    /// Returns the rows for `views`, sorted by service and slot, newest first.
    pub(crate) fn rows(mut views: Vec<TaskView>, now: Timestamp) -> Vec<Self> {
        views.sort_by_cached_key(|view| (slot_key(view), Reverse((view.task.meta.created, view.task.id))));
        let mut rows: Vec<Self> = Vec::with_capacity(views.len());
        for view in views {
            let old = rows.last().is_some_and(|above| slot_key(&above.view) == slot_key(&view));
            rows.push(Self { view, old, now });
        }
        rows
    }

    /// Formats the task's current state and its age.
    fn current(&self) -> String {
        let status = &self.view.task.status;
        if status.is_unknown() {
            return "Unknown (node is down)".to_owned();
        }
        let health = self.view.obstacle().or(self.view.health()).map(|word| format!(" ({word})")).unwrap_or_default();
        let state = format!("{} {}", capitalize(status.state.as_str()), age::ago(status.at, self.now).to_lowercase());
        format!("{}{health}", state.trim_end())
    }

    fn error(&self) -> String {
        self.view.error()
    }
}

/// Returns the key that groups tasks: the slot, or the node for a global service.
fn slot_key(view: &TaskView) -> (String, u64, String) {
    let node = if view.task.slot == 0 { view.task.node.map(|node| node.to_string()).unwrap_or_default() } else { String::new() };
    (view.service_name.clone(), view.task.slot, node)
}

impl Row for TaskRow {
    const HEADINGS: &'static [&'static str] = &["ID", "NAME", "IMAGE", "NODE", "DESIRED STATE", "CURRENT STATE", "ERROR", "PORTS"];
    const ELASTIC: &'static str = "ERROR";

    fn id(&self) -> String {
        self.view.task.id.to_string()
    }

    fn cells(&self, no_trunc: bool) -> Vec<String> {
        vec![
            short_id(&self.id(), no_trunc),
            format!("{}{}", if self.old { r" \_ " } else { "" }, self.view.name()),
            without_pin(&self.view.image).to_owned(),
            self.view.node_hostname.clone(),
            capitalize(self.view.task.desired.as_str()),
            self.current(),
            self.error().lines().collect::<Vec<_>>().join("; "),
            ports(&self.view.open_ports()),
        ]
    }

    /// Returns the task's last output before it failed. For older tasks of a slot, the output is
    /// shown only with `--no-trunc`.
    fn detail_lines(&self, no_trunc: bool) -> Vec<String> {
        let status = &self.view.task.status;
        let shown = no_trunc || !self.old;
        let probe = status.health.as_ref().filter(|health| health.state == HealthState::Unhealthy).map(|health| health.output.as_str());
        let texts = status.output.as_deref().into_iter().chain(probe).filter(|_| shown);
        texts.flat_map(str::lines).map(|line| format!("    | {line}")).collect()
    }

    fn json(&self) -> Value {
        let status = &self.view.task.status;
        json!({
            "Health": self.view.health(),
            "ExitCode": status.container.as_ref().and_then(|container| container.exit_code),
            "Output": status.output,
            "ID": self.id(),
            "Name": self.view.name(),
            "Image": without_pin(&self.view.image),
            "Node": self.view.node_hostname,
            "DesiredState": capitalize(self.view.task.desired.as_str()),
            "CurrentState": self.current(),
            "Error": self.error(),
            "Ports": ports(&self.view.open_ports()),
        })
    }
}
