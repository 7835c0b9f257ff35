//! The events that make up a simulation. A fault can occur between any two of them.

use std::sync::Arc;

use cluster_task::{Action, Outcome};
use cluster_types::{CheckKind, RequestId, TaskId};

use crate::client::{Reply, Request};
use crate::fault::Repair;
use crate::link::{AgentMessage, ManagerMessage};
use crate::manager::RaftMessage;
use crate::relay::{RelayId, RelayMessage};

/// The id of an agent's session, unique within a simulation.
pub(crate) type SessionId = u64;

/// One step of a simulation. `life` is the generation of a process; events for an earlier
/// generation are dropped.
pub(crate) enum Event {
    /// A message between managers arrives.
    Raft { from: usize, to: usize, message: RaftMessage },
    /// A manager checks its timers.
    ManagerTick { manager: usize, life: u64 },
    /// A manager's write has been synced to disk.
    Synced { manager: usize, life: u64, epoch: u64, upto: u64 },
    /// The leader loop wakes.
    Decide { manager: usize, life: u64, lead: u64 },
    /// The leader proposes the pending status reports.
    Flush { manager: usize, life: u64, lead: u64 },
    /// A session compares the state with what it has sent.
    SyncSession { manager: usize, life: u64, stream: SessionId },
    /// A manager restarts.
    ManagerStart { manager: usize, life: u64 },
    /// A manager's message in a session arrives.
    Down { stream: SessionId, message: Arc<ManagerMessage> },
    /// An agent's message in a session arrives.
    Up { stream: SessionId, message: AgentMessage },
    /// An agent looks at its timers.
    AgentTick { host: usize, life: u64 },
    /// An agent checks its timers.
    Work { host: usize, life: u64 },
    /// An agent's worker runs one round.
    Saved { host: usize, life: u64 },
    /// The worker's records have been saved.
    Effect { host: usize, boot: u64, life: u64, task: TaskId, action: Action },
    /// The runtime performs an action. The agent that requested it may have exited by then.
    Finished { host: usize, life: u64, task: TaskId, acted: Option<(Action, Outcome)> },
    /// The agent receives the result of an action or of inspecting a container.
    Probed { host: usize, life: u64, task: TaskId, check: CheckKind },
    /// A container's probe finishes.
    Exit { host: usize, boot: u64, task: TaskId, started: u64, code: i32 },
    /// A container exits, unless it has been restarted since the event was scheduled.
    ContainerChanged { host: usize, life: u64, task: TaskId },
    /// The agent is notified that a container changed.
    ViewApplied { host: usize, life: u64 },
    /// The host's network has applied a network view.
    Report { host: usize, life: u64 },
    /// The agent sends its pending status reports.
    AgentStart { host: usize, life: u64, boots: bool },
    /// An agent restarts. `boots` is set if its machine rebooted.
    Relay { relay_id: RelayId, to_node: bool, word: RelayMessage, since: u64 },
    /// A relay message arrives that was first sent at `since`.
    RelayTimeout { relay_id: RelayId },
    /// Both ends of a relay connection time out.
    Copied { host: usize, life: u64, relay_id: RelayId },
    /// A host has finished reading or writing a volume's directory.
    Move { manager: usize, life: u64, lead: u64, id: RequestId },
    /// The leader checks the progress of a volume move.
    Cleanup { manager: usize, life: u64, lead: u64 },
    /// The leader cleans up after volume moves.
    HangUp { manager: usize, client: usize, attempt: u64 },
    /// A client stops waiting for a volume move.
    Client { client: usize, attempt: u64 },
    /// A client's timer fires, for its next operation or for a timeout.
    Request { manager: usize, client: usize, attempt: u64, request: Arc<Request> },
    /// Its answer arrives.
    Reply { client: usize, attempt: u64, answer: Reply },
    /// The reply arrives at the client.
    Fault,
    /// The next fault is injected.
    FaultEnds { ending: Repair },
}
