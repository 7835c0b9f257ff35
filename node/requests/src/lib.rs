//! The archive of the HTTP requests that a host has routed. The router cannot write files, so the daemon
//! collects its access log once a second.

mod archive;
mod search;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use cluster_age_clock::AgeClock;
use cluster_api::pb;
use cluster_async::spawn_blocking;
use cluster_router::Routers;
use tokio::sync::{Mutex, Semaphore};

pub use self::archive::Archive;
pub use self::search::search;

const COLLECTION_INTERVAL: Duration = Duration::from_secs(1);
/// Each search occupies a CPU and one of the node's few slots for usage requests.
const MAX_CONCURRENT_SEARCHES: usize = 3;

/// Fills and searches the archive of a host.
pub struct RequestHistory {
    directory: PathBuf,
    routers: Arc<Routers>,
    archive: Arc<Mutex<(Archive, AgeClock)>>,
    searches: Arc<Semaphore>,
}

impl RequestHistory {
    /// Uses the archive in a directory, which is created with the first request.
    #[must_use]
    pub fn new(directory: PathBuf, routers: Arc<Routers>) -> Self {
        let archive = Arc::new(Mutex::new((Archive::new(directory.clone()), AgeClock::of_directory(&directory))));
        Self { directory, routers, archive, searches: Arc::new(Semaphore::new(MAX_CONCURRENT_SEARCHES)) }
    }

    /// Archives new requests and deletes old ones. It never returns.
    pub async fn run(self: Arc<Self>) {
        loop {
            self.collect().await;
            tokio::time::sleep(COLLECTION_INTERVAL).await;
            let _ = tokio::time::timeout(archive::TRIM_INTERVAL, self.routers.wait_for_requests()).await;
        }
    }

    async fn collect(&self) {
        let mut locked = Arc::clone(&self.archive).lock_owned().await;
        let batches = self.routers.collect_requests().await;
        let store = move || {
            let (archive, clock) = &mut *locked;
            archive.age_time = Some(clock.read_wall());
            archive.store(&batches, SystemTime::now());
        };
        if let Err(error) = spawn_blocking(store).await {
            tracing::warn!(%error, "failed to archive requests");
        }
    }

    /// Searches all requests that have ended so far.
    pub async fn search(&self, query: pb::RequestSearch) -> pb::RequestReport {
        let failed = |error: String| pb::RequestReport { error, ..Default::default() };
        let Ok(permit) = Arc::clone(&self.searches).try_acquire_owned() else {
            return failed(format!("{MAX_CONCURRENT_SEARCHES} other searches are in progress"));
        };
        self.collect().await;
        let (directory, failure) = (self.directory.clone(), self.archive.lock().await.0.failure(&query.service));
        let found = spawn_blocking(move || (search(&directory, &query), permit).0).await;
        let report = found.unwrap_or_else(|error| failed(error.to_string()));
        pb::RequestReport { error: failure.unwrap_or(report.error), ..report }
    }
}

#[cfg(test)]
mod tests;
