//! Blob replication: fetches blobs from other nodes, and ensures that enough nodes hold each blob.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::SocketAddr;
use std::sync::{Arc, PoisonError, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;
use cluster_api::{ApiError, pb, tls};
use cluster_image::{ImageError, ImageStore};
use cluster_registry::peers::client::{self, PeerError, Source};
use cluster_registry::{BlobStore, BlobStoreError, Digest, Repository};
use cluster_types::{NodeId, rank_blob_holders, replication_factor};
use futures::future::{FutureExt as _, join_all};
use futures::stream::{self, BoxStream, StreamExt as _, TryStreamExt as _};
use reqwest::Client;
use tokio::sync::Mutex;

use super::managers::{ManagerConnections, ask};
use super::now;

/// How long the list of blob holders is cached.
const PEER_CACHE_TTL: Duration = Duration::from_secs(5);
/// The maximum age of the cached list of blob holders when a node that is not in the list connects.
/// It is short because that node may have just joined.
const UNKNOWN_PEER_CACHE_TTL: Duration = Duration::from_millis(500);
/// The maximum number of nodes queried for a blob: its holders, and nodes that may still have it.
const MAX_SOURCES: usize = 16;
/// The number of blobs that are uploaded to other nodes concurrently.
const MAX_CONCURRENT_UPLOADS: usize = 4;
/// The timeout for connecting to a node.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// Transfers blobs between this node's blob store and other nodes.
pub(super) struct Replicator {
    pub(super) blob_store: Arc<BlobStore>,
    pub(super) link: Arc<ManagerConnections>,
    pub(super) images: ImageStore,
    others: Mutex<Option<Arc<PeerSet>>>,
    /// One lock for each blob that is being fetched. Concurrent requests wait for the lock and then
    /// find the blob in the store.
    sought: std::sync::Mutex<HashMap<Digest, Weak<Mutex<()>>>>,
}

/// The content of a blob that is being downloaded.
pub(super) type BlobChunks = BoxStream<'static, Result<Bytes, String>>;

/// The nodes that store blobs.
pub(super) struct PeerSet {
    pub(super) own: NodeId,
    addresses: BTreeMap<NodeId, SocketAddr>,
    pub(super) managers: BTreeSet<NodeId>,
    pub(super) client: Client,
    heard: Instant,
}

/// An error in fetching or replicating a blob.
#[derive(Debug, thiserror::Error)]
pub(super) enum ReplicationError {
    /// A request to the managers failed.
    #[error(transparent)]
    Managers(#[from] ApiError),
    /// The local blob store failed, or the transfer into it did.
    #[error(transparent)]
    Store(#[from] BlobStoreError),
    /// The external registry did not provide the blob.
    #[error(transparent)]
    External(#[from] ImageError),
    /// A request to another node failed.
    #[error(transparent)]
    Peer(#[from] PeerError),
    /// Too few nodes accepted the blob.
    #[error("blob {digest} is stored on only {found} of the required {wanted} nodes: {reason}")]
    TooFewReplicas { digest: String, found: usize, wanted: usize, reason: String },
}

impl Replicator {
    pub(super) fn new(blob_store: Arc<BlobStore>, link: Arc<ManagerConnections>, images: ImageStore) -> Self {
        Self { blob_store, link, images, others: Mutex::default(), sought: std::sync::Mutex::default() }
    }

    /// Returns whether the managers list `node` as a cluster node that stores blobs.
    pub(super) async fn is_node(&self, node: NodeId) -> bool {
        let knows = async |age| self.peers_with_max_age(age).await.is_ok_and(|others| others.addresses.contains_key(&node));
        // If the node is not in the cached list, check a fresher list, because the node may have
        // just joined.
        knows(PEER_CACHE_TTL).await || knows(UNKNOWN_PEER_CACHE_TTL).await
    }

    /// Starts fetching a blob, and returns whether any source has it. Returns as soon as the blob
    /// can be read, which may be before it is complete.
    pub(super) async fn fetch(&self, digest: &Digest, size: u64) -> Result<bool, ReplicationError> {
        let turn = self.fetch_lock(digest);
        let _turn = turn.lock().await;
        if self.blob_store.read(digest).await?.is_some() {
            return Ok(true);
        }
        // Check for disk space before starting. Otherwise other nodes would stream from this
        // download and see it fail on every attempt.
        if !self.blob_store.has_space(size) {
            return Err(BlobStoreError::Full.into());
        }
        let Some(stream) = self.locate(digest, size).await? else { return Ok(false) };
        self.blob_store.receive_in_background(digest, size, stream, now()).await?;
        Ok(true)
    }

    /// Like [`Self::fetch`], but waits until the blob is completely stored.
    pub(super) async fn copy(&self, digest: &Digest, size: u64) -> Result<bool, ReplicationError> {
        let is_coming = self.fetch(digest, size).await?;
        if is_coming {
            // The stream is empty because `receive` only waits for the download that is already in
            // progress.
            self.blob_store.receive(digest, size, stream::empty::<Result<Bytes, String>>(), now()).await?;
        }
        Ok(is_coming)
    }

    fn fetch_lock(&self, digest: &Digest) -> Arc<Mutex<()>> {
        let mut sought = self.sought.lock().unwrap_or_else(PoisonError::into_inner);
        sought.retain(|_, turn| turn.strong_count() > 0);
        let turn = sought.get(digest).and_then(Weak::upgrade).unwrap_or_default();
        sought.insert(digest.clone(), Arc::downgrade(&turn));
        turn
    }

    /// Opens a blob on other nodes, or else at an external registry. Returns `None` if no source
    /// has it.
    async fn locate(&self, digest: &Digest, size: u64) -> Result<Option<BlobChunks>, ReplicationError> {
        let others = self.peers().await?;
        let sources = others.sources(digest);
        // Ask each of these nodes to lease the blob. That shows which nodes have it, and keeps it
        // there until our download is complete.
        let answers = join_all(sources.iter().map(|source| client::lease(&others.client, &source.peer, digest, None))).await;
        let having: Vec<Source> = sources.into_iter().zip(answers).filter(|(_, answer)| answer.is_ok()).map(|(source, _)| source).collect();
        if having.is_empty() { self.fetch_external(&others, digest, size).await } else { Ok(Some(others.read(having, digest, size))) }
    }

    /// Leases a blob that another node holds for a repository, and returns its size. A client may
    /// upload the blobs of one image to different nodes.
    pub(super) async fn lease_from_peers(&self, repository: &Repository, digest: &Digest) -> Result<Option<u64>, ReplicationError> {
        let others = self.peers().await?;
        let asked = others.sources(digest);
        let answers = join_all(asked.iter().map(|source| client::lease(&others.client, &source.peer, digest, Some(repository)))).await;
        Ok(answers.into_iter().find_map(Result::ok))
    }

    /// Uploads local blobs until each is stored on the required number of nodes.
    pub(super) async fn replicate(&self, contents: &[Digest]) -> Result<(), ReplicationError> {
        let others = self.peers().await?;
        let Err(error) = self.replicate_to(&others, contents).await else { return Ok(()) };
        // The address of a node changes when the managers find that it is behind NAT.
        let current = self.peers_with_max_age(Duration::ZERO).await?;
        let has_moved = current.addresses.iter().any(|(node, address)| others.addresses.get(node).is_some_and(|before| before != address));
        if has_moved { self.replicate_to(&current, contents).await } else { Err(error) }
    }

    async fn replicate_to(&self, others: &PeerSet, contents: &[Digest]) -> Result<(), ReplicationError> {
        let each = contents.iter().map(|digest| self.replicate_one(others, digest).boxed());
        stream::iter(each.collect::<Vec<_>>()).buffer_unordered(MAX_CONCURRENT_UPLOADS).try_collect().await
    }

    /// Replicates one blob. This node counts as a replica even if it is not one of the nodes
    /// assigned to store the blob, because it keeps its copy until those nodes have theirs.
    async fn replicate_one(&self, others: &PeerSet, digest: &Digest) -> Result<(), ReplicationError> {
        let wanted = replication_factor(others.addresses.len());
        let (mut found, mut reason) = (1, "no other nodes are available".to_owned());
        for source in others.sources(digest) {
            if found >= wanted {
                break;
            }
            match self.upload(others, &source.peer, digest).await {
                Ok(()) => found += 1,
                Err(error) => reason = error,
            }
        }
        if found < wanted { Err(ReplicationError::TooFewReplicas { digest: digest.to_string(), found, wanted, reason }) } else { Ok(()) }
    }

    /// Uploads a blob to a node, unless the node already has it.
    async fn upload(&self, others: &PeerSet, peer: &str, digest: &Digest) -> Result<(), String> {
        if client::has_complete_blob(&others.client, peer, digest).await {
            return Ok(());
        }
        let blob = self.blob_store.read(digest).await.map_err(|error| error.to_string())?;
        let blob = blob.ok_or_else(|| format!("blob {digest} no longer exists"))?;
        client::write(&others.client, peer, digest, blob).await.map_err(|error| error.to_string())
    }

    /// Returns whether all holders of a blob have a complete copy.
    pub(super) async fn is_fully_replicated(&self, digest: &Digest) -> bool {
        let Ok(others) = self.peers().await else { return false };
        let homes: Vec<Source> = others.sources(digest).into_iter().take(replication_factor(others.addresses.len())).collect();
        let answers = join_all(homes.iter().map(|home| client::has_complete_blob(&others.client, &home.peer, digest))).await;
        !answers.is_empty() && answers.into_iter().all(|keeps| keeps)
    }

    /// Returns the nodes that store blobs. Falls back to the last known list if no manager
    /// responds.
    async fn peers(&self) -> Result<Arc<PeerSet>, ApiError> {
        self.peers_with_max_age(PEER_CACHE_TTL).await
    }

    async fn peers_with_max_age(&self, age: Duration) -> Result<Arc<PeerSet>, ApiError> {
        let mut known = self.others.lock().await;
        let place = self.link.local_node().ok_or_else(|| ApiError::unavailable("this host is not in a cluster"))?;
        let own = place.credentials.identity().node;
        let before = known.take().filter(|known| known.own == own);
        if let Some(before) = before.as_ref().filter(|before| before.heard.elapsed() < age) {
            *known = Some(Arc::clone(before));
            return Ok(Arc::clone(before));
        }
        let asked = ask!(self.link, None, list_keepers(pb::ListKeepersRequest {}));
        let next = match (asked, before) {
            (Err(_), Some(before)) => before,
            (asked, before) => {
                let asked = asked?;
                let addresses = addresses(&asked);
                let managers = asked.keepers.iter().filter(|holder| holder.is_manager).filter_map(|holder| holder.node.parse().ok());
                let managers = managers.collect();
                let client = match before.filter(|before| before.addresses == addresses) {
                    Some(before) => before.client.clone(),
                    None => peer_client(&addresses, &place.credentials).map_err(|error| ApiError::internal(error.to_string()))?,
                };
                Arc::new(PeerSet { own, addresses, managers, client, heard: Instant::now() })
            }
        };
        *known = Some(Arc::clone(&next));
        Ok(next)
    }
}

impl PeerSet {
    pub(super) fn read(&self, from: Vec<Source>, digest: &Digest, size: u64) -> BlobChunks {
        client::read_any(self.client.clone(), from, digest.clone(), size).map_err(|error| error.to_string()).boxed()
    }

    /// Returns all nodes ranked as holders of a blob, and this node's index in the ranking.
    pub(super) fn order(&self, digest: &Digest) -> (Vec<NodeId>, usize) {
        let order = rank_blob_holders(&digest.to_string(), self.addresses.keys().copied());
        let own = order.iter().position(|node| *node == self.own).unwrap_or(order.len());
        (order, own)
    }

    /// Returns the base URL of a node's registry.
    pub(super) fn address(&self, node: NodeId) -> String {
        let port = self.addresses.get(&node).map_or(0, SocketAddr::port);
        format!("https://{node}:{port}")
    }

    /// Returns the other nodes to download a blob from or upload it to, in ranked order. This node
    /// may stream from a download that is still in progress only on nodes ranked before it, which
    /// prevents circular waits.
    fn sources(&self, digest: &Digest) -> Vec<Source> {
        let (order, own) = self.order(digest);
        let others = order.into_iter().enumerate().filter(|(place, _)| *place != own);
        others.map(|(place, node)| Source { peer: self.address(node), follow: place < own }).take(MAX_SOURCES).collect()
    }
}

fn addresses(answer: &pb::ListKeepersResponse) -> BTreeMap<NodeId, SocketAddr> {
    answer
        .keepers
        .iter()
        .filter_map(|holder| Some((holder.node.parse().ok()?, holder.overlay_address.parse().or_else(|_| holder.address.parse()).ok()?)))
        .collect()
}

/// Creates an HTTP client that addresses each node by its ID, which is the name in the node's
/// certificate.
fn peer_client(addresses: &BTreeMap<NodeId, SocketAddr>, credentials: &cluster_api::Credentials) -> anyhow::Result<Client> {
    let builder =
        Client::builder().no_proxy().connect_timeout(CONNECT_TIMEOUT).tls_backend_preconfigured(tls::node_client_config(credentials)?);
    Ok(addresses.iter().fold(builder, |builder, (node, address)| builder.resolve(&node.to_string(), *address)).build()?)
}
