//! Creates a cluster: the CA, the first node's certificate, and the first log entry, which contains
//! the cluster object, that node and the default network.
//!
//! This takes two steps, because the Raft transport needs the certificate: [`NewCluster::generate`]
//! before Raft starts, and [`NewCluster::initialize`] afterward.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use cluster_api::{ApiError, Credentials, FieldError};
use cluster_async::compile_once;
use cluster_raft::{ProposeError, Raft};
use cluster_types::overlay::OverlayConfig;
use cluster_types::{
    CaRoot, Change, Cluster, ClusterId, DEFAULT_NETWORK, DEFAULT_NETWORK_NAME, EncryptionConfig, Entry, EntryMode, JoinSecrets, Meta,
    Network, NetworkPool, NetworkSpec, Node, NodeDescription, NodeId, NodeNetwork, NodeSpec, NodeStatus, Object, RaftMember, RequestId,
    Role, StateVersion, Timestamp, Version,
};

use crate::ca::{self, CaError, NodeCertificate};
use crate::clock::Clock;

/// How many times the first entry is proposed again after the two-second proposal timeout.
const FIRST_ENTRY_RETRIES: u32 = 150;
/// The Raft id of a cluster's first manager.
pub const FIRST_RAFT_ID: u64 = 1;

/// The incarnation of a new cluster.
const FIRST_INCARNATION: u64 = 1;

/// The first node of a new cluster, and the cluster's initial settings.
#[derive(Debug, Clone)]
pub struct FirstNode {
    /// The cluster's display name.
    pub name: String,
    /// The description of the node's host.
    pub description: NodeDescription,
    /// The address at which other nodes reach the node.
    pub address: SocketAddr,
    /// The validity period of the node's first certificate.
    pub certificate_lifetime: Duration,
    /// The cluster's address pool. The default is [`NetworkPool::large`].
    pub network: NetworkPool,
    /// The encryption at rest settings. `None` allows versions without that feature to join.
    pub encryption: Option<EncryptionConfig>,
    /// Whether the overlay is encrypted.
    pub overlay_encryption: bool,
    /// Whether containers have IPv6 addresses.
    pub ipv6: bool,
}

/// A cluster that is being created. It contains secrets and is never persisted.
pub struct NewCluster {
    /// The cluster id.
    pub cluster: ClusterId,
    /// The first node's id.
    pub node: NodeId,
    /// The first node's certificate, PEM.
    pub certificate_pem: String,
    /// The first node's private key as PKCS #8 PEM. It must only be stored in the node's state
    /// directory.
    pub key_pem: String,
    root: CaRoot,
    birth: FirstNode,
}

impl NewCluster {
    /// Generates the CA and the first node's certificate.
    ///
    /// # Errors
    /// Fails if the system's random number generator or clock is unusable.
    pub fn generate(birth: FirstNode, clock: &dyn Clock) -> Result<Self, CaError> {
        let (cluster, node) = (ClusterId::from_bits(rand::random()), NodeId::from_bits(rand::random()));
        let now = clock.wall();
        let root = ca::generate_root(cluster, now)?;
        let (key_pem, request) = ca::generate_key_and_csr()?;
        let state_version = StateVersion { incarnation: FIRST_INCARNATION, index: Version::default() };
        let (lifetime, address) = (birth.certificate_lifetime, Some(birth.address.ip()));
        let certificate = NodeCertificate { cluster, node, role: Role::Manager, state_version, now, lifetime, address };
        let certificate_pem = certificate.issue(&root, &request)?;
        Ok(Self { cluster, node, certificate_pem, key_pem, root, birth })
    }

    /// Returns the root certificate as PEM.
    #[must_use]
    pub fn root_pem(&self) -> &str {
        &self.root.certificate
    }

    /// Returns the first node's credentials.
    ///
    /// # Errors
    /// An error indicates a bug.
    pub fn credentials(&self) -> Result<Credentials, cluster_api::identity::InvalidCredentials> {
        Credentials::from_pem(&self.certificate_pem, &self.key_pem, self.root_pem())
    }

