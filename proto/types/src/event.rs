//! State events, which list the changes that an applied log entry made. They drive watchers and the
//! leader loop.

use crate::{Object, Version};

/// The kind of change to an object.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum EventKind {
    /// The object was created.
    Created,
    /// The object was updated.
    Updated,
    /// The object was removed.
    Removed,
}

/// A change to one object at one log index.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Event {
    /// Log index of the entry.
    pub index: Version,
    /// The kind of change.
    pub kind: EventKind,
    /// The object after the change, or its last state if it was removed.
    pub object: Object,
    /// The object before the change, or `None` if it was created.
    pub before: Option<Object>,
}

impl Event {
    /// Returns the object after the change, or `None` if it was removed.
    #[must_use]
    pub fn after(&self) -> Option<&Object> {
        (self.kind != EventKind::Removed).then_some(&self.object)
    }
}
