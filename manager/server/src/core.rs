//! The state that all parts of a manager share: Raft, the clock, the credentials and the open
//! sessions. It also has the operations that they all need: reading the state, proposing changes
//! and finding the leader.

mod leadership;
mod managers;
mod no_leader_cache;
mod proposing;
mod reconnects;
mod recovery_check;
mod time;
mod versions;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use cluster_api::authz::CallerStatus;
use cluster_api::{ApiError, Credentials, Identity, tls};
use cluster_decide::networking::whole_services::WholeServices;
use cluster_decide::reports::alerts::Readings;
use cluster_decide::services::prefetch::PrefetchPlan;
use cluster_history::History;
use cluster_raft::Raft;
use cluster_state::View;
use cluster_types::{Cluster, NodeId, StateVersion};
use tonic::transport::Channel;

pub(crate) use leadership::{LeaderLocation, LeaderTerm};
pub(crate) use managers::{ManagerPresence, manager_addresses};
pub(crate) use versions::check_peer;

use crate::authors::RequestAuthors;
use crate::clock::Clock;
use crate::config::ManagerConfig;
use crate::pending_requests::PendingRequests;
use crate::reports::ReportQueue;
use crate::sessions::Sessions;
use crate::tag_resolver::TagResolver;
use crate::view_rounds::ViewRounds;

/// How long a quorum may take to confirm that this manager is still the leader.
const BARRIER_TIMEOUT: Duration = Duration::from_millis(800);
/// The maximum number of cached channels to other managers.
const MAX_CACHED_CHANNELS: usize = 64;
/// The number of new sessions that a slow listener can lag behind.
const MAX_QUEUED_ARRIVALS: usize = 256;

