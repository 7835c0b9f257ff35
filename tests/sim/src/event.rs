//! The events that make up a simulation. A fault can occur between any two of them.

use std::sync::Arc;

use cluster_task::{Action, Outcome};
use cluster_types::{Check, RequestId, TaskId};

use crate::client::{Answer, Request};
use crate::errand::{Errand, Word};
use crate::fault::Ending;
use crate::link::{Down, Up};
use crate::manager::RaftMessage;

/// The id of an agent's session, unique within a simulation.
pub(crate) type Stream = u64;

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
    Look { manager: usize, life: u64, stream: Stream },
    /// A manager restarts.
    ManagerStart { manager: usize, life: u64 },
    /// A manager's message in a session arrives.
    Down { stream: Stream, message: Arc<Down> },
    /// An agent's message in a session arrives.
    Up { stream: Stream, message: Up },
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
    Probed { host: usize, life: u64, task: TaskId, check: Check },
    /// A container's probe finishes.
    Exit { host: usize, boot: u64, task: TaskId, started: u64, code: i32 },
    /// A container exits, unless it has been restarted since the event was scheduled.
    Notice { host: usize, life: u64, task: TaskId },
    /// The agent is notified that a container changed.
    Viewed { host: usize, life: u64 },
    /// The host's network has applied a network view.
    Report { host: usize, life: u64 },
    /// The agent sends its pending status reports.
    AgentStart { host: usize, life: u64, boots: bool },
    /// An agent restarts. `boots` is set if its machine rebooted.
    Errand { errand: Errand, to_node: bool, word: Word, since: u64 },
    /// A relay message arrives that was first sent at `since`.
    ErrandBreaks { errand: Errand },
    /// Both ends of a relay connection time out.
    Copied { host: usize, life: u64, errand: Errand },
    /// A host has finished reading or writing a volume's directory.
    Move { manager: usize, life: u64, lead: u64, id: RequestId },
    /// The leader checks the progress of a volume move.
    Tidy { manager: usize, life: u64, lead: u64 },
    /// The leader cleans up after volume moves.
    HangUp { manager: usize, client: usize, attempt: u64 },
    /// A client stops waiting for a volume move.
    Client { client: usize, attempt: u64 },
    /// A client's timer fires, for its next operation or for a timeout.
    Request { manager: usize, client: usize, attempt: u64, request: Arc<Request> },
    /// Its answer arrives.
    Answer { client: usize, attempt: u64, answer: Answer },
    /// The reply arrives at the client.
    Fault,
    /// The next fault is injected.
    Ends { ending: Ending },
}
