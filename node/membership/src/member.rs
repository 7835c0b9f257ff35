//! A running cluster member: its credentials, its agent and, if its certificate has the manager
//! role, its manager.
//!
//! The certificate alone determines the role. When the node's role or Raft membership changes, the
//! managers request a renewal, and the new certificate starts or stops the manager. The role may
//! change faster than the node renews, in which case only the newest certificate matters.

use std::sync::Arc;

use cluster_agent::{Agent, AgentConfig, SessionState};
use cluster_api::{ApiErrorKind, Credentials, pb};
use cluster_manager::{Clock as _, SystemClock, ca};
use cluster_raft::Raft;
use cluster_types::{NodeDescription, Role};
use futures::future::BoxFuture;

use crate::host::Host;
use crate::identity_store::StoredIdentity;
use crate::manager_side::{ManagerListener, ManagerSide, raft_config};
use crate::{disconnected, managers, raft_directory};
use cluster_host::error::DaemonError;
use cluster_host::files::remove_directory;
use cluster_host::{address, machine};

/// A node that is in a cluster.
pub(crate) struct Member {
    pub(crate) identity: StoredIdentity,
    pub(crate) credentials: Credentials,
    pub(crate) agent: Agent,
    pub(crate) manager: Option<ManagerSide>,
    /// The agent's count of renewal requests at the start of the last successful renewal. A higher
    /// count means that another renewal is needed.
    renewals_seen: u64,
}

impl Member {
    /// Starts the node with the given identity, for example at the end of a join.
    ///
    /// # Errors
    /// The identity, the port, the Raft log or the task store cannot be used.
    pub(crate) async fn start(host: &Host, identity: StoredIdentity) -> Result<Self, DaemonError> {
        let credentials = credentials(&identity)?;
        let agent = start_agent(host, &identity, &credentials).await?;
        let mut member = Self { identity, credentials, agent, manager: None, renewals_seen: 0 };
        if let Err(error) = member.reconcile_role(host).await {
            member.agent.shutdown().await;
            return Err(error);
        }
        Ok(member)
    }

    /// Starts the node with its stored identity after a daemon restart. A manager that is not a
    /// Raft member yet first renews its certificate and only then joins Raft, because it may have
    /// been demoted while the daemon was down.
    ///
    /// # Errors
    /// The identity, the port, the Raft log or the task store cannot be used.
    pub(crate) async fn resume(host: &Host, identity: StoredIdentity) -> Result<Self, DaemonError> {
        if identity.raft_id.is_some() {
            return Self::start(host, identity).await;
        }
        // Raft files may remain if the daemon was killed while it was leaving the Raft group.
        remove_raft(host)?;
        let credentials = credentials(&identity)?;
        let agent = start_agent(host, &identity, &credentials).await?;
        Ok(Self { identity, credentials, agent, manager: None, renewals_seen: 0 })
    }

    /// Starts the first member of a new cluster. `raft` is already running, and `port` is already
    /// open.
    ///
    /// # Errors
    /// The task store cannot be used.
    pub(crate) async fn start_first(
        host: &Host,
        identity: StoredIdentity,
        credentials: Credentials,
        raft: Raft,
        port: ManagerListener,
    ) -> Result<Self, DaemonError> {
        let manager = ManagerSide::start(host, raft, &credentials, port, identity.advertise);
        let agent = start_agent(host, &identity, &credentials).await?;
        Ok(Self { identity, credentials, agent, manager: Some(manager), renewals_seen: 0 })
    }

    /// Returns the role in the node's certificate.
    pub(crate) fn role(&self) -> Role {
        self.credentials.identity().role
    }

    /// Returns the manager addresses to try, starting with the manager that the agent has a session
    /// with. Without this order, a manager that a recovery left out would send its requests to
    /// itself, and would never learn that it was demoted.
    pub(crate) fn managers(&self) -> Vec<String> {
        let mut managers = self.known_managers();
        if let SessionState::Open { manager, .. } = self.agent.status().presence {
            managers.retain(|known| *known != manager);
            managers.insert(0, manager);
        }
        managers
    }

