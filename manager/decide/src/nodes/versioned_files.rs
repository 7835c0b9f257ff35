//! Determines which secrets and configs a node must hold. A node needs them only for the tasks that
//! it is about to start. Once a container runs, it already has its files, so the node drops the
//! data. The dispatcher calls this module for each open session, and for each event to find the
//! session to update.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

use cluster_state::View;
use cluster_types::{
    Assignments, DesiredState, Event, FileContent, FileKey, FileKind, FileMount, NamedContent, NodeId, Object, Payload, SyncSet, Task,
    TaskId, TaskState, VersionedFile, bug,
};

use crate::base::template::{self, TemplateContext};

/// Returns the secrets and configs that a node needs for its assignments. `forgotten` has the tasks for
/// which [`is_forgotten`] holds.
#[must_use]
pub fn for_node(view: &View, node: NodeId, told: &Assignments, forgotten: &BTreeSet<TaskId>) -> SyncSet<FileContent> {
    let needy = told.values().filter(|task| !task.spec.container.values.is_empty() && task.desired <= DesiredState::Running);
    let own = needy.filter_map(|told| view.task(told.task));
    let others = view.tasks().take_while(|_| bug!(SecretEverywhere));
    let tasks = own.chain(others).filter(|task| is_to_start(task) || forgotten.contains(&task.id) || bug!(SecretStays));
    let all = tasks.flat_map(|task| of_task(view, node, task));
    all.map(|value| (value.key, Arc::new(value))).collect()
}

/// Returns the node that must drop a secret or config because a task started or finished. This
/// needs its own check, because such a status report does not change any other data that is sent to
/// the node.
#[must_use]
pub fn affected_node(event: &Event, view: &View) -> Option<NodeId> {
    let task = event.after().and_then(Object::task)?;
    let needed = event.before.as_ref().and_then(Object::task).is_some_and(is_to_start);
    let has_values = || view.spec_of(task).is_some_and(|spec| !spec.task.container.values.is_empty());
    if needed && !is_to_start(task) && has_values() { task.node } else { None }
}

/// Returns whether a node is starting a task that the state takes for running. After a recovery from an
/// older state, the node gets tasks that it has removed since.
#[must_use]
pub fn is_forgotten(task: &Task, reported: TaskState) -> bool {
    task.status.state == TaskState::Running && reported < TaskState::Running
}

fn is_to_start(task: &Task) -> bool {
    task.status.state < TaskState::Running
}

fn of_task(view: &View, node: NodeId, task: &Task) -> Vec<FileContent> {
    let Some(spec) = view.spec_of(task) else { return Vec::new() };
    let maker = FileRenderer {
        view,
        mounts: &spec.task.container.values,
        facts: TemplateContext { service: task.service, spec, task, node: view.node(node).map(|node| &**node) },
    };
    maker.mounts.iter().filter_map(|mount| maker.render(mount)).collect()
}

/// Renders the contents of one task's files.
struct FileRenderer<'a> {
    view: &'a View,
    mounts: &'a [FileMount],
    facts: TemplateContext<'a>,
}

impl FileRenderer<'_> {
    fn render(&self, mount: &FileMount) -> Option<FileContent> {
        let (values, data) = self.find(mount)?;
        let task = values.is_template.then_some(self.facts.task.id);
        let data = if values.is_template { self.fill(data) } else { data.clone() };
        Some(FileContent { key: FileKey { object: mount.object, number: mount.number, task }, data })
    }

    fn find(&self, mount: &FileMount) -> Option<(&VersionedFile, &Payload)> {
        let NamedContent::Value(values) = &self.view.named(mount.object)?.content else { return None };
        Some((values, &values.version(mount.number)?.data))
    }

    /// Expands Docker's template fields and its `secret`, `config` and `env` functions, which read
    /// the same container's files and environment variables.
    fn fill(&self, data: &Payload) -> Payload {
        let Ok(text) = std::str::from_utf8(data.bytes()) else { return data.clone() };
        match template::replace(text, |inside| self.facts.value(inside).or_else(|| self.call(inside))) {
            Cow::Borrowed(same) => same.as_bytes().to_vec().into(),
            Cow::Owned(filled) => filled.into_bytes().into(),
        }
    }

    fn call(&self, inside: &str) -> Option<String> {
        let (function, argument) = inside.split_once(' ')?;
        let argument = template::quoted(argument)?;
        let of = |kind| {
            let mount = self
                .mounts
                .iter()
                .find(|mount| mount.kind == kind && (mount.name == argument || mount.target.ends_with(&format!("/{argument}"))))?;
            String::from_utf8(self.find(mount)?.1.bytes().to_vec()).ok()
        };
        match function {
            "secret" => of(FileKind::Secret),
            "config" => of(FileKind::Config),
            "env" => {
                let variables = self.facts.spec.task.container.env.iter().rev();
                let value = variables.filter_map(|variable| variable.split_once('=')).find(|(name, _)| *name == argument);
                Some(value.map(|(_, value)| self.facts.fill(value).into_owned()).unwrap_or_default())
            }
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests;
