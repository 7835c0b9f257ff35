//! What happens to data in one step of a simulation. The data simulator passes it on to its model.

use cluster_state::View;
use cluster_types::{Event, NamedId, NodeId, RequestId};

use crate::host::Records;

pub(crate) enum Fact {
    /// A container has started on a directory, and `is_shared` if another one on its host uses that too.
    Started {
        host: usize,
        volume: String,
        records: Records,
        is_shared: bool,
    },
    /// A host has refused to start a container, because a directory is missing.
    RefusedStart,
    Wrote {
        host: usize,
        volume: String,
        record: u64,
    },
    /// A host has deleted a directory. `asked` is the volume whose removal a client requested.
    Deleted {
        host: usize,
        volume: String,
        records: Records,
        asked: Option<NamedId>,
    },
    BackupBegan {
        volume: String,
        backup: String,
    },
    /// A leader has proposed the entry that completes a restore.
    Proposed(RequestId, Replacement),
    /// An entry has changed the state.
    Applied(RequestId, Vec<Event>, Box<View>),
}

/// What a restore does, as its plan tells the user.
pub(crate) struct Replacement {
    pub(crate) is_automatic: bool,
    pub(crate) volumes: Vec<(String, Source)>,
    /// The volumes that start empty, each with the node that has its data.
    pub(crate) emptied: Vec<(String, Option<NodeId>)>,
}

/// Where the data of a restore comes from.
pub(crate) enum Source {
    Backup(String),
    Directory(NodeId, String),
}
