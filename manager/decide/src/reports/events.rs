//! Converts state changes into the user-facing events that `cluster events` shows.
//!
//! Events cover users' actions and conditions that may need attention. Internal bookkeeping is left
//! out: addresses and blocks, job progress, transient task states and node descriptions. Events are
//! derived only from state changes, so every manager reports the same ones.
//!
//! Each manager calls this for every change that it applies. Messages are short, because thousands
//! of them are kept in memory.

mod alert;
mod backup;
mod certificate;
mod cluster;
mod names;
mod network;
mod node;
mod release;
mod routing;
mod service;
mod standby;
mod tag;
mod task;
mod versioned_file;
mod volume;

use cluster_types::{Event, EventKind, NamedContent, Object, ObjectKey};

pub use names::NameCache;

/// The maximum length of a message. Text from nodes or users may be longer, and is truncated.
const MAX_MESSAGE_BYTES: usize = 300;

/// The object types that events can be about.
pub const TYPES: &[&str] = &[
    "alert",
    "backup",
    "backup-target",
    "certificate",
    "channel",
    "cluster",
    "config",
    "image",
    "login",
    "network",
    "node",
    "preview",
    "release",
    "routing",
    "secret",
    "service",
    "silence",
    "task",
    "volume",
];
/// The event actions. For a task, the action is the state that it reached or its health status.
pub const ACTIONS: &[&str] = &[
    "create",
    "update",
    "remove",
    "assigned",
    "running",
    "healthy",
    "unhealthy",
    "complete",
    "shutdown",
    "failed",
    "rejected",
    "orphaned",
    "fail",
    "overdue",
    "restore",
    "verify",
    "set",
    "removed",
    "open",
    "resolve",
];

/// A user-facing event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UserEvent {
    /// The object that the event is about.
    pub about: ObjectKey,
    /// One of [`TYPES`].
    pub noun: &'static str,
    /// The object's name.
    pub name: String,
    /// One of [`ACTIONS`].
    pub action: &'static str,
    /// The message, which follows the type and name: `failed on m2: exit code 1`.
    pub words: String,
    /// Attributes with stable keys. A related object appears as two attributes: its name under its
    /// type, such as `node`, and its ID under a key such as `node.id`.
    pub facts: Vec<(&'static str, String)>,
}

/// The description of an event that a submodule produces.
struct EventDetails {
    action: &'static str,
    words: String,
    facts: Vec<(&'static str, String)>,
}

impl EventDetails {
    fn new(action: &'static str, words: impl Into<String>) -> Self {
        Self { action, words: words.into(), facts: Vec::new() }
    }

    fn with(mut self, key: &'static str, value: impl ToString) -> Self {
        self.facts.push((key, value.to_string()));
        self
    }
}

impl UserEvent {
    /// Returns the user-facing event for a state change, if there is one.
    #[must_use]
    pub fn of(event: &Event, names: &NameCache) -> Option<Self> {
        let before = event.before.as_ref().filter(|_| event.kind == EventKind::Updated);
        let is_gone = event.kind == EventKind::Removed;
        let noun = event.object.object().map_or(event.object.key().kind().noun(), |named| named.content.kind().noun());
        let (name, told) = match &event.object {
            Object::Cluster(cluster) => (cluster.name.clone(), cluster::describe(cluster, before.and_then(Object::cluster))),
            Object::Node(node) => (node.description.hostname.clone(), node::describe(node, before.and_then(Object::node), is_gone)),
            // A comparison is an event of the service that is judged.
            Object::Service(service) if names::is_copy(service) => return None,
            Object::Task(task) if names.is_copy(task.service) => return None,
            Object::Service(service) => (service.spec.name.clone(), service::describe(service, before.and_then(Object::service), is_gone)),
            Object::Network(network) => (network.spec.name.clone(), network::describe(network, before.and_then(Object::network), is_gone)),
            Object::Named(named) => match &named.content {
                // Token changes produce no event, because read-only users can see events and only
                // operators may see tokens.
                NamedContent::Token(_) => return None,
                NamedContent::Value(_) => (named.name.clone(), versioned_file::describe(named, before.and_then(Object::object), is_gone)),
                // Manifests produce no event of their own, because the tag's event already reports
                // the change.
                NamedContent::Manifest(_) => return None,
                NamedContent::Login(login) => {
                    (named.name.clone(), Some(EventDetails::new(if is_gone { "removed" } else { "set" }, format!("user {}", login.user))))
                }
                NamedContent::Issuer(_) | NamedContent::HostTie(_) => return None,
                NamedContent::Routing(_) => ("maintenance".to_owned(), routing::describe(named, before.and_then(Object::object))),
                NamedContent::Certificate(it) => {
                    let before = before.and_then(Object::object).and_then(|named| named.content.certificate());
                    (named.name.clone(), certificate::describe(it, before, is_gone))
                }
                NamedContent::BackupTarget(target) => {
                    let before = before.and_then(Object::object).and_then(|named| named.content.backup_target());
                    (named.name.clone(), Some(backup::describe_target(target, before, is_gone)))
                }
                NamedContent::BackupRepository(stored) => {
                    let before = before.and_then(Object::object).and_then(|named| named.content.repository())?;
                    (stored.subject.path().trim_start_matches("volumes/").to_owned(), backup::describe(stored, before))
                }
                NamedContent::Channel(_) | NamedContent::Alert(_) | NamedContent::Silence(_) => {
                    alert::describe(named, before.and_then(Object::object), is_gone)
                }
                NamedContent::Release(it) => (it.stack.clone(), release::describe(named, before.and_then(Object::object), is_gone)),
                NamedContent::Adoption(it) => {
                    let before = before.and_then(Object::object).and_then(|named| named.content.adoption());
                    (named.name.clone(), release::describe_adoption(it, before))
                }
                NamedContent::Preview(it) => {
                    let before = before.and_then(Object::object).and_then(|named| named.content.preview());
                    (named.name.clone(), release::describe_preview(it, before, is_gone))
                }
                NamedContent::Standby(set) => standby::describe(set, before.and_then(Object::object).filter(|_| !is_gone), names)?,
                NamedContent::Tag(tag) => (named.name.clone(), tag::describe(tag, before.is_none(), is_gone)),
                NamedContent::Volume(volume) => {
                    let before = before.and_then(Object::object).and_then(|named| named.content.volume());
                    (named.name.clone(), volume::describe(volume, before, is_gone, names))
                }
            },
            // A task's record is deleted some time after it finishes, which is not an event.
            Object::Task(_) if is_gone => return None,
            Object::Task(task) => (names.task(task), task::describe(task, before.and_then(Object::task), names)),
        };
        let EventDetails { action, mut words, facts } = told?;
        debug_assert!(TYPES.contains(&noun) && ACTIONS.contains(&action), "no filter accepts the event {noun} {action}");
        words.truncate(words.floor_char_boundary(MAX_MESSAGE_BYTES));
        Some(Self { about: event.object.key(), noun, name, action, words, facts })
    }

    /// Returns the approximate memory size in bytes.
    #[must_use]
    pub fn size(&self) -> usize {
        let facts: usize = self.facts.iter().map(|(_, value)| size_of::<(&str, String)>() + value.len()).sum();
        size_of::<Self>() + self.name.len() + self.words.len() + facts
    }
}

/// Returns `: why`, or an empty string if `why` is empty.
fn reason_suffix(why: &str) -> String {
    if why.is_empty() { String::new() } else { format!(": {why}") }
}

#[cfg(test)]
mod tests;
