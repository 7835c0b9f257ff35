//! Content that the cluster keeps, wherever it lies: brings it here from other nodes, and sees to it that enough of them have it.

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

use super::managers::{Link, ask};
use super::now;

/// How long it is believed who keeps content.
const FRESH: Duration = Duration::from_secs(5);
/// The same when a node comes that is not known.
const NEW: Duration = Duration::from_millis(500);
/// Nodes that are asked for content: those where it belongs, and where it may still be.
const ASKED: usize = 16;
/// Pieces of an image that are sent to others at the same time.
const PARALLEL: usize = 4;
/// How long it may take to reach a node.
const CONNECT: Duration = Duration::from_secs(3);

/// See the module.
pub(super) struct Copies {
    pub(super) depot: Arc<BlobStore>,
    pub(super) link: Arc<Link>,
    pub(super) images: ImageStore,
    others: Mutex<Option<Arc<Others>>>,
    /// Content that is being looked for: whoever wants the same waits for his turn, and finds it then.
    sought: std::sync::Mutex<HashMap<Digest, Weak<Mutex<()>>>>,
}

/// Content on its way here.
pub(super) type Incoming = BoxStream<'static, Result<Bytes, String>>;

/// The nodes that keep content.
pub(super) struct Others {
    pub(super) own: NodeId,
    addresses: BTreeMap<NodeId, SocketAddr>,
    pub(super) managers: BTreeSet<NodeId>,
    pub(super) client: Client,
    heard: Instant,
}

