//! A node that is in a cluster: its credentials, its agent, and its manager side when its certificate says manager.
//!
//! Its role follows its certificate and nothing else. The managers say when the role changed, or its seat among them; a new certificate then
//! starts or stops the manager side. Roles may change faster than a node can follow: whatever it missed, the newest certificate counts.

use std::sync::Arc;

use cluster_agent::{Agent, AgentConfig, SessionState};
use cluster_api::{ApiErrorKind, Credentials, pb};
use cluster_manager::{Clock as _, SystemClock, ca};
use cluster_raft::Raft;
use cluster_types::{NodeDescription, Role};
use futures::future::BoxFuture;

use crate::host::Host;
use crate::identity_store::StoredIdentity;
use crate::manager_side::{ManagerSide, Port, raft_config};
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
    /// How often the managers had asked for a renewal when the last successful one began.
    renewals_seen: u64,
}

impl Member {
    /// Starts what the stored identity says, at the end of a join.
    ///
    /// # Errors
    /// When the identity, the port, the log or the ledger cannot be used.
    pub(crate) async fn start(host: &Host, identity: StoredIdentity) -> Result<Self, DaemonError> {
        let credentials = credentials(&identity)?;
        let agent = start_agent(host, &identity, &credentials).await?;
        let mut member = Self { identity, credentials, agent, manager: None, renewals_seen: 0 };
        if let Err(error) = member.follow_role(host).await {
            member.agent.shutdown().await;
            return Err(error);
        }
        Ok(member)
    }

    /// Starts what the stored identity says, after a restart of the daemon. A manager that has no seat yet takes it when it can: it may be
    /// one no longer.
    ///
    /// # Errors
    /// When the identity, the port, the log or the ledger cannot be used.
    pub(crate) async fn resume(host: &Host, identity: StoredIdentity) -> Result<Self, DaemonError> {
        if identity.raft_id.is_some() {
            return Self::start(host, identity).await;
        }
        // A seat that was given up when the daemon was killed may have left something.
        remove_raft(host)?;
        let credentials = credentials(&identity)?;
        let agent = start_agent(host, &identity, &credentials).await?;
        Ok(Self { identity, credentials, agent, manager: None, renewals_seen: 0 })
    }

    /// Starts the first member of a new cluster, whose Raft runs already behind `port`.
    ///
    /// # Errors
    /// When the ledger cannot be used.
    pub(crate) async fn first(
        host: &Host,
        identity: StoredIdentity,
        credentials: Credentials,
        raft: Raft,
        port: Port,
    ) -> Result<Self, DaemonError> {
        let manager = ManagerSide::start(host, raft, &credentials, port, identity.advertise);
        let agent = start_agent(host, &identity, &credentials).await?;
        Ok(Self { identity, credentials, agent, manager: Some(manager), renewals_seen: 0 })
    }

    /// Whether this node is a manager by its certificate.
    pub(crate) fn role(&self) -> Role {
        self.credentials.identity().role
    }

    /// Managers that may be asked: first the one that the agent obeys. A manager that is out after a recovery would else ask itself, and stay one.
    pub(crate) fn managers(&self) -> Vec<String> {
        let mut managers = self.known_managers();
        if let SessionState::Open { manager, .. } = self.agent.status().presence {
            managers.retain(|known| *known != manager);
            managers.insert(0, manager);
        }
        managers
    }

    /// Those that the leader told last, else those of this node's own state, else those it joined by. This node comes last: it may not be able to
    /// answer itself, and a manager that is new, or none any more, knows nobody.
    fn known_managers(&self) -> Vec<String> {
        let own = self.identity.advertise.to_string();
        let view = self.raft().map(|raft| raft.view());
        let seats = view.iter().flat_map(|view| view.nodes()).filter_map(|node| Some(node.manager.as_ref()?.address.to_string()));
        let known = [self.agent.status().managers, seats.collect(), self.identity.managers.clone()];
        let others = known.map(|managers| managers.into_iter().filter(|manager| *manager != own).collect::<Vec<_>>());
        let others = others.into_iter().find(|managers| !managers.is_empty()).unwrap_or_default();
        others.into_iter().chain(self.manager.is_some().then_some(own)).collect()
    }

