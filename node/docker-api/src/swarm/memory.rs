//! A cache for swarm responses that never returns stale data.
//!
//! Each reader waits for a query of the leader's log position that started after the reader
//! arrived; concurrent readers share one query. Responses are reused as long as the position is
//! unchanged. Nothing is watched, so the cache costs nothing while there are no requests.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use cluster_api::pb;
use cluster_client::{Client, Exit, Failure, NetworkView, Noun, ServiceView};
use cluster_types::{ServiceId, Version};
use futures::future::BoxFuture;
use serde_json::Value;
use tokio::sync::{OnceCell, mpsc, oneshot};
use tokio::time::{sleep, timeout};

use super::spec::Written;
use crate::engine::Engine;
use crate::wire::{Answer, Fault, reply};

/// The delay between queries when several readers shared the last one. A single reader is not
/// delayed.
const PACE: Duration = Duration::from_millis(25);
/// How long to wait for an election, and the retry interval during that time.
const ELECTION: Duration = Duration::from_secs(3);
const AGAIN: Duration = Duration::from_millis(200);
/// The cache is cleared after this long without a reader.
const IDLE: Duration = Duration::from_secs(60);
/// The maximum number of readers that share one query.
const READERS: usize = 4_096;
/// The size limit of the response cache, and of the spec cache.
const BYTES: usize = 32 << 20;
/// The size that is charged for an entry in addition to its content.
const ENTRY_BYTES: usize = 256;

type Reader = oneshot::Sender<Result<Arc<Moment>, Fault>>;
type Specs = Kept<(ServiceId, Version), Option<Arc<Written>>>;

/// The channel to the task that queries the leader.
#[derive(Default)]
pub(super) struct Memory(OnceLock<mpsc::Sender<Reader>>);

/// The cluster at one log position. Data that is fetched for it may be newer, but never older.
pub(super) struct Moment {
    pub(super) cluster: pb::GetClusterResponse,
    pub(super) client: Client,
    answers: Kept<String, Bytes>,
    networks: OnceCell<Vec<NetworkView>>,
    /// Specs are immutable, so this cache is shared with later snapshots.
    specs: Arc<Specs>,
}

/// Returns an up-to-date snapshot of the cluster.
pub(super) async fn now(engine: &Engine) -> Result<Arc<Moment>, Fault> {
    let readers = engine.swarm.memory.0.get_or_init(|| {
        let (readers, waiting) = mpsc::channel(READERS);
        tokio::spawn(serve(engine.client.clone(), waiting));
        readers
    });
    let (reader, told) = oneshot::channel();
    readers.send(reader).await.map_err(Fault::failed)?;
    told.await.map_err(Fault::failed)?
}

/// Returns the cached response for the key `question`, or computes it with `make`. The key must
/// include everything that the response depends on.
pub(super) async fn answer<F>(engine: &Engine, question: String, make: impl FnOnce(Arc<Moment>) -> F) -> Answer
where
    F: Future<Output = Result<Bytes, Fault>>,
{
    Ok(reply::whole(reply::JSON, now(engine).await?.answer(question, make).await?))
}

/// Serializes a JSON array, with only one item in memory as a [`Value`] at a time.
pub(super) fn list(items: impl Iterator<Item = Value>) -> Bytes {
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
pub(super) async fn one<N: Noun>(client: &Client, reference: &str) -> Result<N, Fault> {
    let missing = || Fault::missing(format!("{} {reference:.128} not found", N::NOUN));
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
        match timeout(IDLE, waiting.recv_many(&mut readers, READERS)).await {
            Ok(0) => return,
            Ok(_) => {}
            Err(_) => last = None,
        }
        if readers.is_empty() {
            continue;
        }
        let moment = ask(&client).await.map(|cluster| Moment::after(last.take(), cluster, &client)).map_err(Fault::from);
        last = moment.as_ref().ok().cloned();
        let is_crowd = readers.len() > 1;
        readers.drain(..).for_each(|reader| drop(reader.send(moment.clone())));
        if is_crowd {
            sleep(PACE).await;
        }
    }
}

