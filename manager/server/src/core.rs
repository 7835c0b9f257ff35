//! What all parts of a manager share: Raft, the clock, the credentials, the open sessions; and the few things that all of them do with it:
//! read, propose, say who leads.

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

/// How long a majority may take to confirm that this manager still leads.
const BARRIER: Duration = Duration::from_millis(800);
/// Channels to other managers that are kept.
const CHANNELS: usize = 64;

/// One manager, as its parts see it.
pub(crate) struct Core {
    pub(crate) node: NodeId,
    pub(crate) raft: Raft,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) credentials: Credentials,
    /// How long a new certificate holds.
    pub(crate) certificate_lifetime: Duration,
    /// See [`ManagerConfig`].
    pub(crate) search: Duration,
    pub(crate) sessions: Sessions,
    pub(crate) looks: Looks,
    ahead: Mutex<Ahead>,
    pub(crate) reports: Reports,
    pub(crate) questions: Questions,
    /// One stack at a time is planned and deployed.
    pub(crate) deploys: tokio::sync::Mutex<()>,
    /// One account at a time is made at an authority: all names want one at once.
    pub(crate) enrolments: tokio::sync::Mutex<()>,
    /// Registries outside are asked for one manifest at a time, of those whose digests begin the same: all hosts want one at once, and only the first is to ask.
    pub(crate) adoptions: [tokio::sync::Mutex<()>; 16],
    /// Without it, tags stay as they are.
    pub(crate) tags: Option<Arc<dyn Tags>>,
    /// Whether a later recovery of the cluster rules elsewhere.
    successor: succession::Successor,
    leading: leading::Leading,
    vain: vain::Vain,
    channels: Mutex<BTreeMap<SocketAddr, Channel>>,
}

/// Whether an answer is sure to be current.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Freshness {
    /// A majority confirmed it.
    Current,
    /// It is what this manager knows.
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

    /// The images that nodes fetch ahead, by the newest event that was routed. Nobody waits while they hold it.
    pub(crate) fn ahead(&self) -> MutexGuard<'_, Ahead> {
        self.ahead.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The state as a majority knows it; without one, as this manager knows it.
    pub(crate) async fn read(&self) -> (Arc<View>, Freshness) {
        let freshness = match self.term() {
            Some(_) => self.read_current().await.map_or(Freshness::Stale, |_| Freshness::Current),
            None => Freshness::Stale,
        };
        (self.raft.view(), freshness)
    }

    /// The state as a majority knows it, for requests that will change it.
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

    /// A channel to another manager; the same one for each address.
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

    /// What the state says of a node that shows its certificate, or for which another manager speaks. The leader knows all
    /// nodes. Another manager may be behind: it can tell from the certificate, since nobody gets one who is not a node (failures D2, D12).
    ///
    /// A certificate that has ended must also be the last one that the node has used. That holds however long the cluster was off, and makes old
    /// copies of a key worthless (failures C11).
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

/// The cluster object, which every manager of a cluster has once it heard of the first entry.
pub(crate) fn in_cluster(view: &View) -> Result<&Arc<Cluster>, ApiError> {
    view.cluster().ok_or_else(|| ApiError::unavailable("this manager has not yet received the cluster's state; try again in a moment"))
}