    /// Returns the known manager addresses. They come from the first of these sources that lists
    /// another manager: the leader's last update, this node's Raft state, and the stored identity.
    /// A new or demoted manager has no usable Raft state. If this node is a manager, its own
    /// address is added last, because it may be unable to serve its own request.
    fn known_managers(&self) -> Vec<String> {
        let own = self.identity.advertise.to_string();
        let view = self.raft().map(|raft| raft.view());
        let raft_members = view.iter().flat_map(|view| view.nodes()).filter_map(|node| Some(node.manager.as_ref()?.address.to_string()));
        let known = [self.agent.status().managers, raft_members.collect(), self.identity.managers.clone()];
        let others = known.map(|managers| managers.into_iter().filter(|manager| *manager != own).collect::<Vec<_>>());
        let others = others.into_iter().find(|managers| !managers.is_empty()).unwrap_or_default();
        others.into_iter().chain(self.identity.manager_name.clone()).chain(self.manager.is_some().then_some(own)).collect()
    }

    /// Renews the certificate and applies the role in it.
    ///
    /// # Errors
    /// No manager issues a certificate, in which case the old one is kept, or the new role cannot
    /// be applied.
    pub(crate) async fn renew(&mut self, host: &Host) -> Result<(), DaemonError> {
        // Read the counter first, so that a role change during this renewal triggers another
        // renewal.
        let wanted = self.agent.status().renewals_wanted;
        let (issued, key) = match managers::renew(&self.managers(), &self.credentials).await {
            Err(error) if matches!(error.kind, ApiErrorKind::Unavailable | ApiErrorKind::Timeout) => {
                self.self_issue_if_expired(host, self.raft())?.ok_or(error)?
            }
            renewed => renewed?,
        };
        let raft_member = issued.seat.map(|raft_member| Some(raft_member.raft_id).filter(|raft_id| *raft_id != 0));
        self.install_certificate(host, issued, key)?;
        if raft_member.is_some_and(|raft_member| raft_member != self.identity.raft_id) {
            // The node was demoted, and possibly promoted again, so its old Raft state is obsolete.
            self.leave_raft(host).await?;
        }
        self.reconcile_role(host).await?;
        self.renewals_seen = wanted;
        Ok(())
    }

    /// Issues a certificate from the local Raft state if this manager's certificate has expired,
    /// because no other node accepts an expired one.
    fn self_issue_if_expired(&self, host: &Host, raft: Option<Raft>) -> Result<Option<managers::IssuedCertificate>, DaemonError> {
        let own = self.credentials.identity();
        let Some(raft) = raft.filter(|_| own.expires_at() <= SystemClock::default().wall()) else { return Ok(None) };
        let issued = ca::issue_own_certificate(&raft.view(), own.node, host.config.certificate_life)?;
        if issued.is_some() {
            tracing::warn!("this manager's certificate has expired: issued a new one from its local state");
        }
        Ok(issued)
    }

    /// Starts using a new certificate and saves it.
    fn install_certificate(&mut self, host: &Host, issued: pb::IssueResponse, key: String) -> Result<(), DaemonError> {
        let step = "failed to save the new certificate";
        if issued.root_pem != self.identity.root {
            // Using this certificate tells the leader that the node has the new roots, so save them first.
            let (certificate, root) = (issued.certificate_pem.clone(), issued.root_pem.clone());
            host.identities
                .save(&StoredIdentity { certificate, key: key.clone(), root, ..self.identity.clone() })
                .map_err(DaemonError::host(step))?;
        }
        self.credentials.replace(&issued.certificate_pem, &key, &issued.root_pem).map_err(DaemonError::host(step))?;
        self.identity.certificate = issued.certificate_pem;
        self.identity.key = key;
        self.identity.root = issued.root_pem;
        if !issued.manager_addresses.is_empty() {
            self.identity.managers = issued.manager_addresses;
        }
        host.identities.save(&self.identity).map_err(DaemonError::host(step))?;
        tracing::info!(role = ?self.role(), "this node has a new certificate");
        Ok(())
    }

