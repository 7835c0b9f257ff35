//! What people are told of an event: `cluster events`.
//!
//! News is what somebody did, and what somebody may have to act on. No news is what the cluster notes for itself: addresses and blocks, books
//! of jobs, states that a task only passes through, a node's words about itself. All follows from the events, so that every manager tells the
//! same.
//!
//! Called by each manager for all that it applies. The words are short, for thousands of them are kept.

mod certificate;
mod cluster;
mod names;
mod network;
mod node;
mod service;
mod tag;
mod task;
mod value;
mod volume;

use cluster_types::{Content, Event, EventKind, Object, ObjectKey, ObjectKind};

pub use names::Names;

/// Longest words, in bytes: what a node or a user says may be longer.
const WORDS: usize = 300;

/// The nouns of what there is news of.
pub const TYPES: &[&str] = &["certificate", "cluster", "config", "image", "network", "node", "secret", "service", "task", "volume"];
/// What happens to them, in one word each. Of a task it is the state that it reached, or what its checks say.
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
];

/// One thing that happened.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct News {
    /// What it happened to.
    pub about: ObjectKey,
    /// One of [`TYPES`].
    pub noun: &'static str,
    /// The name of that.
    pub name: String,
    /// One of [`ACTIONS`].
    pub action: &'static str,
    /// What happened, to be read behind kind and name: `failed on m2: exit code 1`.
    pub words: String,
    /// Single facts, by keys that stay. What else it is about has the noun as its key, and `.id` behind it for the id.
    pub facts: Vec<(&'static str, String)>,
}

/// What the files beside say of an event.
struct Told {
    action: &'static str,
    words: String,
    facts: Vec<(&'static str, String)>,
}

impl Told {
    fn new(action: &'static str, words: impl Into<String>) -> Self {
        Self { action, words: words.into(), facts: Vec::new() }
    }

    fn with(mut self, key: &'static str, value: impl ToString) -> Self {
        self.facts.push((key, value.to_string()));
        self
    }
}

impl News {
    /// What is to be told of an event, if anything.
    #[must_use]
    pub fn of(event: &Event, names: &Names) -> Option<Self> {
        let before = event.before.as_ref().filter(|_| event.kind == EventKind::Updated);
        let is_gone = event.kind == EventKind::Removed;
        let noun = event.object.object().map_or(event.object.key().kind().noun(), |named| named.content.kind().noun());
        let (name, told) = match &event.object {
            Object::Cluster(cluster) => (cluster.name.clone(), cluster::tell(cluster, before.and_then(Object::cluster))),
            Object::Node(node) => (node.description.hostname.clone(), node::tell(node, before.and_then(Object::node), is_gone)),
            Object::Service(service) => (service.spec.name.clone(), service::tell(service, before.and_then(Object::service), is_gone)),
            Object::Network(network) => (network.spec.name.clone(), network::tell(network, before.and_then(Object::network), is_gone)),
            Object::Named(named) => match &named.content {
                // Only operators may see those, and readers see the news.
                Content::Token(_) => return None,
                Content::Value(_) => (named.name.clone(), value::tell(named, is_gone)),
                // Its tag is the news.
                Content::Manifest(_) => return None,
                Content::Login(login) => {
                    (named.name.clone(), Some(Told::new(if is_gone { "removed" } else { "set" }, format!("user {}", login.user))))
                }
                Content::Issuer(_) | Content::Routing(_) => return None,
                Content::Certificate(it) => {
                    let before = before.and_then(Object::object).and_then(|named| named.content.certificate());
                    (named.name.clone(), certificate::tell(it, before, is_gone))
                }
                Content::Tag(tag) => (named.name.clone(), tag::tell(tag, before.is_none(), is_gone)),
                Content::Volume(volume) => {
                    let before = before.and_then(Object::object).and_then(|named| named.content.volume());
                    (named.name.clone(), volume::tell(volume, before, is_gone, names))
                }
            },
            // Its record is forgotten some time after its end.
            Object::Task(_) if is_gone => return None,
            Object::Task(task) => (names.task(task), task::tell(task, before.and_then(Object::task), names)),
        };
        let Told { action, mut words, facts } = told?;
        words.truncate(words.floor_char_boundary(WORDS));
        Some(Self { about: event.object.key(), noun, name, action, words, facts })
    }

    /// Whether it is about an object, or about something that belongs to it: a task belongs to its service and to its node. `text` is a name or
    /// the beginning of an id.
    #[must_use]
    pub fn concerns(&self, kind: ObjectKind, text: &str) -> bool {
        let is_it = self.about.kind() == kind && (self.name == text || self.about.id().starts_with(text));
        let means = |(key, value): &(&str, String)| match key.strip_suffix(".id") {
            Some(noun) => noun == kind.noun() && value.starts_with(text),
            None => *key == kind.noun() && value == text,
        };
        is_it || self.facts.iter().any(means)
    }

    /// About how many bytes of memory it takes.
    #[must_use]
    pub fn size(&self) -> usize {
        let facts: usize = self.facts.iter().map(|(_, value)| size_of::<(&str, String)>() + value.len()).sum();
        size_of::<Self>() + self.name.len() + self.words.len() + facts
    }
}

/// `: why`, or nothing.
fn because(why: &str) -> String {
    if why.is_empty() { String::new() } else { format!(": {why}") }
}

#[cfg(test)]
mod tests;
