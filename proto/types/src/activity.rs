//! What a node sees inside a running container. It is measured on request, and never stored.

use std::collections::BTreeSet;

use crate::Protocol;

/// A port inside a container.
pub type ContainerPort = (u16, Protocol);

/// The state of one running container.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Activity {
    /// Whether it is frozen until the next connection.
    pub is_asleep: bool,
    /// The ports on which it listens, unless they are unknown.
    pub listeners: Option<Listeners>,
}

/// The ports on which the processes of a network namespace listen.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Listeners {
    /// The ports that other containers can reach.
    pub open: BTreeSet<ContainerPort>,
    /// The ports that are bound to a loopback address.
    pub loopback: BTreeSet<ContainerPort>,
}

impl Listeners {
    /// Returns the number of entries.
    #[must_use]
    pub fn count(&self) -> usize {
        self.open.len() + self.loopback.len()
    }
}