    /// Starts or stops the manager according to the role in the certificate.
    async fn reconcile_role(&mut self, host: &Host) -> Result<(), DaemonError> {
        match (self.role(), self.manager.is_some()) {
            (Role::Manager, false) => self.become_manager(host).await,
            (Role::Worker, true) => self.leave_raft(host).await,
            (Role::Manager, true) | (Role::Worker, false) => Ok(()),
        }
    }

    async fn become_manager(&mut self, host: &Host) -> Result<(), DaemonError> {
        let port = ManagerListener::open(&host.config, &self.credentials, self.identity.advertise).await?;
        match self.start_raft(host).await {
            Ok(raft) => self.manager = Some(ManagerSide::start(host, raft, &self.credentials, port, self.identity.advertise)),
            Err(error) => {
                port.close().await;
                return Err(error);
            }
        }
        Ok(())
    }

    async fn start_raft(&mut self, host: &Host) -> Result<Raft, DaemonError> {
        let raft_id = match self.identity.raft_id {
            Some(raft_id) => raft_id,
            None => self.join_raft(host).await?,
        };
        raft_directory::activate_staged(&host.config.data_dir, raft_id)
            .map_err(DaemonError::host("failed to switch to the recovered Raft log"))?;
        let config = raft_config(host, &self.identity, &self.credentials, raft_id);
        let raft = Raft::start(config).await.map_err(DaemonError::host("failed to start Raft"))?;
        if let Some((issued, key)) = self.self_issue_if_expired(host, Some(raft.clone()))? {
            self.install_certificate(host, issued, key)?;
        }
        Ok(raft)
    }

    /// Joins the Raft group with an empty log, discarding the log of any earlier membership.
    /// Returns the new Raft ID.
    async fn join_raft(&mut self, host: &Host) -> Result<u64, DaemonError> {
        remove_raft(host)?;
        let raft_member = managers::join_raft(&self.identity.managers, &self.credentials, self.identity.advertise.to_string()).await?;
        if raft_member.seals {
            host.keyring.initialize(None).map_err(DaemonError::host("failed to create this manager's keyring"))?;
        }
        self.identity.raft_id = Some(raft_member.raft_id);
        self.identity.managers = raft_member.manager_addresses;
        host.identities.save(&self.identity).map_err(DaemonError::host("failed to save this manager's Raft membership"))?;
        Ok(raft_member.raft_id)
    }

    async fn leave_raft(&mut self, host: &Host) -> Result<(), DaemonError> {
        self.identity.managers.retain(|address| *address != self.identity.advertise.to_string());
        self.identity.raft_id = None;
        host.identities.save(&self.identity).map_err(DaemonError::host("failed to clear this manager's Raft membership"))?;
        if let Some(side) = self.manager.take() {
            side.stop(&host.control).await;
        }
        remove_raft(host)
    }

    /// Restarts the agent with another identity. The managers are notified of the restart, so the
    /// node's tasks are not replaced.
    ///
    /// # Errors
    /// The new agent cannot start. The daemon then exits, as it does whenever its agent stops, and
    /// is restarted.
    pub(crate) async fn restart_agent(&mut self, host: &Host, identity: StoredIdentity) -> Result<(), DaemonError> {
        self.agent.shutdown_for_restart().await;
        self.agent = start_agent(host, &identity, &self.credentials).await?;
        (self.identity, self.renewals_seen) = (identity, 0);
        Ok(())
    }

    /// Stops the agent and the manager. Containers keep running.
    pub(crate) async fn stop(self, host: &Host) {
        self.agent.shutdown().await;
        if let Some(side) = self.manager {
            side.stop(&host.control).await;
        }
    }

    /// Like [`Member::stop`], but notifies the managers that this node will be back soon.
    pub(crate) async fn stop_for_restart(self, host: &Host) {
        self.agent.shutdown_for_restart().await;
        if let Some(side) = self.manager {
            side.stop(&host.control).await;
        }
    }

