//! Simulated relay requests, with which a leader makes a node act on a volume.
//!
//! The node receives a connect-back request over its session and opens a separate connection, which
//! outlives the session and the term. Messages sent during a partition arrive once it heals. A peer
//! that disappears silently is detected only after a timeout.

use std::collections::BTreeMap;

use cluster_types::volume::{Deletion, VolumeInventory};
use cluster_types::{Generation, PendingRename};

use crate::context::Context;
use crate::event::Event;
use crate::host::{Content, Records};

/// The id of a relay request, unique within a simulation.
pub(crate) type RelayId = u64;

/// How long one side waits for an unresponsive peer before it closes the connection.
const PEER_TIMEOUT_MS: std::ops::RangeInclusive<u64> = 5_000..=15_000;
/// The delay before the kernel retransmits a lost message.
const RETRANSMIT_DELAY_MS: std::ops::RangeInclusive<u64> = 200..=1_500;

/// The name of a directory, and the generation that it must have if the state knows one.
pub(crate) type Expected = (String, Option<Generation>);

/// An action on a volume's directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum VolumeAction {
    /// Checks that the directory does not exist.
    CheckAbsent(String),
    Delete(String, Deletion),
    Export(Expected),
    Import(String),
    /// Lists all directories.
    List,
    /// Reads directories at one instant. If the flag is set, a missing one counts as empty.
    Capture(Vec<Expected>, bool),
    /// Creates the directory with this name from the backup with this ID.
    Download(String, String),
    /// Performs the pending rename of the volume with this name.
    Rename(PendingRename, String),
}

/// A message on a relay connection.
#[derive(Debug, Clone)]
pub(crate) enum RelayMessage {
    /// The node has connected.
    Connected,
    /// The manager is still waiting, so the node may start.
    Start,
    /// The complete contents of a directory.
    Data(Content),
    Listed(VolumeInventory),
    /// The records of each directory of a backup.
    Captured(Vec<Records>),
    Done,
    Failed(String),
    /// The peer has disconnected.
    Disconnected,
}

impl RelayMessage {
    /// Returns whether this message ends the request.
    pub(crate) fn is_last(&self) -> bool {
        !matches!(self, Self::Connected | Self::Start | Self::Data(_))
    }
}

/// The two ends of a relay connection, each with the generation of the process that holds it.
#[derive(Debug, Clone)]
pub(crate) struct RelayEnds {
    pub(crate) host: (usize, u64),
    pub(crate) manager: (usize, u64),
    pub(crate) action: VolumeAction,
}

/// The open relay connections.
#[derive(Default)]
pub(crate) struct Relays {
    count: RelayId,
    open: BTreeMap<RelayId, RelayEnds>,
}

impl Relays {
    /// Registers a leader's request to a host.
    pub(crate) fn open(&mut self, ends: RelayEnds) -> RelayId {
        self.count += 1;
        self.open.insert(self.count, ends);
        self.count
    }

    pub(crate) fn ends(&self, relay_id: RelayId) -> Option<&RelayEnds> {
        self.open.get(&relay_id)
    }

    /// Closes a connection. Messages in flight are dropped.
    pub(crate) fn close(&mut self, relay_id: RelayId) {
        self.open.remove(&relay_id);
    }

    /// Records which agent process connected.
    pub(crate) fn connected(&mut self, relay_id: RelayId, life: u64) {
        if let Some(ends) = self.open.get_mut(&relay_id) {
            ends.host.1 = life;
        }
    }
}

impl Context {
    /// Sends a message from the node to the manager, or in the other direction if `to_node` is set.
    pub(crate) fn send_relay(&mut self, relay_id: RelayId, to_node: bool, word: RelayMessage) {
        let millis = self.chance.within(0..=3);
        self.after(millis, Event::Relay { relay_id, to_node, word, since: self.now });
    }

    /// Returns whether a message can be delivered now. Otherwise it is retransmitted until the
    /// connection times out.
    pub(crate) fn deliver_relay(&mut self, relay_id: RelayId, to_node: bool, word: &RelayMessage, since: u64) -> bool {
        let Some(ends) = self.open_relays.ends(relay_id) else { return false };
        let (host, manager) = (ends.host.0, ends.manager.0);
        let (from, to) = if to_node { (manager, host) } else { (host, manager) };
        if self.links.is_reachable(from, to) {
            return true;
        }
        if self.now > since + PEER_TIMEOUT_MS.start() {
            self.after(0, Event::RelayTimeout { relay_id });
        } else {
            self.after_random(RETRANSMIT_DELAY_MS, Event::Relay { relay_id, to_node, word: word.clone(), since });
        }
        false
    }

    /// Ends the connections of a process that exited. The peers are notified by its kernel, or time
    /// out if the machine is down too.
    pub(crate) fn end_relays(&mut self, is_end: impl Fn(&RelayEnds) -> bool, of_node: bool, is_silent: bool) {
        let ended: Vec<RelayId> = self.open_relays.open.iter().filter(|(_, ends)| is_end(ends)).map(|(relay_id, _)| *relay_id).collect();
        for relay_id in ended {
            if is_silent {
                self.after_random(PEER_TIMEOUT_MS, Event::RelayTimeout { relay_id });
            } else {
                self.send_relay(relay_id, !of_node, RelayMessage::Disconnected);
            }
        }
    }
}
