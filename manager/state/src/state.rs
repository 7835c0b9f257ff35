//! The [`State`] type and the result of applying an entry. The apply logic is in [`crate::apply`].

use cluster_types::{Cluster, Event, FormatVersion, Named, Network, Node, Rejection, Service, Task, Timestamp, Version};

use crate::View;
use crate::addresses::Addresses;
use crate::dedup::DedupCache;
use crate::generic::GenericResources;
use crate::image_locality::ImageLocality;
use crate::node_usage::UsageIndex;
use crate::removed_nodes::RemovedNodes;
use crate::revisions::Revisions;
use crate::table::Table;

/// All data that the managers replicate. Cloning is cheap, because unchanged data is shared.
#[derive(Debug, Clone, Default)]
pub struct State {
    /// The newest format of the applied entries, if there are any.
    pub(crate) format: Option<FormatVersion>,
    pub(crate) index: Version,
    pub(crate) time: Timestamp,
    pub(crate) clusters: Table<Cluster>,
    pub(crate) nodes: Table<Node>,
    pub(crate) services: Table<Service>,
    pub(crate) tasks: Table<Task>,
    pub(crate) networks: Table<Network>,
    pub(crate) named: Table<Named>,
    pub(crate) revisions: Revisions,
    pub(crate) loads: UsageIndex,
    pub(crate) stock: ImageLocality,
    pub(crate) addresses: Addresses,
    pub(crate) generics: GenericResources,
    pub(crate) requests: DedupCache,
    pub(crate) departed: RemovedNodes,
}

/// The result of applying one entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Applied {
    /// The entry's log index.
    pub index: Version,
    /// The entry's idempotency key.
    pub request: cluster_types::RequestId,
    /// The time at which the entry was proposed.
    pub at: Timestamp,
    /// The result of each change, in order.
    pub outcomes: Vec<Result<(), Rejection>>,
    /// The resulting events, in order. An object that changed twice has two events.
    pub events: Vec<Event>,
}

impl State {
    /// Creates the empty state that precedes the first entry.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns an immutable view of the current state.
    #[must_use]
    pub fn view(&self) -> View {
        View::new(self.clone())
    }

    /// Returns the log index of the last applied entry, or 0 if there is none.
    #[must_use]
    pub fn index(&self) -> Version {
        self.index
    }
}