    /// Returns the Raft instance, if this node is a manager.
    pub(crate) fn raft(&self) -> Option<Raft> {
        self.manager.as_ref().map(|side| side.manager.raft().clone())
    }

    /// Returns a future that completes when the agent or Raft stops, for any reason.
    pub(crate) fn stopped(&self) -> BoxFuture<'static, ()> {
        let (agent, raft) = (self.agent.ended(), self.raft());
        Box::pin(async move {
            match raft {
                Some(raft) => {
                    tokio::select! {
                        () = agent => {}
                        _ = raft.stopped() => {}
                    }
                }
                None => agent.await,
            }
        })
    }

    /// Returns the reason that the agent or Raft has stopped, or `None` if neither has.
    pub(crate) fn failure_reason(&self) -> Option<String> {
        let raft = self.raft().and_then(|raft| raft.progress().stopped).map(|reason| format!("raft: {reason}"));
        raft.or_else(|| self.agent.has_ended().then(|| "the agent stopped unexpectedly: see the daemon's log".to_owned()))
    }

    /// Returns a future that completes when the managers request a new renewal, or immediately if
    /// the node has the manager role but no running manager.
    pub(crate) fn renewal_requested(&self) -> impl Future<Output = ()> + use<> {
        let (mut status, seen) = (self.agent.watch(), self.renewals_seen);
        let lacks_membership = self.role() == Role::Manager && self.manager.is_none();
        async move {
            if lacks_membership {
                return;
            }
            if status.wait_for(|status| status.renewals_wanted > seen).await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }
}

/// Parses the credentials of a stored identity.
///
/// # Errors
/// A certificate or the key is invalid.
pub(crate) fn credentials(identity: &StoredIdentity) -> Result<Credentials, DaemonError> {
    Credentials::from_pem(&identity.certificate, &identity.key, &identity.root)
        .map_err(DaemonError::host("failed to read this node's identity"))
}

async fn start_agent(host: &Host, identity: &StoredIdentity, credentials: &Credentials) -> Result<Agent, DaemonError> {
    let managers = identity.managers.iter().chain(&identity.manager_name).cloned().collect();
    let mut config = AgentConfig::new(credentials.identity().node, Arc::new(credentials.clone()), managers);
    config.data_dir = Some(host.config.data_dir.join("agent"));
    let underlay = address::underlay(identity.advertise);
    if let Some(network) = &host.engine.network {
        network.set_underlay(identity.advertise.ip());
    }
    let generic = host.config.generic.clone();
    let registry = host.engine.registry_port;
    config.describe = Arc::new(move || NodeDescription { generic: generic.clone(), registry, ..machine::describe(underlay) });
    if let Some(usage) = &host.engine.standalone {
        config.standalone = usage.clone();
    }
    config.data_path = Arc::clone(&host.engine.data_path);
    config.successor = Arc::clone(&host.engine.successor);
    config.store = Arc::clone(&host.engine.store);
    config.incarnation = identity.incarnation;
    config.boot_id = machine::boot_id();
    let agent = Agent::start(config, Arc::clone(&host.engine.runtime)).await.map_err(DaemonError::host("failed to start the agent"))?;
    if let Some(network) = &host.engine.network {
        cluster_async::spawn(disconnected::watch_session(agent.watch(), network.clone()));
    }
    Ok(agent)
}

/// Removes the Raft log of a previous membership and the keys that encrypted it.
///
/// # Errors
/// The files cannot be removed.
pub(crate) fn remove_raft(host: &Host) -> Result<(), DaemonError> {
    let data_dir = &host.config.data_dir;
    let removed = remove_directory(&data_dir.join("raft")).and_then(|()| remove_directory(&raft_directory::previous_dir(data_dir)));
    let removed = removed.and_then(|()| host.keyring.remove());
    removed.map_err(DaemonError::host("failed to remove an old Raft log"))
}
