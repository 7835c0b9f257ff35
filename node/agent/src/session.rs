//! The agent's session with the managers. This module finds the leader, keeps one session open and
//! dispatches its messages.
//!
//! It makes no decisions about tasks. Any error ends the session, and the next session starts with
//! a full set of assignments, so error recovery uses the same code as a normal start. The worker
//! and its containers keep running while no manager is reachable.

mod connection;
mod manager_list;
mod network_status;
mod removal;

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::Instant;

use cluster_task::Fence;
use cluster_types::{NodeDescription, StandaloneUsage, SyncUpdate};
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;

use crate::agent::{AgentStatus, SessionState};
use crate::applier::ViewSender;
use crate::data_path::DataPath;
use crate::dial::Dial;
use crate::prefetch::ImagePrefetcher;
use crate::relay::RelayHandler;
use crate::reports::ReportQueue;
use crate::worker::WorkerCommand;

use connection::{SessionConnection, SessionEnd};
pub(crate) use manager_list::ManagerList;
pub(crate) use removal::RemovalDetector;

/// Opens sessions and holds the state that outlives them.
pub(crate) struct Connector {
    pub(crate) clock: Arc<dyn crate::clock::Clock>,
    pub(crate) dial: Arc<dyn Dial>,
    pub(crate) describe: Arc<dyn Fn() -> NodeDescription + Send + Sync>,
    pub(crate) standalone: watch::Receiver<StandaloneUsage>,
    pub(crate) runtime: Arc<dyn cluster_runtime::Runtime>,
    pub(crate) relay_handler: RelayHandler,
    pub(crate) reports: Arc<ReportQueue>,
    pub(crate) commands: mpsc::Sender<WorkerCommand>,
    pub(crate) status: watch::Sender<AgentStatus>,
    /// Cancelled when the agent is about to restart and must notify the managers.
    pub(crate) farewell: CancellationToken,
    pub(crate) stop: CancellationToken,
    pub(crate) boot_id: String,
    /// Distinguishes this agent process from others that use the same node identity.
    pub(crate) nonce: String,
    pub(crate) manager_list: ManagerList,
    pub(crate) fence: Fence,
    pub(crate) removal: RemovalDetector,
    /// The network view, which is kept across sessions.
    pub(crate) views: ViewSender,
    pub(crate) view_bytes: Arc<AtomicUsize>,
    /// The prefetched images, which are kept across sessions.
    pub(crate) ahead: ImagePrefetcher,
    /// The data path, which supplies its status and traffic statistics.
    pub(crate) data_path: Arc<dyn DataPath>,
}

impl Connector {
    /// Keeps a session open until the agent stops or the node is removed.
    pub(crate) async fn run(mut self) {
        loop {
            let Some(manager) = self.manager_list.next() else {
                tracing::error!("no manager address is known; containers keep running, but the node receives no updates");
                return self.stop.cancelled().await;
            };
            let end = SessionConnection::run(&mut self, &manager).await;
            self.status.send_if_modified(|status| status.leave_session());
            match end {
                SessionEnd::Stopped => return,
                SessionEnd::Redirected(leader) => {
                    tracing::debug!(%manager, %leader, "redirected to the leader");
                    self.removal.record_redirect(&manager);
                    self.manager_list.redirected(leader);
                }
                SessionEnd::Removed(reason) => {
                    tracing::warn!(%manager, %reason, "a manager reports that this node was removed from the cluster");
                    if self.removal.record_rejection(&manager, self.manager_list.managers(), Instant::now()) {
                        return self.handle_removal(reason).await;
                    }
                }
                SessionEnd::DuplicateIdentity(reason) => {
                    tracing::error!(%manager, %reason, "another host is using this node's identity");
                    self.set_last_error(reason);
                }
                SessionEnd::Lost(reason) => {
                    tracing::info!(%manager, %reason, "session ended or could not be opened");
                    self.set_last_error(format!("{manager}: {reason}"));
                }
            }
            let pause = self.manager_list.next_backoff();
            tokio::select! {
                () = self.stop.cancelled() => return,
                () = self.farewell.cancelled() => return,
                () = tokio::time::sleep(pause) => {}
            }
        }
    }

    fn set_last_error(&self, reason: String) {
        self.status.send_modify(|status| status.last_error = Some(reason));
    }

    async fn handle_removal(&mut self, reason: String) {
        tracing::error!(%reason, "this node was removed from the cluster; stopping its containers");
        self.views.clear();
        self.data_path.update_certificates(&SyncUpdate { full: true, ..SyncUpdate::default() });
        self.ahead.clear();
        // If the worker has exited, there is nothing to stop.
        let _ = self.commands.send(WorkerCommand::Evict).await;
        self.status.send_modify(|status| status.presence = SessionState::Removed { reason });
        self.stop.cancelled().await;
    }
}
