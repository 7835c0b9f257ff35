//! The table of the sessions that are open on this manager, one per node. The event router wakes
//! sessions through it, the log broker sends through it, and the liveness check reads it. Sessions
//! also use it to learn which network view version the other nodes have applied.

mod handle;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use cluster_decide::networking::drain::Traffic;
use cluster_decide::nodes::admission::{AdmissionDecision, AgentInstance, ReplacedNonces};
use cluster_types::{NodeId, Timestamp, Version};

pub(crate) use handle::SessionHandle;

/// All sessions on this manager.
#[derive(Default)]
pub(crate) struct Sessions {
    table: Mutex<SessionTable>,
    opened: AtomicU64,
}

#[derive(Default)]
struct SessionTable {
    nodes: BTreeMap<NodeId, NodeSessions>,
    /// The sessions that have draining tasks and are waiting for all nodes to apply a newer view.
    /// The value is the lowest view version applied by any node when the session last checked.
    holding: BTreeMap<NodeId, Version>,
}

/// The session state of one node.
#[derive(Default)]
struct NodeSessions {
    open: Option<Arc<SessionHandle>>,
    /// The time of the last message of the node's previous session.
    heard: Option<Timestamp>,
    nonces: ReplacedNonces,
}

impl Sessions {
    /// Opens a session for a node and ends its previous one, or returns the reason for rejecting
    /// it.
    pub(crate) fn open(
        &self,
        node: NodeId,
        arrival: AgentInstance,
        silence: Duration,
        now: Timestamp,
    ) -> Result<Arc<SessionHandle>, AdmissionDecision> {
        let mut table = self.lock();
        let sessions = table.nodes.entry(node).or_default();
        let present = sessions.open.as_deref().map(SessionHandle::present);
        match sessions.nonces.judge(present.as_ref(), &arrival, silence, now) {
            AdmissionDecision::Open => {}
            refused @ (AdmissionDecision::Copied | AdmissionDecision::Replaced) => return Err(refused),
        }
        if let Some(old) = sessions.open.take() {
            old.end.cancel();
            if old.arrival.nonce != arrival.nonce {
                sessions.nonces.replace(old.arrival.nonce.clone());
            }
        }
        let number = self.opened.fetch_add(1, Ordering::Relaxed);
        let handle = Arc::new(SessionHandle::new(number, node, arrival, now));
        sessions.open = Some(Arc::clone(&handle));
        table.holding.remove(&node);
        // The new session has not applied any view yet, so the lowest applied version drops to
        // zero. Reset the draining sessions' copies of that version to match.
        table.holding.values_mut().for_each(|seen| *seen = Version(0));
        Ok(handle)
    }

    /// Records that a session has ended. Returns whether it was the node's current session, in
    /// which case the node is now disconnected.
    pub(crate) fn close(&self, handle: &SessionHandle) -> bool {
        let mut table = self.lock();
        if !table.is_current(handle) {
            return false;
        }
        if let Some(sessions) = table.nodes.get_mut(&handle.node) {
            sessions.open = None;
            sessions.heard = Some(handle.last_heard());
        }
        table.holding.remove(&handle.node);
        table.wake_draining();
        true
    }

    /// Returns the open session of a node.
    pub(crate) fn get(&self, node: NodeId) -> Option<Arc<SessionHandle>> {
        self.lock().nodes.get(&node).and_then(|sessions| sessions.open.clone())
    }

    /// Returns the nodes that have an open session.
    pub(crate) fn nodes(&self) -> Vec<NodeId> {
        self.lock().open_sessions().map(|handle| handle.node).collect()
    }

    /// Returns the time of each node's last message, whether or not its session is still open.
    pub(crate) fn last_heard(&self) -> BTreeMap<NodeId, Timestamp> {
        let heard = |sessions: &NodeSessions| sessions.open.as_ref().map(|open| open.last_heard()).or(sessions.heard);
        self.lock().nodes.iter().filter_map(|(node, sessions)| Some((*node, heard(sessions)?))).collect()
    }

    /// Returns the offsets of the connected nodes' clocks from the cluster's time.
    pub(crate) fn clock_offsets(&self) -> BTreeMap<NodeId, cluster_types::ClockOffset> {
        self.lock().nodes.iter().filter_map(|(node, sessions)| Some((*node, (*sessions.open.as_ref()?.clock_offset())?))).collect()
    }

    /// Makes the sessions of these nodes re-evaluate the state.
    pub(crate) fn wake(&self, nodes: impl IntoIterator<Item = NodeId>) {
        let table = self.lock();
        nodes.into_iter().filter_map(|node| table.nodes.get(&node)?.open.as_ref()).for_each(|handle| handle.mark_changed());
    }

    /// Makes all sessions re-evaluate the state.
    pub(crate) fn wake_all(&self) {
        self.lock().open_sessions().for_each(|handle| handle.mark_changed());
    }

