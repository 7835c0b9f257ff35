//! The current membership of a host, and the operations that change it.
//!
//! One lock is held through init, join, leave, recovery and certificate renewal, so they never run
//! at the same time.

use cluster_api::pb;
use cluster_async::compile_once;
use cluster_host::DaemonError;
use tokio::sync::{Mutex, watch};

use crate::host::Host;
use crate::join::CheckResult;
use crate::member::Member;
use crate::status::NodeHandle;
use crate::{init, join, leave, recover};

/// A host and the cluster that it belongs to, if any.
pub struct Membership {
    /// The parts that outlive the membership.
    pub host: Host,
    pub(crate) member: Mutex<Option<Member>>,
    /// Counts the changes of the membership.
    changed: watch::Sender<u64>,
    on_enter: Box<dyn Fn() + Send + Sync>,
}

impl Membership {
    /// Resumes the membership that is stored on disk. `on_enter` is called whenever the host later
    /// creates or joins a cluster.
    ///
    /// # Errors
    /// The stored identity cannot be read, or the node cannot be started.
    pub async fn resume(host: Host, on_enter: impl Fn() + Send + Sync + 'static) -> Result<Self, DaemonError> {
        let member = match host.identities.load().map_err(DaemonError::host("failed to read this node's identity"))? {
            Some(identity) => Some(Member::resume(&host, identity).await?),
            None => None,
        };
        Ok(Self { host, member: Mutex::new(member), changed: watch::Sender::new(0), on_enter: Box::new(on_enter) })
    }

    /// Subscribes to the start and the end of the membership, and to changes of role and address.
    #[must_use]
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.changed.subscribe()
    }

    pub(crate) fn notify_changed(&self) {
        self.changed.send_modify(|count| *count += 1);
    }

    fn entered(&self) {
        self.notify_changed();
        (self.on_enter)();
    }

    /// Returns the running node, or `None` if the host is not in a cluster. Waits while the
    /// membership is changing.
    #[compile_once]
    pub async fn node(&self) -> Option<NodeHandle> {
        self.member.lock().await.as_ref().map(NodeHandle::new)
    }

    /// Fills in the fields of `status` that describe the membership.
    #[compile_once]
    pub async fn describe(&self, status: &mut pb::StatusResponse) {
        if let Some(member) = self.member.lock().await.as_ref() {
            crate::status::describe(member, status);
        }
    }

    /// Creates a cluster with this host as its first manager.
    ///
    /// # Errors
    /// The host is already in a cluster, or its address, port or disk cannot be used.
    #[compile_once]
    pub async fn init(&self, request: pb::InitRequest) -> Result<pb::InitResponse, DaemonError> {
        let mut slot = self.member.lock().await;
        if slot.is_some() {
            return Err(DaemonError::AlreadyMember);
        }
        let (member, response) = init::init(&self.host, request).await?;
        *slot = Some(member);
        self.entered();
        Ok(response)
    }

    /// Joins a cluster, and calls `report` with the result of each check.
    ///
    /// # Errors
    /// A check fails, or the managers reject the node.
    pub async fn join(
        &self,
        request: &pb::JoinRequest,
        report: impl Fn(pb::JoinResponse) + Send + Sync,
    ) -> Result<pb::JoinResponse, DaemonError> {
        let mut slot = self.member.lock().await;
        let report = |check: &str, checked: CheckResult| report(checked.into_response(check));
        if slot.is_some() {
            join::switch_manager(&self.host, &mut slot, request, &report).await?;
        } else {
            *slot = Some(join::join(&self.host, request, &report).await?);
            self.entered();
        }
        let identity = slot.as_ref().ok_or(DaemonError::NotMember)?.credentials.identity();
        self.notify_changed();
        let role = pb::Role::from(identity.role).into();
        Ok(pb::JoinResponse { node_id: identity.node.to_string(), role, ..pb::JoinResponse::default() })
    }

    /// Leaves the cluster.
    ///
    /// # Errors
    /// The host is not in a cluster or, without `force`, the managers do not agree.
    #[compile_once]
    pub async fn leave(&self, force: bool) -> Result<(), DaemonError> {
        let mut slot = self.member.lock().await;
        let member = slot.take().ok_or(DaemonError::NotMember)?;
        let result = leave::leave(&self.host, member, force).await.map_err(|(member, error)| {
            *slot = Some(*member);
            error
        });
        self.notify_changed();
        result
    }

    /// Makes this host the only manager of its cluster, from its own state or from `backup`.
    ///
    /// # Errors
    /// There is no state to recover from, the other managers still have a quorum, or the disk fails.
    #[compile_once]
    pub async fn recover(&self, first: pb::RecoverRequest, backup: Option<Vec<u8>>) -> Result<pb::RecoverResponse, DaemonError> {
        let mut slot = self.member.lock().await;
        let recovered = recover::recover(&self.host, &mut slot, recover::RecoveryRequest { first, backup }).await;
        self.notify_changed();
        recovered
    }

    /// Waits until the agent or Raft has stopped unexpectedly, and returns the reason. The daemon
    /// then exits, and its next start restores the node from disk.
    #[compile_once]
    pub async fn failure(&self) -> String {
        let mut changed = self.changes();
        loop {
            changed.borrow_and_update();
            let stopping = self.member.lock().await.as_ref().map(Member::stopped);
            tokio::select! {
                () = async { stopping.unwrap_or_else(|| Box::pin(std::future::pending())).await } => {}
                _ = changed.changed() => continue,
            }
            // Leaving and demotion also stop the agent or Raft, but they hold the lock until they
            // are done. Checking again under the lock therefore finds only real failures.
            if let Some(reason) = self.member.lock().await.as_ref().and_then(Member::failure_reason) {
                return reason;
            }
        }
    }

    /// Stops the node for a restart of the daemon. Its containers keep running.
    #[compile_once]
    pub async fn stop(&self) {
        let member = self.member.lock().await.take();
        if let Some(member) = member {
            member.stop_for_restart(&self.host).await;
        }
    }

    /// Stops the node because the host is shutting down. Removes its tasks from load balancing,
    /// awaits `stop_containers`, and then stops the manager.
    pub async fn shut_down(&self, stop_containers: impl Future<Output = ()>) {
        let (member, mut manager) = (self.member.lock().await.take(), None);
        if let Some(member) = member {
            member.agent.withdraw().await;
            // Stop the agent before the containers. If the agent reported their exits, the managers
            // would apply the restart policies instead of replacing the tasks as they do for a lost
            // node.
            member.agent.shutdown().await;
            manager = member.manager;
        }
        stop_containers.await;
        if let Some(manager) = manager {
            manager.stop(&self.host.control).await;
        }
    }
}
