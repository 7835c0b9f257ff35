//! A cache for swarm responses that never returns stale data.
//!
//! Before a request is answered, the cache queries the leader for its Raft log position. That query
//! must start after the request arrived, and concurrent requests ("readers") share one query.
//! Cached responses are reused as long as the position is unchanged. The cache does not watch for
//! changes, so it costs nothing while there are no requests.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use cluster_api::pb;
use cluster_client::{Client, Exit, Failure, NetworkView, Resource, ServiceView};
use cluster_types::{ServiceId, Version};
use futures::future::BoxFuture;
use serde_json::Value;
use tokio::sync::{OnceCell, mpsc, oneshot};
use tokio::time::{sleep, timeout};

use super::spec::DockerSpec;
use crate::engine::Engine;
use crate::wire::{ApiError, ApiResult, reply};

/// The pause after a query that several readers shared, so that the next query can also serve a
/// batch. There is no pause after a query for a single reader.
const BATCH_INTERVAL: Duration = Duration::from_millis(25);
/// How long to wait for an election, and the retry interval during that time.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(3);
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// The cache is cleared after this long without a reader.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// The maximum number of readers that share one query.
const MAX_BATCH_READERS: usize = 4_096;
/// The size limit of the response cache, and of the spec cache.
const MAX_CACHE_BYTES: usize = 32 << 20;
/// The size that is charged for an entry in addition to its content.
const ENTRY_OVERHEAD_BYTES: usize = 256;

type Reader = oneshot::Sender<Result<Arc<Snapshot>, ApiError>>;
type Specs = OnceCache<(ServiceId, Version), Option<Arc<DockerSpec>>>;

/// The channel to the task that queries the leader.
#[derive(Default)]
struct ResponseCache(OnceLock<mpsc::Sender<Reader>>);

/// The cluster at one log position. Data that is fetched through the snapshot may be newer than
/// that position, but never older.
pub(super) struct Snapshot {
    pub(super) cluster: pb::GetClusterResponse,
    pub(super) client: Client,
    answers: OnceCache<String, Bytes>,
    networks: OnceCell<Vec<NetworkView>>,
    /// Specs are immutable, so this cache is shared with later snapshots.
    specs: Arc<Specs>,
}

/// Returns an up-to-date snapshot of the cluster.
pub(super) async fn snapshot(engine: &Engine) -> Result<Arc<Snapshot>, ApiError> {
    let cache = engine.state::<ResponseCache>();
    let readers = cache.0.get_or_init(|| {
        let (readers, waiting) = mpsc::channel(MAX_BATCH_READERS);
        cluster_async::spawn(serve(engine.client.clone(), waiting));
        readers
    });
    let (reader, told) = oneshot::channel();
    readers.send(reader).await.map_err(ApiError::internal)?;
    told.await.map_err(ApiError::internal)?
}

/// Returns the cached response for the key `question`, or computes it with `make`. The key must
/// include everything that the response depends on.
pub(super) async fn cached_response<F>(engine: &Engine, question: String, make: impl FnOnce(Arc<Snapshot>) -> F) -> ApiResult
where
    F: Future<Output = Result<Bytes, ApiError>>,
{
    Ok(reply::full_body(reply::JSON, snapshot(engine).await?.cached_response(question, make).await?))
}

/// Serializes a JSON array, with only one item in memory as a [`Value`] at a time.
pub(super) fn json_array(items: impl Iterator<Item = Value>) -> Bytes {
    let mut bytes = vec![b'['];
    for (at, item) in items.enumerate() {
        bytes.extend((at > 0).then_some(b','));
        // Writing to a `Vec` cannot fail.
        drop(serde_json::to_writer(&mut bytes, &item));
    }
    bytes.extend(b"]\n");
    bytes.into()
}

/// Fetches the object that a reference identifies.
pub(super) async fn find_one<N: Resource>(client: &Client, reference: &str) -> Result<N, ApiError> {
    let missing = || ApiError::not_found(format!("{} {reference:.128} not found", N::NOUN));
    if reference.is_empty() {
        return Err(missing());
    }
    match N::page(client, reference.to_owned(), String::new()).await {
        Ok((found, _)) => Ok(N::try_from(found.into_iter().next().ok_or_else(missing)?)?),
        Err(failure) if failure.exit == Exit::NotFound => Err(missing()),
        Err(failure) => Err(failure.into()),
    }
}

async fn serve(client: Client, mut waiting: mpsc::Receiver<Reader>) {
    let (mut last, mut readers) = (None, Vec::new());
    loop {
        match timeout(IDLE_TIMEOUT, waiting.recv_many(&mut readers, MAX_BATCH_READERS)).await {
            Ok(0) => return,
            Ok(_) => {}
            Err(_) => last = None,
        }
        if readers.is_empty() {
            continue;
        }
        let moment = query_leader(&client).await.map(|cluster| Snapshot::after(last.take(), cluster, &client)).map_err(ApiError::from);
        last = moment.as_ref().ok().cloned();
        let is_crowd = readers.len() > 1;
        readers.drain(..).for_each(|reader| drop(reader.send(moment.clone())));
        if is_crowd {
            sleep(BATCH_INTERVAL).await;
        }
    }
}