    /// Registers `holder` as a session with draining tasks. Returns the view version that each
    /// connected node has applied, and the addresses that still have requests in flight. Until it
    /// [unregisters](Self::unregister_drain), `holder` is woken when all nodes have applied a newer
    /// version or those addresses change. A session must call this before it decides which tasks
    /// may stop, so that it cannot miss a change in between.
    pub(crate) fn register_drain(&self, holder: &SessionHandle) -> Traffic {
        let mut table = self.lock();
        let applied: BTreeMap<NodeId, Version> = table.open_sessions().map(|handle| (handle.node, handle.applied())).collect();
        if table.is_current(holder) {
            table.holding.insert(holder.node, applied.values().min().copied().unwrap_or_default());
        }
        let answering = table.open_sessions().flat_map(|handle| handle.busy_addresses()).collect();
        Traffic { applied, answering, ..Traffic::default() }
    }

    /// Returns the network view version that each connected node has applied.
    pub(crate) fn applied_versions(&self) -> BTreeMap<NodeId, Version> {
        self.lock().open_sessions().map(|handle| (handle.node, handle.applied())).collect()
    }

    /// Wakes the draining sessions after a node reported a different set of addresses with requests
    /// in flight.
    pub(crate) fn notify_busy_addresses_changed(&self) {
        let table = self.lock();
        table.holding.keys().filter_map(|node| table.nodes.get(node)?.open.as_ref()).for_each(|handle| handle.mark_changed());
    }

    /// Records that a session has no draining tasks.
    pub(crate) fn unregister_drain(&self, holder: &SessionHandle) {
        let mut table = self.lock();
        if table.is_current(holder) {
            table.holding.remove(&holder.node);
        }
    }

    /// Wakes the draining sessions, if necessary, after a node has applied a newer view.
    pub(crate) fn notify_view_applied(&self) {
        self.lock().wake_draining();
    }

    /// Ends the session of a removed node and drops the node's entry.
    pub(crate) fn remove(&self, node: NodeId) {
        let mut table = self.lock();
        table.holding.remove(&node);
        if let Some(handle) = table.nodes.remove(&node).and_then(|sessions| sessions.open) {
            handle.end.cancel();
        }
        table.wake_draining();
    }

    /// Ends all sessions when this manager stops leading.
    pub(crate) fn end_all(&self) {
        std::mem::take(&mut *self.lock()).open_sessions().for_each(|handle| handle.end.cancel());
    }

    fn lock(&self) -> MutexGuard<'_, SessionTable> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl SessionTable {
    fn open_sessions(&self) -> impl Iterator<Item = &Arc<SessionHandle>> {
        self.nodes.values().filter_map(|sessions| sessions.open.as_ref())
    }

    /// Returns whether a session is its node's current session.
    fn is_current(&self, handle: &SessionHandle) -> bool {
        self.nodes.get(&handle.node).and_then(|sessions| sessions.open.as_ref()).is_some_and(|open| open.number == handle.number)
    }

    /// Wakes each draining session if all nodes have applied a newer view since that session last
    /// checked.
    fn wake_draining(&self) {
        if self.holding.is_empty() {
            return;
        }
        let applied = self.open_sessions().map(|handle| handle.applied()).min().unwrap_or_default();
        let ready = self.holding.iter().filter(|(_, seen)| **seen < applied).map(|(node, _)| node);
        ready.filter_map(|node| self.nodes.get(node)?.open.as_ref()).for_each(|handle| handle.mark_changed());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SILENCE: Duration = Duration::from_secs(1);

    fn open(sessions: &Sessions, number: u128) -> Arc<SessionHandle> {
        let arrival = AgentInstance { nonce: "n".into(), boot: "b".into() };
        let handle = sessions.open(NodeId::from_bits(number), arrival, SILENCE, Timestamp(0)).unwrap();
        assert!(handle.take_change());
        handle
    }

    fn apply(sessions: &Sessions, handle: &SessionHandle, version: u64) {
        let further = handle.update_progress(|progress| {
            progress.record_evaluation(Version(version), true);
            progress.acknowledge(Version(version));
        });
        assert!(further);
        sessions.notify_view_applied();
    }

    #[test]
    fn a_draining_session_is_woken_only_when_all_nodes_have_applied() {
        let sessions = Sessions::default();
        let (first, second, third) = (open(&sessions, 1), open(&sessions, 2), open(&sessions, 3));
        let traffic = sessions.register_drain(&first);
        assert_eq!(traffic.applied.into_values().collect::<Vec<_>>(), [Version(0); 3]);
        apply(&sessions, &first, 5);
        apply(&sessions, &second, 6);
        assert!(!first.take_change());
        apply(&sessions, &third, 7);
        assert!(first.take_change() && !second.take_change());

        assert_eq!(sessions.register_drain(&first).applied.into_values().collect::<Vec<_>>(), [Version(5), Version(6), Version(7)]);
        apply(&sessions, &first, 8);
        assert!(first.take_change(), "all nodes have applied version 6");
        sessions.unregister_drain(&first);
        apply(&sessions, &second, 9);
        assert!(!first.take_change(), "it no longer has draining tasks");
    }

    #[test]
    fn a_drain_stops_waiting_for_closed_and_removed_sessions() {
        let sessions = Sessions::default();
        let (first, second, third) = (open(&sessions, 1), open(&sessions, 2), open(&sessions, 3));
        apply(&sessions, &first, 5);
        sessions.register_drain(&first);
        assert!(sessions.close(&second));
        assert!(!first.take_change());
        sessions.remove(third.node);
        assert!(first.take_change());
    }
}
