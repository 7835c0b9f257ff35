//! The manager that a daemon starts when its node has the manager role, and its gRPC services.

mod creation;
pub mod recovery;

use std::sync::Arc;

use cluster_api::Credentials;
use cluster_api::authz::SharedIdentityLookup;
use cluster_api::pb::alerting_server::AlertingServer;
use cluster_api::pb::ca_server::CaServer;
use cluster_api::pb::control_server::ControlServer;
use cluster_api::pb::dispatcher_server::DispatcherServer;
use cluster_api::pb::history_server::HistoryServer;
use cluster_api::pb::images_server::ImagesServer;
use cluster_api::pb::stacks_server::StacksServer;
use cluster_async::compile_once;
use cluster_raft::Raft;
use cluster_types::limits::MAX_MESSAGE_BYTES;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;

pub use creation::{FIRST_RAFT_ID, FirstNode, NewCluster};

use crate::ca::{CaService, ProbeHandler};
use crate::config::ManagerConfig;
use crate::control::ControlService;
use crate::core::Core;
use crate::dispatcher::DispatcherService;
use crate::event_history::EventHistory;
use crate::forward::Forward;
use crate::membership::MembershipService;
use crate::{history, leader, watchdog};

/// A running manager. Dropping it stops its leader tasks. Raft keeps running until its owner shuts
/// it down.
pub struct Manager {
    core: Arc<Core>,
    control: ControlService,
    dispatcher: DispatcherService,
    probes: ProbeHandler,
    stop: CancellationToken,
    leading: JoinHandle<()>,
    watching: JoinHandle<()>,
    writing: JoinHandle<()>,
}

impl Manager {
    /// Starts a manager on top of a Raft instance. `credentials` are the node's; after they are
    /// renewed, new connections use the new ones.
    #[must_use]
    pub fn start(config: ManagerConfig, raft: Raft, credentials: Credentials) -> Self {
        let probes = ProbeHandler::new(config.prober.clone());
        let core = Arc::new(Core::new(raft, config, credentials));
        // The control service and the dispatcher share the log broker and the relay, because
        // clients connect to the former and nodes to the latter.
        let (logs, relay) = (Arc::default(), Arc::default());
        let (chronicle, asking) = EventHistory::new();
        let (writer, recent) = (Arc::clone(&core), Arc::clone(&chronicle));
        let writing = cluster_async::spawn(async move {
            tokio::join!(recent.run(&writer.raft, &writer.authors, asking), history::maintain(&writer, &recent));
        });
        let control = ControlService {
            core: Arc::clone(&core),
            logs: Arc::clone(&logs),
            relay: Arc::clone(&relay),
            chronicle,
            moves: Arc::default(),
            backups: Arc::default(),
        };
        let dispatcher = DispatcherService { core: Arc::clone(&core), logs, relay };
        let stop = CancellationToken::new();
        let leading = cluster_async::spawn(leader::run(control.clone(), stop.clone()));
        let watcher = Arc::clone(&core);
        let watching = cluster_async::spawn(async move {
            tokio::join!(watcher.run_recovery_check(), watchdog::run(&watcher));
        });
        Self { core, control, dispatcher, probes, stop, leading, watching, writing }
    }

    /// Returns the services for the mutual TLS port: those for users, Ca, Dispatcher and Raft. They
    /// must be wrapped in a [`cluster_api::authz::AuthzLayer`] with [`Manager::identity_lookup`].
    #[must_use]
    pub fn serve(&self) -> Routes {
        let core = || Arc::clone(&self.core);
        let ca = CaServer::new(CaService { core: core(), probes: self.probes.clone() }).max_decoding_message_size(MAX_MESSAGE_BYTES);
        let dispatcher = DispatcherServer::new(self.dispatcher.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES);
        let raft = self.core.raft.service(Arc::new(MembershipService { core: core() }));
        self.control()
            .add_service(Forward::new(&self.core, ca))
            .add_service(Forward::new(&self.core, dispatcher))
            .add_service(Forward::new(&self.core, raft))
    }

    /// Returns the services for users, which the Unix socket has. They must also be wrapped in
    /// the authorization layer.
    #[must_use]
    pub fn control(&self) -> Routes {
        let control = ControlServer::new(self.control.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES);
        let images = ImagesServer::new(self.control.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES);
        let history = HistoryServer::new(self.control.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES);
        let alerting = AlertingServer::new(self.control.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES);
        let stacks = StacksServer::new(self.control.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES);
        Routes::new(Forward::new(&self.core, control))
            .add_service(Forward::new(&self.core, images))
            .add_service(Forward::new(&self.core, history))
            .add_service(Forward::new(&self.core, alerting))
            .add_service(Forward::new(&self.core, stacks))
    }

    /// Returns the lookup that the authorization layer uses to check callers against the cluster
    /// state.
    #[must_use]
    pub fn identity_lookup(&self) -> SharedIdentityLookup {
        Arc::clone(&self.core) as SharedIdentityLookup
    }

    /// Returns the Raft handle, for status and shutdown.
    #[must_use]
    pub fn raft(&self) -> &Raft {
        &self.core.raft
    }

    /// Returns whether this manager is acting as the leader. Returns false for a leader that has
    /// lost its quorum, even though Raft still reports it as the leader.
    #[must_use]
    pub fn is_leading(&self) -> bool {
        self.core.term().is_some()
    }

    /// Stops the leader tasks and waits for them to exit. Raft keeps running until it is shut down.
    #[compile_once]
    pub async fn stop(mut self) {
        self.stop.cancel();
        if let Err(error) = (&mut self.leading).await {
            tracing::error!(%error, "the leader task failed");
        }
    }
}

impl Drop for Manager {
    fn drop(&mut self) {
        self.watching.abort();
        self.writing.abort();
        self.stop.cancel();
    }
}
