//! The parts of a host that outlive its membership in a cluster.

use std::sync::Arc;

use cluster_agent::{DataPath, HostStore, Upgrader};
use cluster_api::status::code;
use cluster_api::{ApiError, ApiErrorKind};
use cluster_host::{DaemonConfig, DaemonError};
use cluster_manager::TagResolver;
use cluster_network::HostNetwork;
use cluster_runtime::Runtime;
use cluster_types::StandaloneUsage;
use tokio::sync::watch;
use tonic::Status;

use crate::encryption::EncryptedStorage;
use crate::identity_store::IdentityStore;
use crate::keyring::Keyring;
use crate::raft_directory;
use crate::service_switch::ServiceSwitch;

/// The parts of a host that outlive its membership in a cluster.
pub struct Host {
    /// The daemon's configuration.
    pub config: DaemonConfig,
    pub(crate) engine: Engine,
    pub(crate) identities: IdentityStore,
    /// The keys for encryption at rest. The keyring is empty while this node is not a manager.
    pub keyring: Keyring,
    /// The control API on the Unix socket. It is switched on while this node is a manager.
    pub control: ServiceSwitch,
}

/// The services of the host that its agent and its manager use.
pub struct Engine {
    /// Runs the containers.
    pub runtime: Arc<dyn Runtime>,
    /// The container network. The fake runtime has none.
    pub network: Option<HostNetwork>,
    /// Applies network views.
    pub data_path: Arc<dyn DataPath>,
    /// Handles remote requests for images and disk usage.
    pub store: Arc<dyn HostStore>,
    /// Installs the binary of an upgrade.
    pub successor: Arc<dyn Upgrader>,
    /// Resolves image tags at external registries. The fake runtime has none.
    pub tags: Option<Arc<dyn TagResolver>>,
    /// The port of this node's registry. The fake runtime has none.
    pub registry_port: Option<u16>,
    /// What the standalone containers use. The fake runtime has none.
    pub standalone: Option<watch::Receiver<StandaloneUsage>>,
}

impl Host {
    /// Opens the keyring and the identity store in the data directory.
    ///
    /// # Errors
    /// The keyring cannot be read.
    pub fn open(config: DaemonConfig, engine: Engine) -> Result<Self, DaemonError> {
        let keyring = Keyring::open(&config.data_dir).map_err(DaemonError::host("failed to read this manager's keyring"))?;
        let identities = IdentityStore::new(&config.data_dir, &keyring);
        Ok(Self { config, engine, identities, keyring, control: ServiceSwitch::closed(not_a_manager) })
    }

    /// Returns the files that are encrypted at rest while this node is a manager.
    pub(crate) fn encrypted_storage(&self) -> EncryptedStorage {
        let replaced = raft_directory::previous_dir(&self.config.data_dir);
        EncryptedStorage { keyring: self.keyring.clone(), identities: self.identities.clone(), replaced }
    }

    /// Returns the directory in which a manager keeps the history of usage and events.
    pub(crate) fn history_dir(&self) -> std::path::PathBuf {
        self.config.data_dir.join("history")
    }
}

/// Returns the error for control API requests while this node is not a manager.
fn not_a_manager() -> Status {
    let error = ApiError::new(ApiErrorKind::Precondition, code::NO_CLUSTER, "this node is not a manager");
    error
        .hint(
            "run the command on a manager or connect to one with -H HOST:PORT; use \
     `cluster init` to create a cluster or `cluster join` to join one",
        )
        .into()
}