/// Why content is not where it should be.
#[derive(Debug, thiserror::Error)]
pub(super) enum CopyError {
    /// Nobody says who keeps it.
    #[error(transparent)]
    Managers(#[from] ApiError),
    /// This node's disk, or who sent it.
    #[error(transparent)]
    Depot(#[from] BlobStoreError),
    /// The registry outside that has it does not give it.
    #[error(transparent)]
    Outside(#[from] ImageError),
    /// No node gets it.
    #[error(transparent)]
    Peer(#[from] PeerError),
    /// Too few nodes took it.
    #[error("{digest} is on {found} nodes and has to be on {wanted}: {reason}")]
    Few { digest: String, found: usize, wanted: usize, reason: String },
}

impl Copies {
    pub(super) fn new(depot: Arc<BlobStore>, link: Arc<Link>, images: ImageStore) -> Self {
        Self { depot, link, images, others: Mutex::default(), sought: std::sync::Mutex::default() }
    }

    /// Whether this is a node of the cluster that keeps content, as the managers said last.
    pub(super) async fn is_node(&self, node: NodeId) -> bool {
        let knows = async |age| self.others_since(age).await.is_ok_and(|others| others.addresses.contains_key(&node));
        // It may have come just now.
        knows(FRESH).await || knows(NEW).await
    }

    /// Brings content here; whether anybody has it. Returns as soon as it can be read, which may be before it is whole.
    pub(super) async fn fetch(&self, digest: &Digest, size: u64) -> Result<bool, CopyError> {
        let turn = self.turn(digest);
        let _turn = turn.lock().await;
        if self.depot.read(digest).await?.is_some() {
            return Ok(true);
        }
        // Others would follow what arrives here, and lose it each time before its end.
        if !self.depot.has_space(size) {
            return Err(BlobStoreError::Full.into());
        }
        let Some(stream) = self.seek(digest, size).await? else { return Ok(false) };
        self.depot.receive_in_background(digest, size, stream, now()).await?;
        Ok(true)
    }

    /// The same for who has time: returns when it is safely here.
    pub(super) async fn copy(&self, digest: &Digest, size: u64) -> Result<bool, CopyError> {
        let is_coming = self.fetch(digest, size).await?;
        if is_coming {
            // What comes already is waited for.
            self.depot.receive(digest, size, stream::empty::<Result<Bytes, String>>(), now()).await?;
        }
        Ok(is_coming)
    }

    fn turn(&self, digest: &Digest) -> Arc<Mutex<()>> {
        let mut sought = self.sought.lock().unwrap_or_else(PoisonError::into_inner);
        sought.retain(|_, turn| turn.strong_count() > 0);
        let turn = sought.get(digest).and_then(Weak::upgrade).unwrap_or_default();
        sought.insert(digest.clone(), Arc::downgrade(&turn));
        turn
    }

    /// Content as other nodes have it, or else a registry outside; none when nobody has.
    async fn seek(&self, digest: &Digest, size: u64) -> Result<Option<Incoming>, CopyError> {
        let others = self.others().await?;
        let sources = others.sources(digest);
        // Whoever has it may be any of them, and must keep it until it is here.
        let answers = join_all(sources.iter().map(|source| client::lease(&others.client, &source.peer, digest, None))).await;
        let having: Vec<Source> = sources.into_iter().zip(answers).filter(|(_, answer)| answer.is_ok()).map(|(source, _)| source).collect();
        if having.is_empty() { self.seek_outside(&others, digest, size).await } else { Ok(Some(others.read(having, digest, size))) }
    }

    /// How large content is that another node has for a repository: a client may send parts of an image to several nodes.
    pub(super) async fn promised(&self, repository: &Repository, digest: &Digest) -> Result<Option<u64>, CopyError> {
        let others = self.others().await?;
        let asked = others.sources(digest);
        let answers = join_all(asked.iter().map(|source| client::lease(&others.client, &source.peer, digest, Some(repository)))).await;
        Ok(answers.into_iter().find_map(Result::ok))
    }

    /// Returns when each of these, which are here, is on as many nodes as it should be.
    pub(super) async fn spread(&self, contents: &[Digest]) -> Result<(), CopyError> {
        let others = self.others().await?;
        let each = contents.iter().map(|digest| self.spread_one(&others, digest).boxed());
        stream::iter(each.collect::<Vec<_>>()).buffer_unordered(PARALLEL).try_collect().await
    }

    /// This node counts, whether it is to keep the content or not: it does until the others have it.
    async fn spread_one(&self, others: &Others, digest: &Digest) -> Result<(), CopyError> {
        let wanted = replication_factor(others.addresses.len());
        let (mut found, mut reason) = (1, "there are no more".to_owned());
        for source in others.sources(digest) {
            if found >= wanted {
                break;
            }
            match self.give(others, &source.peer, digest).await {
                Ok(()) => found += 1,
                Err(error) => reason = error,
            }
        }
        if found < wanted { Err(CopyError::Few { digest: digest.to_string(), found, wanted, reason }) } else { Ok(()) }
    }

    /// Sees to it that another node has what this one has.
    async fn give(&self, others: &Others, peer: &str, digest: &Digest) -> Result<(), String> {
        if client::has_complete_blob(&others.client, peer, digest).await {
            return Ok(());
        }
        let blob = self.depot.read(digest).await.map_err(|error| error.to_string())?;
        let blob = blob.ok_or_else(|| format!("{digest} is gone"))?;
        client::write(&others.client, peer, digest, blob).await.map_err(|error| error.to_string())
    }

    /// Whether all nodes where content belongs have it.
    pub(super) async fn is_home(&self, digest: &Digest) -> bool {
        let Ok(others) = self.others().await else { return false };
        let homes: Vec<Source> = others.sources(digest).into_iter().take(replication_factor(others.addresses.len())).collect();
        let answers = join_all(homes.iter().map(|home| client::has_complete_blob(&others.client, &home.peer, digest))).await;
        !answers.is_empty() && answers.into_iter().all(|keeps| keeps)
    }

    /// The other nodes. Without managers those that were known last.
    async fn others(&self) -> Result<Arc<Others>, ApiError> {
        self.others_since(FRESH).await
    }

    async fn others_since(&self, age: Duration) -> Result<Arc<Others>, ApiError> {
        let mut known = self.others.lock().await;
        let place = self.link.place().ok_or_else(|| ApiError::unavailable("this host is in no cluster"))?;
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
                let managers = asked.keepers.iter().filter(|keeper| keeper.is_manager).filter_map(|keeper| keeper.node.parse().ok());
                let managers = managers.collect();
                let client = match before.filter(|before| before.addresses == addresses) {
                    Some(before) => before.client.clone(),
                    None => between(&addresses, &place.credentials).map_err(|error| ApiError::internal(error.to_string()))?,
                };
                Arc::new(Others { own, addresses, managers, client, heard: Instant::now() })
            }
        };
        *known = Some(Arc::clone(&next));
        Ok(next)
    }
}

impl Others {
    pub(super) fn read(&self, from: Vec<Source>, digest: &Digest, size: u64) -> Incoming {
        client::read_any(self.client.clone(), from, digest.clone(), size).map_err(|error| error.to_string()).boxed()
    }

    /// All nodes in the order in which they keep a content, and this one's place there.
    pub(super) fn order(&self, digest: &Digest) -> (Vec<NodeId>, usize) {
        let order = rank_blob_holders(&digest.to_string(), self.addresses.keys().copied());
        let own = order.iter().position(|node| *node == self.own).unwrap_or(order.len());
        (order, own)
    }

    /// Where a node's registry answers.
    pub(super) fn address(&self, node: NodeId) -> String {
        let port = self.addresses.get(&node).map_or(0, SocketAddr::port);
        format!("https://{node}:{port}")
    }

    /// Where content is looked for, and where it goes: each node follows only those before it, so that none waits for itself.
    fn sources(&self, digest: &Digest) -> Vec<Source> {
        let (order, own) = self.order(digest);
        let others = order.into_iter().enumerate().filter(|(place, _)| *place != own);
        others.map(|(place, node)| Source { peer: self.address(node), follow: place < own }).take(ASKED).collect()
    }
}

fn addresses(answer: &pb::ListKeepersResponse) -> BTreeMap<NodeId, SocketAddr> {
    answer.keepers.iter().filter_map(|keeper| Some((keeper.node.parse().ok()?, keeper.address.parse().ok()?))).collect()
}

/// A client that knows every node by its id, which is in its certificate.
fn between(addresses: &BTreeMap<NodeId, SocketAddr>, credentials: &cluster_api::Credentials) -> anyhow::Result<Client> {
    let builder = Client::builder().no_proxy().connect_timeout(CONNECT).tls_backend_preconfigured(tls::node_client_config(credentials)?);
    Ok(addresses.iter().fold(builder, |builder, (node, address)| builder.resolve(&node.to_string(), *address)).build()?)
}
