//! The state that all parts of a manager share: Raft, the clock, the credentials and the open
//! sessions. It also has the operations that they all need: reading the state, proposing changes
//! and finding the leader.

mod leading;
mod managers;
mod proposing;
mod succession;
mod vain;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use cluster_api::guard::Standing;
use cluster_api::{ApiError, Credentials, Identity, tls};
use cluster_decide::ahead::Ahead;
use cluster_raft::Raft;
use cluster_state::View;
use cluster_types::{Cluster, NodeId};
use tonic::transport::Channel;

pub(crate) use leading::{Leader, Term};
pub(crate) use managers::{Managers, manager_addresses};

use crate::clock::Clock;
use crate::config::ManagerConfig;
use crate::looks::Looks;
use crate::questions::Questions;
use crate::reports::Reports;
use crate::sessions::Sessions;
use crate::tags::Tags;

/// How long a quorum may take to confirm that this manager is still the leader.
const BARRIER: Duration = Duration::from_millis(800);
/// The maximum number of cached channels to other managers.
const CHANNELS: usize = 64;

/// The shared state of one manager.
pub(crate) struct Core {
    pub(crate) node: NodeId,
    pub(crate) raft: Raft,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) credentials: Credentials,
    /// The validity period of new certificates.
    pub(crate) certificate_lifetime: Duration,
    /// See [`ManagerConfig`].
    pub(crate) search: Duration,
    pub(crate) sessions: Sessions,
    pub(crate) looks: Looks,
    ahead: Mutex<Ahead>,
    pub(crate) reports: Reports,
    pub(crate) questions: Questions,
    /// Serializes the planning and deployment of stacks.
    pub(crate) deploys: tokio::sync::Mutex<()>,
    /// Serializes the creation of ACME accounts, because all certificate jobs need the account at
    /// the same time.
    pub(crate) enrolments: tokio::sync::Mutex<()>,
    /// Serializes manifest requests to external registries, sharded by the first hex digit of the
    /// digest. All nodes need the same manifest at once, and only the first request should fetch
    /// it.
    pub(crate) adoptions: [tokio::sync::Mutex<()>; 16],
    /// Resolves image tags. If `None`, tags are not pinned.
    pub(crate) tags: Option<Arc<dyn Tags>>,
    /// Whether a later recovery of the cluster has superseded this manager's group.
    successor: succession::Successor,
    leading: leading::Leading,
    vain: vain::Vain,
    channels: Mutex<BTreeMap<SocketAddr, Channel>>,
}

/// Whether a read is guaranteed to be up to date.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Freshness {
    /// A quorum confirmed the read.
    Current,
    /// The read is from this manager's local state and may be out of date.
    Stale,
}

impl Core {
    pub(crate) fn new(raft: Raft, config: ManagerConfig, credentials: Credentials) -> Self {
        Self {
            node: credentials.identity().node,
            raft,
            clock: config.clock,
            credentials,
            certificate_lifetime: config.certificate_lifetime,
            search: config.search,
            deploys: tokio::sync::Mutex::default(),
            enrolments: tokio::sync::Mutex::default(),
            adoptions: Default::default(),
            tags: config.tags,
            sessions: Sessions::default(),
            looks: Looks::default(),
            ahead: Mutex::default(),
            reports: Reports::default(),
            questions: Questions::default(),
            successor: succession::Successor::default(),
            leading: leading::Leading::default(),
            vain: vain::Vain::default(),
            channels: Mutex::default(),
        }
    }

    /// Locks the set of images for nodes to prefetch, as of the last routed event. The guard must
    /// not be held across an await.
    pub(crate) fn ahead(&self) -> MutexGuard<'_, Ahead> {
        self.ahead.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Reads the state with a quorum if possible, and falls back to the local state.
    pub(crate) async fn read(&self) -> (Arc<View>, Freshness) {
        let freshness = match self.term() {
            Some(_) => self.read_current().await.map_or(Freshness::Stale, |_| Freshness::Current),
            None => Freshness::Stale,
        };
        (self.raft.view(), freshness)
    }

    /// Reads the state with a quorum, for requests that will change it.
    pub(crate) async fn read_current(&self) -> Result<Arc<View>, ApiError> {
        let refused = match tokio::time::timeout(self.patience(BARRIER), self.raft.barrier()).await {
            Ok(Ok(_)) => {
                self.not_in_vain();
                return Ok(self.raft.view());
            }
            Ok(Err(error)) => self.refused(error).await,
            Err(_) => self.no_leader().await,
        };
        self.waited_in_vain();
        Err(refused)
    }

    /// Returns the cached channel to another manager, creating it if necessary.
    pub(crate) fn channel(&self, address: SocketAddr) -> Result<Channel, ApiError> {
        let mut channels = self.channels.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(channel) = channels.get(&address) {
            return Ok(channel.clone());
        }
        let channel = tls::connect(&address.to_string(), &self.credentials).map_err(|error| ApiError::internal(error.to_string()))?;
        if channels.len() >= CHANNELS {
            channels.clear();
        }
        channels.insert(address, channel.clone());
        Ok(channel)
    }

    /// Returns the status of a node that presents its certificate, or on whose behalf another
    /// manager forwards a request. The leader knows all nodes. A follower may be behind, and
    /// detects that from the state version in the certificate, because certificates are only issued
    /// to existing nodes.
    ///
    /// An expired certificate is accepted only if it is the last one that the node used. This works
    /// however long the cluster was down, and makes old copies of a key useless.
    pub(crate) fn standing(&self, node: NodeId, shown: Option<&Identity>) -> Standing {
        let view = self.raft.view();
        let known = view.node(node);
        let newer = shown.is_none_or(|certificate| certificate.edition > view.edition()) || view.cluster().is_none();
        let is_ahead = newer && self.term().is_none();
        match known.map(|node| node.role()) {
            _ if view.was_removed(node) => Standing::Removed,
            _ if known.zip(shown).is_some_and(|(node, certificate)| certificate.is_outlived(node.status.certified)) => Standing::Outlived,
            known if is_ahead => Standing::Ahead(known),
            Some(known) => Standing::Member(known),
            None => Standing::Removed,
        }
    }
}

/// Returns the cluster object. Every manager has it once it has applied the first entry.
pub(crate) fn in_cluster(view: &View) -> Result<&Arc<Cluster>, ApiError> {
    view.cluster().ok_or_else(|| ApiError::unavailable("this manager has not yet received the cluster's state; try again in a moment"))
}