    /// Takes a new certificate, and the role that it gives.
    ///
    /// # Errors
    /// When no manager gives one, or the new role cannot be taken up; the old certificate stays in the first case.
    pub(crate) async fn renew(&mut self, host: &Host) -> Result<(), DaemonError> {
        // Read first: a role that changes while this renewal runs asks for another one.
        let wanted = self.agent.status().renewals_wanted;
        let (issued, key) = match managers::renew(&self.managers(), &self.credentials).await {
            Err(error) if matches!(error.kind, ApiErrorKind::Unavailable | ApiErrorKind::Timeout) => {
                self.certify_own(host, self.raft())?.ok_or(error)?
            }
            renewed => renewed?,
        };
        let seat = issued.seat.map(|seat| Some(seat.raft_id).filter(|raft_id| *raft_id != 0));
        self.take_certificate(host, issued, key)?;
        if seat.is_some_and(|seat| seat != self.identity.raft_id) {
            // It was demoted, and maybe promoted again: what it had of the old seat is worth nothing.
            self.give_seat_up(host).await?;
        }
        self.follow_role(host).await?;
        self.renewals_seen = wanted;
        Ok(())
    }

    /// A manager whose certificate has ended is reached by nobody: it signs another one itself, from the state that it has (failures C11).
    fn certify_own(&self, host: &Host, raft: Option<Raft>) -> Result<Option<managers::Issued>, DaemonError> {
        let own = self.credentials.identity();
        let Some(raft) = raft.filter(|_| own.expires_at() <= SystemClock::default().wall()) else { return Ok(None) };
        let issued = ca::issue_own_certificate(&raft.view(), own.node, host.config.certificate_life)?;
        if issued.is_some() {
            tracing::warn!("this manager's certificate had ended: it signs another one from its own state");
        }
        Ok(issued)
    }

    /// Takes a new certificate and keeps it.
    fn take_certificate(&mut self, host: &Host, issued: pb::IssueResponse, key: String) -> Result<(), DaemonError> {
        let step = "keeping the new certificate";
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

    /// Starts or stops the manager side, as the certificate says.
    async fn follow_role(&mut self, host: &Host) -> Result<(), DaemonError> {
        match (self.role(), self.manager.is_some()) {
            (Role::Manager, false) => self.become_manager(host).await,
            (Role::Worker, true) => self.give_seat_up(host).await,
            (Role::Manager, true) | (Role::Worker, false) => Ok(()),
        }
    }

    async fn become_manager(&mut self, host: &Host) -> Result<(), DaemonError> {
        let port = Port::open(&host.config, &self.credentials).await?;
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
            None => self.take_seat(host).await?,
        };
        raft_directory::take_up(&host.config.data_dir, raft_id).map_err(DaemonError::host("taking the recovered log up"))?;
        let config = raft_config(host, &self.identity, &self.credentials, raft_id);
        let raft = Raft::start(config).await.map_err(DaemonError::host("starting Raft"))?;
        if let Some((issued, key)) = self.certify_own(host, Some(raft.clone()))? {
            self.take_certificate(host, issued, key)?;
        }
        Ok(raft)
    }

    /// A new seat begins with an empty log: what an earlier seat left is not this one's.
    async fn take_seat(&mut self, host: &Host) -> Result<u64, DaemonError> {
        remove_raft(host)?;
        let seat = managers::seat(&self.identity.managers, &self.credentials, self.identity.advertise.to_string()).await?;
        if seat.seals {
            host.keyring.begin(None).map_err(DaemonError::host("making this manager's keyring"))?;
        }
        self.identity.raft_id = Some(seat.raft_id);
        self.identity.managers = seat.manager_addresses;
        host.identities.save(&self.identity).map_err(DaemonError::host("keeping this manager's seat"))?;
        Ok(seat.raft_id)
    }

    async fn give_seat_up(&mut self, host: &Host) -> Result<(), DaemonError> {
        self.identity.managers.retain(|address| *address != self.identity.advertise.to_string());
        self.identity.raft_id = None;
        host.identities.save(&self.identity).map_err(DaemonError::host("giving this manager's seat up"))?;
        if let Some(side) = self.manager.take() {
            side.stop(&host.control).await;
        }
        remove_raft(host)
    }