async fn query_leader(client: &Client) -> Result<pb::GetClusterResponse, Failure> {
    let begun = Instant::now();
    loop {
        match client.read(client.control().get_cluster(pb::GetClusterRequest {})).await {
            Err(failure) if failure.exit == Exit::Unavailable && begun.elapsed() < ELECTION_TIMEOUT => sleep(RETRY_INTERVAL).await,
            told => return told,
        }
    }
}

impl Snapshot {
    fn after(last: Option<Arc<Self>>, cluster: pb::GetClusterResponse, client: &Client) -> Arc<Self> {
        // Discard the last snapshot if the cluster's ID or incarnation changed. After a restore
        // from backup, the same log position can have different content.
        let last = last.filter(|last| last.cluster.id == cluster.id && last.cluster.incarnation == cluster.incarnation);
        if let Some(same) = last.as_ref().filter(|last| last.cluster == cluster) {
            return Arc::clone(same);
        }
        let specs = last.map(|last| Arc::clone(&last.specs)).unwrap_or_default();
        Arc::new(Self { cluster, client: client.clone(), answers: OnceCache::default(), networks: OnceCell::new(), specs })
    }

    /// Like [`cached_response`], for this snapshot.
    pub(super) async fn cached_response<F>(self: &Arc<Self>, question: String, make: impl FnOnce(Arc<Self>) -> F) -> Result<Bytes, ApiError>
    where
        F: Future<Output = Result<Bytes, ApiError>>,
    {
        let (size, moment) = (question.len(), Arc::clone(self));
        self.answers.get(question, size, move || make(moment), Bytes::len).await
    }

    pub(super) async fn networks(&self) -> Result<&[NetworkView], ApiError> {
        Ok(self.networks.get_or_try_init(|| self.client.all()).await?)
    }

    /// Returns a current or earlier spec of a service, if the managers still have it.
    pub(super) fn spec(&self, service: ServiceId, version: Version) -> BoxFuture<'_, Result<Option<Arc<DockerSpec>>, ApiError>> {
        let fetch = move || async move {
            match find_one::<ServiceView>(&self.client, &format!("{service}@{}", version.0)).await {
                Ok(view) => Ok(Some(Arc::new(DockerSpec::new(view.service.spec)))),
                Err(fault) if fault.status == 404 => Ok(None),
                Err(fault) => Err(fault),
            }
        };
        Box::pin(self.specs.get((service, version), 0, fetch, |spec| spec.as_ref().map_or(0, |spec| spec.size())))
    }
}

/// A cache that computes each value once, even with concurrent callers. It is cleared completely
/// when it exceeds its size limit.
struct OnceCache<K, V> {
    cells: Mutex<HashMap<K, Arc<OnceCell<V>>>>,
    bytes: AtomicUsize,
}

impl<K, V> Default for OnceCache<K, V> {
    fn default() -> Self {
        Self { cells: Mutex::default(), bytes: AtomicUsize::new(0) }
    }
}

impl<K: Eq + Hash, V: Clone> OnceCache<K, V> {
    async fn get<F>(&self, key: K, key_size: usize, make: impl FnOnce() -> F, size: fn(&V) -> usize) -> Result<V, ApiError>
    where
        F: Future<Output = Result<V, ApiError>>,
    {
        let cell = self.cell(key, key_size);
        let counted = || async { make().await.inspect(|made| _ = self.bytes.fetch_add(size(made), Ordering::Relaxed)) };
        cell.get_or_try_init(counted).await.cloned()
    }

    fn cell(&self, key: K, key_size: usize) -> Arc<OnceCell<V>> {
        let mut cells = self.cells.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(cell) = cells.get(&key) {
            return Arc::clone(cell);
        }
        if self.bytes.fetch_add(key_size + ENTRY_OVERHEAD_BYTES, Ordering::Relaxed) > MAX_CACHE_BYTES {
            cells.clear();
            self.bytes.store(key_size + ENTRY_OVERHEAD_BYTES, Ordering::Relaxed);
        }
        Arc::clone(cells.entry(key).or_default())
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[test]
    fn a_value_is_computed_once_until_the_cache_is_full() {
        let kept = OnceCache::<u8, usize>::default();
        let get = |key, made: Result<usize, ApiError>| kept.get(key, 0, || async { made }, |size| *size).now_or_never().unwrap().ok();
        assert_eq!([get(1, Err(ApiError::bad_request(""))), get(1, Ok(7)), get(1, Ok(8))], [None, Some(7), Some(7)]);
        assert_eq!([get(2, Ok(MAX_CACHE_BYTES)), get(1, Ok(8)), get(3, Ok(0)), get(1, Ok(9))], [MAX_CACHE_BYTES, 7, 0, 9].map(Some));
    }
}