/// The shared state of one manager.
pub(crate) struct Core {
    pub(crate) node: NodeId,
    pub(crate) raft: Raft,
    pub(crate) clock: Arc<dyn Clock>,
    time_trust: Mutex<time::TimeTrust>,
    pub(crate) credentials: Credentials,
    /// The validity period of new certificates.
    pub(crate) certificate_lifetime: Duration,
    /// The time that agents may need to reconnect. See [`ManagerConfig`].
    pub(crate) search: Duration,
    pub(crate) sessions: Sessions,
    /// Announces each node that opens a session.
    pub(crate) arrivals: tokio::sync::broadcast::Sender<NodeId>,
    /// Whether a node that the state has never had has tried to connect during a recovery.
    pub(crate) has_met_newer_node: AtomicBool,
    /// Held while a node is checked and removed, so that two nodes never each rely on the other's copy of some data.
    pub(crate) departures: tokio::sync::Mutex<()>,
    pub(crate) looks: ViewRounds,
    ahead: Mutex<PrefetchPlan>,
    whole_services: Mutex<WholeServices>,
    /// Notified when `whole_services` may have gained an entry.
    pub(crate) demand_reported: tokio::sync::Notify,
    readings: Mutex<Readings>,
    presented: Mutex<BTreeMap<NodeId, StateVersion>>,
    pub(crate) reports: ReportQueue,
    pub(crate) questions: PendingRequests,
    pub(crate) standbys: crate::standbys::Standbys,
    pub(crate) authors: RequestAuthors,
    /// The stored usage and events, if this manager has a directory for them.
    pub(crate) history: Option<Arc<History>>,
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
    pub(crate) tags: Option<Arc<dyn TagResolver>>,
    /// Whether a later recovery of the cluster has superseded this manager's group.
    successor: recovery_check::RecoveryWatch,
    leading: leadership::CurrentTerm,
    vain: no_leader_cache::NoLeaderCache,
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
            has_met_newer_node: AtomicBool::new(false),
            departures: tokio::sync::Mutex::default(),
            node: credentials.identity().node,
            time_trust: time::TimeTrust::start(config.clock.as_ref(), config.history_dir.as_deref(), raft.view().time()),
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
            looks: ViewRounds::default(),
            ahead: Mutex::default(),
            whole_services: Mutex::default(),
            demand_reported: tokio::sync::Notify::new(),
            readings: Mutex::default(),
            presented: Mutex::default(),
            reports: ReportQueue::default(),
            questions: PendingRequests::default(),
            standbys: Default::default(),
            authors: RequestAuthors::default(),
            history: config.history_dir.map(|directory| Arc::new(History::new(&directory))),
            successor: recovery_check::RecoveryWatch::default(),
            leading: leadership::CurrentTerm::default(),
            vain: no_leader_cache::NoLeaderCache::default(),
            channels: Mutex::default(),
            arrivals: tokio::sync::broadcast::Sender::new(MAX_QUEUED_ARRIVALS),
        }
    }

    /// Returns the state version of the certificate with which each node last requested a renewal.
    pub(crate) fn presented_certificates(&self) -> MutexGuard<'_, BTreeMap<NodeId, StateVersion>> {
        self.presented.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Locks the record of the nodes that get all endpoints of a divided service.
    pub(crate) fn whole_services(&self) -> MutexGuard<'_, WholeServices> {
        self.whole_services.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Locks the set of images for nodes to prefetch, as of the last routed event. The guard must
    /// not be held across an await.
    pub(crate) fn prefetch(&self) -> MutexGuard<'_, PrefetchPlan> {
        self.ahead.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Locks the leader's recent measurements. The guard must not be held across an await.
    pub(crate) fn readings(&self) -> MutexGuard<'_, Readings> {
        self.readings.lock().unwrap_or_else(PoisonError::into_inner)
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
        let refused = match tokio::time::timeout(self.leader_timeout(BARRIER_TIMEOUT), self.raft.barrier()).await {
            Ok(Ok(_)) => {
                self.clear_no_leader();
                return Ok(self.raft.view());
            }
            Ok(Err(error)) => self.propose_error(error).await,
            Err(_) => Box::pin(self.no_leader_error()).await,
        };
        self.record_no_leader();
        Err(refused)
    }

    /// Returns the cached channel to another manager, creating it if necessary.
    pub(crate) fn channel(&self, address: SocketAddr) -> Result<Channel, ApiError> {
        let mut channels = self.channels.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(channel) = channels.get(&address) {
            return Ok(channel.clone());
        }
        let channel = tls::connect(&address.to_string(), &self.credentials).map_err(|error| ApiError::internal(error.to_string()))?;
        if channels.len() >= MAX_CACHED_CHANNELS {
            channels.clear();
        }
        channels.insert(address, channel.clone());
        Ok(channel)
    }

    /// Returns the status of a node that presents its certificate, or on whose behalf another
    /// manager forwards a request. The leader knows all nodes, but a follower's state may be
    /// behind. A follower detects this when the state version in the certificate is newer than its
    /// own. An unknown node is then not treated as removed, because certificates are only issued to
    /// existing nodes.
    ///
    /// An expired certificate is accepted only if it is the last one that the node used. A node can
    /// therefore reconnect however long the cluster was down, but an old copy of its key is
    /// useless.
    pub(crate) fn caller_status(&self, node: NodeId, shown: Option<&Identity>) -> CallerStatus {
        let view = self.raft.view();
        let known = view.node(node);
        let newer = shown.is_none_or(|certificate| certificate.state_version > view.state_version()) || view.cluster().is_none();
        let is_ahead = newer && self.term().is_none();
        match known.map(|node| node.role()) {
            _ if view.was_removed(node) => CallerStatus::Removed,
            _ if known.zip(shown).is_some_and(|(node, certificate)| certificate.is_superseded(node.status.certified)) => {
                CallerStatus::Superseded
            }
            known if is_ahead => CallerStatus::NewerCertificate(known),
            Some(known) => CallerStatus::Member(known),
            None => {
                self.has_met_newer_node.fetch_or(cluster_decide::queries::backups::recovery(&view).is_some(), Ordering::Relaxed);
                CallerStatus::Removed
            }
        }
    }
}

/// Returns the cluster object. Every manager has it once it has applied the first entry.
pub(crate) fn require_cluster(view: &View) -> Result<&Arc<Cluster>, ApiError> {
    view.cluster().ok_or_else(|| ApiError::unavailable("this manager has not yet received the cluster's state; try again in a moment"))
}
