//! The agent's session with the managers. This module finds the leader, keeps one session open and
//! dispatches its messages.
//!
//! It makes no decisions about tasks. Any error ends the session, and the next session starts with
//! a full set of assignments, so error recovery uses the same code as a normal start. The worker
//! and its containers keep running while no manager is reachable.

mod book;
mod link;
mod news;
mod removal;

use std::sync::Arc;
use std::time::Instant;

use cluster_task::Fence;
use cluster_types::{Delivery, NodeDescription};
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;

use crate::agent::{AgentStatus, Presence};
use crate::ahead::Ahead;
use crate::applier::Views;
use crate::data_path::DataPath;
use crate::dial::Dial;
use crate::errands::Errands;
use crate::reports::Reports;
use crate::worker::Command;

pub(crate) use book::Book;
use link::{End, Link};
pub(crate) use removal::Removal;

/// Opens sessions and holds the state that outlives them.
pub(crate) struct Connector {
    pub(crate) dial: Arc<dyn Dial>,
    pub(crate) describe: Arc<dyn Fn() -> NodeDescription + Send + Sync>,
    pub(crate) runtime: Arc<dyn cluster_runtime::Runtime>,
    pub(crate) errands: Errands,
    pub(crate) reports: Arc<Reports>,
    pub(crate) commands: mpsc::Sender<Command>,
    pub(crate) status: watch::Sender<AgentStatus>,
    /// Cancelled when the agent is about to restart and must notify the managers.
    pub(crate) farewell: CancellationToken,
    pub(crate) stop: CancellationToken,
    pub(crate) boot_id: String,
    /// Distinguishes this agent process from others that use the same node identity.
    pub(crate) nonce: String,
    pub(crate) book: Book,
    pub(crate) fence: Fence,
    pub(crate) removal: Removal,
    /// The network view, which is kept across sessions.
    pub(crate) views: Views,
    /// The prefetched images, which are kept across sessions.
    pub(crate) ahead: Ahead,
    /// The data path, which supplies its status and traffic statistics.
    pub(crate) data_path: Arc<dyn DataPath>,
}

impl Connector {
    /// Keeps a session open until the agent stops or the node is removed.
    pub(crate) async fn run(mut self) {
        loop {
            let Some(manager) = self.book.next() else {
                tracing::error!("no manager address is known; containers keep running, but the node receives no updates");
                return self.stop.cancelled().await;
            };
            let end = Link::run(&mut self, &manager).await;
            self.status.send_if_modified(|status| status.leave_session());
            match end {
                End::Stopped => return,
                End::Redirected(leader) => {
                    tracing::debug!(%manager, %leader, "redirected to the leader");
                    self.removal.deferred(&manager);
                    self.book.redirected(leader);
                }
                End::Removed(reason) => {
                    tracing::warn!(%manager, %reason, "a manager rejected this node as removed");
                    if self.removal.said(&manager, self.book.managers(), Instant::now()) {
                        return self.removed(reason).await;
                    }
                }
                End::Copied(reason) => {
                    tracing::error!(%manager, %reason, "another host is using this node's identity");
                    self.trouble(reason);
                }
                End::Lost(reason) => {
                    tracing::info!(%manager, %reason, "session ended or could not be opened");
                    self.trouble(format!("{manager}: {reason}"));
                }
            }
            let pause = self.book.pause();
            tokio::select! {
                () = self.stop.cancelled() => return,
                () = self.farewell.cancelled() => return,
                () = tokio::time::sleep(pause) => {}
            }
        }
    }

    fn trouble(&self, reason: String) {
        self.status.send_modify(|status| status.trouble = Some(reason));
    }

    async fn removed(&mut self, reason: String) {
        tracing::error!(%reason, "this node was removed from the cluster; stopping its containers");
        self.views.forget();
        self.data_path.certify(&Delivery { full: true, ..Delivery::default() });
        self.ahead.clear();
        // If the worker has exited, there is nothing to stop.
        let _ = self.commands.send(Command::Evict).await;
        self.status.send_modify(|status| status.presence = Presence::Removed { reason });
        self.stop.cancelled().await;
    }
}