    /// Restarts the agent with another identity. The managers are told that it will be back, so its tasks are not replaced.
    ///
    /// # Errors
    /// When the new agent cannot start. The daemon then ends, as it does whenever its agent has ended, and is restarted.
    pub(crate) async fn restart_agent(&mut self, host: &Host, identity: StoredIdentity) -> Result<(), DaemonError> {
        self.agent.shutdown_for_restart().await;
        self.agent = start_agent(host, &identity, &self.credentials).await?;
        (self.identity, self.renewals_seen) = (identity, 0);
        Ok(())
    }

    /// Ends what runs; containers go on.
    pub(crate) async fn stop(self, host: &Host) {
        self.agent.shutdown().await;
        if let Some(side) = self.manager {
            side.stop(&host.control).await;
        }
    }

    /// As [`Member::stop`], but the cluster is told that this node will be back soon.
    pub(crate) async fn part(self, host: &Host) {
        self.agent.shutdown_for_restart().await;
        if let Some(side) = self.manager {
            side.stop(&host.control).await;
        }
    }

    /// Raft, while this node is a manager.
    pub(crate) fn raft(&self) -> Option<Raft> {
        self.manager.as_ref().map(|side| side.manager.raft().clone())
    }

    /// Ends when a part has stopped, on purpose or not.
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

    /// Why a part that should run does not.
    pub(crate) fn broken(&self) -> Option<String> {
        let raft = self.raft().and_then(|raft| raft.progress().stopped).map(|reason| format!("raft: {reason}"));
        raft.or_else(|| self.agent.has_ended().then(|| "the agent broke off: its log says why".to_owned()))
    }

    /// Ends when the managers want a renewal that has not begun, or this node is a manager without a seat.
    pub(crate) fn renewal_wanted(&self) -> impl Future<Output = ()> + use<> {
        let (mut status, seen) = (self.agent.watch(), self.renewals_seen);
        let lacks_seat = self.role() == Role::Manager && self.manager.is_none();
        async move {
            if lacks_seat {
                return;
            }
            if status.wait_for(|status| status.renewals_wanted > seen).await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }
}

/// The credentials of a stored identity.
///
/// # Errors
/// When they cannot be used.
pub(crate) fn credentials(identity: &StoredIdentity) -> Result<Credentials, DaemonError> {
    Credentials::from_pem(&identity.certificate, &identity.key, &identity.root).map_err(DaemonError::host("reading this node's identity"))
}

async fn start_agent(host: &Host, identity: &StoredIdentity, credentials: &Credentials) -> Result<Agent, DaemonError> {
    let mut config = AgentConfig::new(credentials.identity().node, Arc::new(credentials.clone()), identity.managers.clone());
    config.data_dir = Some(host.config.data_dir.join("agent"));
    let underlay = address::underlay(identity.advertise);
    if let (Some(network), Some(underlay)) = (&host.engine.network, underlay) {
        network.set_underlay(underlay);
    }
    let generic = host.config.generic.clone();
    let registry = host.engine.registry_port;
    config.describe = Arc::new(move || NodeDescription { generic: generic.clone(), registry, ..machine::describe(underlay) });
    config.data_path = Arc::clone(&host.engine.data_path);
    config.successor = Arc::clone(&host.engine.successor);
    config.store = Arc::clone(&host.engine.store);
    config.incarnation = identity.incarnation;
    config.boot_id = machine::boot_id();
    let agent = Agent::start(config, Arc::clone(&host.engine.runtime)).await.map_err(DaemonError::host("starting the agent"))?;
    if let Some(network) = &host.engine.network {
        tokio::spawn(disconnected::follow(agent.watch(), network.clone()));
    }
    Ok(agent)
}

/// Removes the log of a seat that this node no longer has, and the keys that sealed it.
///
/// # Errors
/// When the disk refuses.
pub(crate) fn remove_raft(host: &Host) -> Result<(), DaemonError> {
    let data_dir = &host.config.data_dir;
    let removed = remove_directory(&data_dir.join("raft")).and_then(|()| remove_directory(&raft_directory::replaced(data_dir)));
    let removed = removed.and_then(|()| host.keyring.forget());
    removed.map_err(DaemonError::host("removing an old Raft log"))
}