async fn ask(client: &Client) -> Result<pb::GetClusterResponse, Failure> {
    let begun = Instant::now();
    loop {
        match client.read(client.control().get_cluster(pb::GetClusterRequest {})).await {
            Err(failure) if failure.exit == Exit::Unavailable && begun.elapsed() < ELECTION => sleep(AGAIN).await,
            told => return told,
        }
    }
}

impl Moment {
    fn after(last: Option<Arc<Self>>, cluster: pb::GetClusterResponse, client: &Client) -> Arc<Self> {
        // After a restore from backup, the same log position can have different content.
        let last = last.filter(|last| last.cluster.id == cluster.id && last.cluster.incarnation == cluster.incarnation);
        if let Some(same) = last.as_ref().filter(|last| last.cluster == cluster) {
            return Arc::clone(same);
        }
        let specs = last.map(|last| Arc::clone(&last.specs)).unwrap_or_default();
        Arc::new(Self { cluster, client: client.clone(), answers: Kept::default(), networks: OnceCell::new(), specs })
    }

    /// Like [`cached_response`], for this snapshot.
    pub(super) async fn answer<F>(self: &Arc<Self>, question: String, make: impl FnOnce(Arc<Self>) -> F) -> Result<Bytes, Fault>
    where
        F: Future<Output = Result<Bytes, Fault>>,
    {
        let (size, moment) = (question.len(), Arc::clone(self));
        self.answers.get(question, size, move || make(moment), Bytes::len).await
    }

    pub(super) async fn networks(&self) -> Result<&[NetworkView], Fault> {
        Ok(self.networks.get_or_try_init(|| self.client.all()).await?)
    }

    /// Returns a current or earlier spec of a service, if the managers still have it.
    pub(super) fn spec(&self, service: ServiceId, version: Version) -> BoxFuture<'_, Result<Option<Arc<Written>>, Fault>> {
        let fetch = move || async move {
            match one::<ServiceView>(&self.client, &format!("{service}@{}", version.0)).await {
                Ok(view) => Ok(Some(Arc::new(Written::new(view.service.spec)))),
                Err(fault) if fault.status == 404 => Ok(None),
                Err(fault) => Err(fault),
            }
        };
        Box::pin(self.specs.get((service, version), 0, fetch, |spec| spec.as_ref().map_or(0, |spec| spec.size())))
    }
}

/// A cache that computes each value once, even with concurrent callers. It is cleared completely
/// when it exceeds its size limit.
struct Kept<K, V> {
    cells: Mutex<HashMap<K, Arc<OnceCell<V>>>>,
    bytes: AtomicUsize,
}

impl<K, V> Default for Kept<K, V> {
    fn default() -> Self {
        Self { cells: Mutex::default(), bytes: AtomicUsize::new(0) }
    }
}

impl<K: Eq + Hash, V: Clone> Kept<K, V> {
    async fn get<F>(&self, key: K, key_size: usize, make: impl FnOnce() -> F, size: fn(&V) -> usize) -> Result<V, Fault>
    where
        F: Future<Output = Result<V, Fault>>,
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
        if self.bytes.fetch_add(key_size + ENTRY_BYTES, Ordering::Relaxed) > BYTES {
            cells.clear();
            self.bytes.store(key_size + ENTRY_BYTES, Ordering::Relaxed);
        }
        Arc::clone(cells.entry(key).or_default())
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[test]
    fn a_value_is_made_once_until_too_much_is_kept() {
        let kept = Kept::<u8, usize>::default();
        let get = |key, made: Result<usize, Fault>| kept.get(key, 0, || async { made }, |size| *size).now_or_never().unwrap().ok();
        assert_eq!([get(1, Err(Fault::bad(""))), get(1, Ok(7)), get(1, Ok(8))], [None, Some(7), Some(7)]);
        assert_eq!([get(2, Ok(BYTES)), get(1, Ok(8)), get(3, Ok(0)), get(1, Ok(9))], [BYTES, 7, 0, 9].map(Some));
    }
}