    /// Commits the first entry, which creates the cluster. `raft` must have been bootstrapped with
    /// [`FIRST_RAFT_ID`].
    ///
    /// # Errors
    /// Fails if the entry is not committed in time, if the log already has a cluster, or if the
    /// pool is too small for the default network.
    #[compile_once]
    pub async fn initialize(&self, raft: &Raft, clock: &dyn Clock) -> Result<(), ApiError> {
        let entry = self.first_entry(clock.now())?;
        let mut proposed = raft.propose(&entry).await;
        // A single voter does not depend on other managers, so a timeout or a missing leader only
        // means that the host or its disk is slow. Retry in both cases.
        for _ in 0..FIRST_ENTRY_RETRIES {
            if !matches!(proposed, Err(ProposeError::Timeout | ProposeError::NotLeader { leader: None })) {
                break;
            }
            proposed = raft.propose(&entry).await;
        }
        let committed = proposed.map_err(|error| match error {
            ProposeError::Timeout | ProposeError::NotLeader { .. } => {
                ApiError::unavailable("the cluster's initial state was not written to the raft log within five minutes")
                    .hint("check the load and the disk of this host, then run the command again")
            }
            error => ApiError::unavailable(error.to_string()),
        })?;
        committed.outcomes.into_iter().collect::<Result<(), _>>().map_err(ApiError::from)
    }

    pub(super) fn first_entry(&self, at: Timestamp) -> Result<Entry, ApiError> {
        let objects =
            [Object::Cluster(Arc::new(self.cluster(at))), Object::Node(Arc::new(self.node())), Object::Network(Arc::new(self.network()?))];
        let changes = objects.map(Change::Create).into();
        // Derive the request id from the cluster id, so that the entry can be repeated after a
        // crash.
        let request = RequestId::from_bits(self.cluster.bits());
        Ok(Entry { request, at, mode: EntryMode::Atomic, changes })
    }

    fn cluster(&self, now: Timestamp) -> Cluster {
        let join = JoinSecrets {
            worker: ca::join_secret(rand::random(), None),
            manager: ca::join_secret(rand::random(), None),
            limited: Vec::new(),
        };
        let (name, ca) = (self.birth.name.clone(), self.root.clone());
        Cluster {
            meta: Meta::default(),
            id: self.cluster,
            name,
            incarnation: FIRST_INCARNATION,
            ca,
            join,
            network: self.birth.network,
            given_up: Vec::new(),
            encryption: self.birth.encryption.clone(),
            node_timeout: None,
            docker_settings: None,
            overlay: self.birth.overlay_encryption.then(|| OverlayConfig::encrypted(self.birth.network.data_port, now)),
            ipv6: self.birth.ipv6,
            manager_policy: None,
            ca_rotation: None,
            ca_lineage: Vec::new(),
            kept_releases: None,
        }
    }

    /// Returns the default network. Fails if the pool is so small that the network would overlap
    /// the range of the nodes' own addresses.
    fn network(&self) -> Result<Network, ApiError> {
        let pool = self.birth.network;
        let subnet = pool.default_network().filter(|subnet| !subnet.overlaps(pool.nodes()));
        let subnet = subnet.ok_or_else(|| FieldError::new("network.pool", format!("{} is too small for a cluster", pool.pool)))?;
        let spec = NetworkSpec { name: DEFAULT_NETWORK_NAME.to_owned(), ..NetworkSpec::default() };
        Ok(Network { meta: Meta::default(), id: DEFAULT_NETWORK, spec, subnet, blocks: Default::default(), names: BTreeMap::new() })
    }

    fn node(&self) -> Node {
        Node {
            meta: Meta::default(),
            id: self.node,
            spec: NodeSpec { role: Role::Manager, ..NodeSpec::default() },
            description: self.birth.description.clone(),
            status: NodeStatus { address: self.birth.address.ip().to_string(), ..NodeStatus::default() },
            manager: Some(RaftMember { raft_id: FIRST_RAFT_ID, address: self.birth.address }),
            number: None,
            found_volumes: [].into(),
            network: NodeNetwork::default(),
        }
    }
}
