//! The handle through which the rest of the manager reaches an open session.

use std::collections::{BTreeSet, VecDeque};
use std::net::Ipv4Addr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use cluster_api::pb;
use cluster_decide::networking::view_acks::ViewAcks;
use cluster_decide::nodes::admission::{AgentInstance, CurrentSession};
use cluster_types::{ClockOffset, NodeId, Timestamp, Version};
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

/// The maximum number of messages queued for one session. A node that does not read them is treated
/// as unresponsive.
const MAX_QUEUED_MESSAGES: usize = 64;

/// The state shared between a session's task and the code that wakes it or sends through it.
pub(crate) struct SessionHandle {
    /// A number that is unique among this manager's sessions.
    pub(crate) number: u64,
    /// The session's node.
    pub(crate) node: NodeId,
    /// The agent's remote address and the expiry time of its certificate, once the session has started.
    pub(crate) peer: std::sync::OnceLock<(String, Timestamp)>,
    pub(super) arrival: AgentInstance,
    heard: AtomicU64,
    /// The offset of the node's clock from the cluster's time.
    clock_offset: Mutex<Option<ClockOffset>>,
    committed: AtomicU64,
    /// Whether a reported status could not be committed. No later status is acknowledged after
    /// that.
    lost: AtomicBool,
    /// Whether the node, its assignments or its network view may have changed.
    changed: AtomicBool,
    progress: Mutex<ViewAcks>,
    /// The addresses to which the node sends no new requests, but still has requests in flight.
    answering: Mutex<BTreeSet<Ipv4Addr>>,
    messages: Mutex<VecDeque<pb::manager_message::Item>>,
    wake: Notify,
    /// Cancel this token to end the session.
    pub(crate) end: CancellationToken,
}

impl SessionHandle {
    pub(super) fn new(number: u64, node: NodeId, arrival: AgentInstance, now: Timestamp) -> Self {
        Self {
            peer: std::sync::OnceLock::new(),
            number,
            node,
            arrival,
            heard: AtomicU64::new(now.0),
            clock_offset: Mutex::default(),
            committed: AtomicU64::new(0),
            lost: AtomicBool::new(false),
            changed: AtomicBool::new(true),
            progress: Mutex::default(),
            answering: Mutex::default(),
            messages: Mutex::default(),
            wake: Notify::new(),
            end: CancellationToken::new(),
        }
    }

    pub(super) fn present(&self) -> CurrentSession {
        CurrentSession { arrival: self.arrival.clone(), heard: self.last_heard() }
    }

    /// Records that a message was received.
    pub(crate) fn record_message(&self, now: Timestamp) {
        self.heard.store(now.0, Ordering::Relaxed);
    }

    /// Returns the time of the last received message.
    pub(crate) fn last_heard(&self) -> Timestamp {
        Timestamp(self.heard.load(Ordering::Relaxed))
    }

    /// Locks the offset of the node's clock, which is known once the node has reported that clock.
    pub(crate) fn clock_offset(&self) -> MutexGuard<'_, Option<ClockOffset>> {
        self.clock_offset.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records that one of the reported statuses cannot be committed.
    pub(crate) fn mark_report_dropped(&self) {
        self.lost.store(true, Ordering::Relaxed);
    }

    /// Records how many of the reported statuses are committed, unless one was dropped.
    pub(crate) fn set_committed(&self, statuses: u64) {
        if self.lost.load(Ordering::Relaxed) {
            return;
        }
        self.committed.fetch_max(statuses, Ordering::Relaxed);
        self.wake.notify_one();
    }

    /// Returns how many of the reported statuses are committed.
    pub(crate) fn committed_statuses(&self) -> u64 {
        self.committed.load(Ordering::Relaxed)
    }

    /// Makes the session re-evaluate the state. If a change is already pending, the session is not
    /// woken again.
    pub(crate) fn mark_changed(&self) {
        if !self.changed.swap(true, Ordering::AcqRel) {
            self.wake.notify_one();
        }
    }

    /// Returns whether a change is pending, and clears the flag.
    pub(crate) fn take_change(&self) -> bool {
        self.changed.swap(false, Ordering::AcqRel)
    }

    /// Updates the node's network view progress. Returns whether its applied version increased.
    pub(crate) fn update_progress(&self, note: impl FnOnce(&mut ViewAcks)) -> bool {
        let mut progress = self.lock_progress();
        let before = progress.applied();
        note(&mut progress);
        progress.applied() > before
    }

    /// Returns the latest network view version that the node has applied.
    pub(super) fn applied(&self) -> Version {
        self.lock_progress().applied()
    }

    /// Sets the addresses to which the node has requests in flight. Returns whether the set
    /// changed.
    pub(crate) fn set_busy_addresses(&self, addresses: BTreeSet<Ipv4Addr>) -> bool {
        let mut answering = self.answering.lock().unwrap_or_else(PoisonError::into_inner);
        std::mem::replace(&mut *answering, addresses) != *answering
    }

    pub(super) fn busy_addresses(&self) -> BTreeSet<Ipv4Addr> {
        self.answering.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Queues a message for the agent. Returns false if the queue is full.
    pub(crate) fn send(&self, message: pb::manager_message::Item) -> bool {
        let mut messages = self.messages.lock().unwrap_or_else(PoisonError::into_inner);
        let room = messages.len() < MAX_QUEUED_MESSAGES;
        if room {
            messages.push_back(message);
        }
        drop(messages);
        self.wake.notify_one();
        room
    }

    /// Takes all queued messages.
    pub(crate) fn take_messages(&self) -> VecDeque<pb::manager_message::Item> {
        std::mem::take(&mut *self.messages.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Waits until there may be something to send.
    pub(crate) async fn woken(&self) {
        self.wake.notified().await;
    }

    fn lock_progress(&self) -> MutexGuard<'_, ViewAcks> {
        self.progress.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
