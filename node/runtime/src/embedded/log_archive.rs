//! Connects the containers to the log archive, and runs its work outside the async runtime.

use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;
use std::sync::Weak;
use std::time::{Duration, Instant};

use cluster_age_clock::AgeClock;
use cluster_async::spawn_blocking;
use futures::StreamExt as _;
use tokio::sync::{mpsc, oneshot};

use super::container::Container;
use super::{Shared, failed};
use crate::log::archive::{LiveLog, LogArchive, LogSearch};
use crate::{RuntimeError, SearchResults};

/// The interval at which new log files are linked and complete ones are compressed.
const LINK_INTERVAL: Duration = Duration::from_secs(5);
/// The interval at which the limits are enforced while no file is completed.
const IDLE_COMPACTION_INTERVAL: Duration = Duration::from_secs(60);
/// The nice value for searches and compression.
const LOW_PRIORITY: i32 = 10;
/// The number of lines that a search may be ahead of its reader.
const SEARCH_BUFFER_LINES: usize = 256;

impl Shared {
    fn log_archive(&self) -> LogArchive {
        LogArchive::new(&self.config.data_dir)
    }

    fn live_logs(&self) -> Vec<LiveLog> {
        self.map().values().filter_map(|container| live_log(container)).collect()
    }
}

fn live_log(container: &Container) -> Option<LiveLog> {
    LiveLog::of(&container.record.config, &container.directory.0)
}

/// Links and compacts log files until the runtime is dropped.
pub(super) async fn maintain(shared: Weak<Shared>) {
    let (mut links, mut compacted) = (BTreeSet::new(), Instant::now());
    let Some(archive) = shared.upgrade().map(|shared| shared.log_archive()) else { return };
    let Ok(mut clock) = spawn_blocking(move || archive.clock()).await else { return };
    loop {
        cluster_async::tick(LINK_INTERVAL).await;
        let Some((archive, live)) = shared.upgrade().map(|shared| (shared.log_archive(), shared.live_logs())) else { return };
        if live.is_empty() && links.is_empty() && compacted.elapsed() < IDLE_COMPACTION_INTERVAL {
            continue;
        }
        let round = move || {
            // A link that fails is tried again in the next round, and is reported when its container is removed.
            let current: BTreeSet<PathBuf> = live.iter().flat_map(|log| archive.link(log).unwrap_or_default()).collect();
            if links.is_subset(&current) && compacted.elapsed() < IDLE_COMPACTION_INTERVAL {
                return (current, compacted, clock);
            }
            if let Err(error) = compact_in_background(&archive, &mut clock) {
                tracing::warn!(%error, "failed to compact the log archive");
            }
            (current, Instant::now(), clock)
        };
        let Ok(next) = spawn_blocking(round).await else { return };
        (links, compacted, clock) = next;
    }
}

fn compact_in_background(archive: &LogArchive, clock: &mut AgeClock) -> io::Result<()> {
    let work = || {
        lower_priority();
        archive.compact(clock.read_wall())
    };
    std::thread::scope(|scope| {
        std::thread::Builder::new().spawn_scoped(scope, work)?.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}

/// The priority stays lowered, so the calling thread must not belong to a pool.
fn lower_priority() {
    let _ = rustix::process::setpriority_process(Some(rustix::thread::gettid()), LOW_PRIORITY);
}

/// Archives the log of a container that is about to be removed. A failure does not prevent the removal.
pub(super) async fn keep(shared: &Shared, container: &Container) {
    let (archive, Some(log)) = (shared.log_archive(), live_log(container)) else { return };
    if let Ok(Err(error)) = spawn_blocking(move || archive.link(&log)).await {
        tracing::warn!(container = container.record.config.name, %error, "failed to archive a log");
    }
}

/// Starts a search.
pub(super) async fn search(shared: &Shared, search: LogSearch) -> Result<SearchResults, RuntimeError> {
    let (archive, live) = (shared.log_archive(), shared.live_logs());
    let ((sender, mut lines), (listed, services)) = (mpsc::channel(SEARCH_BUFFER_LINES), oneshot::channel());
    let work = move || {
        let files = archive.files_of(&search.services, &live);
        let _ = listed.send(files.iter().map(|file| file.origin.service.clone()).collect());
        lower_priority();
        search.run(&files, &|| !sender.is_closed()).for_each(|found| drop(sender.blocking_send(found)));
    };
    std::thread::Builder::new().name("log-search".to_owned()).spawn(work).map_err(failed("start the search"))?;
    let lines = futures::stream::poll_fn(move |context| lines.poll_recv(context)).boxed();
    Ok(SearchResults { services: services.await.map_err(failed("list the logs"))?, lines })
}

/// Deletes the archive.
pub(super) async fn clear(shared: &Shared) -> Result<(), RuntimeError> {
    match tokio::fs::remove_dir_all(shared.log_archive().0).await {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(failed("remove the log archive")(error)),
        Ok(()) | Err(_) => Ok(()),
    }
}
