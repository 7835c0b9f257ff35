//! The backup process's connection to the leader.

use std::collections::BTreeMap;
use std::io::{self, BufReader, Write as _};
use std::os::unix::net::UnixStream;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::{Duration, Instant};

use cluster_api::pb;
use cluster_api::pb::backup_frame::Item;
use cluster_backup_store::frame::{self, MAX_PENDING_REQUESTS};

use crate::lock;

const PROGRESS_INTERVAL: Duration = Duration::from_millis(250);

/// The connection. The process exits when the leader closes it, which cancels the job.
pub(crate) struct Leader {
    writer: Mutex<UnixStream>,
    /// The frames other than responses.
    incoming: Mutex<Receiver<Item>>,
    /// The ID of the last request, and the requests that await a response.
    pending: Mutex<(u64, BTreeMap<u64, SyncSender<pb::StorageResponse>>)>,
    has_room: Condvar,
    /// The current activity, and when it was last reported.
    progress: Mutex<(pb::ProcessProgress, Instant)>,
}

impl Leader {
    /// Starts reading from the connection.
    pub(crate) fn connect(stream: UnixStream) -> io::Result<Arc<Self>> {
        let (mut reader, (frames, incoming)) = (BufReader::new(stream.try_clone()?), sync_channel(2));
        let leader = Arc::new(Self {
            writer: Mutex::new(stream),
            incoming: Mutex::new(incoming),
            pending: Mutex::default(),
            has_room: Condvar::new(),
            progress: Mutex::new((pb::ProcessProgress::default(), Instant::now())),
        });
        let shared = Arc::clone(&leader);
        std::thread::spawn(move || {
            while let Ok(item) = frame::read_blocking(&mut reader) {
                match item {
                    Item::Response(response) => shared.deliver(response),
                    other => drop(frames.send(other)),
                }
            }
            std::process::exit(0)
        });
        Ok(leader)
    }

    fn deliver(&self, response: pb::StorageResponse) {
        let waiter = lock(&self.pending).1.remove(&response.id);
        self.has_room.notify_one();
        if let Some(waiter) = waiter {
            // The waiter is gone only if its thread has panicked, which ends the process.
            let _ = waiter.send(response);
        }
    }

    /// Waits for the next frame that is not a response.
    pub(crate) fn receive(&self) -> io::Result<Item> {
        lock(&self.incoming).recv().map_err(io::Error::other)
    }

    pub(crate) fn send(&self, item: Item) -> io::Result<()> {
        let bytes = frame::encode(item);
        lock(&self.writer).write_all(&bytes)
    }

    /// Makes a storage request and waits for its response.
    pub(crate) fn call(&self, request: pb::StorageRequest) -> io::Result<pb::StorageResponse> {
        let (waiter, response) = sync_channel(1);
        let id = {
            let pending = self.has_room.wait_while(lock(&self.pending), |(_, waiting)| waiting.len() >= MAX_PENDING_REQUESTS);
            let (last, waiting) = &mut *pending.unwrap_or_else(PoisonError::into_inner);
            *last += 1;
            waiting.insert(*last, waiter);
            *last
        };
        self.send(Item::Request(pb::StorageRequest { id, ..request }))?;
        let response = response.recv().map_err(io::Error::other)?;
        if response.error.is_empty() { Ok(response) } else { Err(io::Error::other(response.error)) }
    }

    /// Reports the start of an activity that processes `total` bytes.
    pub(crate) fn begin(&self, activity: impl Into<String>, total: u64) {
        let progress = pb::ProcessProgress { activity: activity.into(), total, ..Default::default() };
        *lock(&self.progress) = (progress.clone(), Instant::now());
        // A broken connection ends the process anyway.
        let _ = self.send(Item::Progress(progress));
    }

    /// Reports the error output of a command that has failed. The leader shows it if the job fails during this activity.
    pub(crate) fn report_command_output(&self, output: String) {
        let (progress, _) = &mut *lock(&self.progress);
        progress.command_output = output;
        let _ = self.send(Item::Progress(progress.clone()));
    }

    /// Counts processed bytes toward the current activity.
    pub(crate) fn advance(&self, bytes: usize) {
        let (progress, reported) = &mut *lock(&self.progress);
        progress.done += bytes as u64;
        if reported.elapsed() >= PROGRESS_INTERVAL {
            *reported = Instant::now();
            let _ = self.send(Item::Progress(progress.clone()));
        }
    }

    /// Reports the job's outcome, and waits for the leader to end the process. Any thread may call
    /// this with an error, so that nothing is stored after that error.
    pub(crate) fn finish(&self, outcome: io::Result<pb::JobResult>) -> ! {
        let last = frame::encode(outcome.map_or_else(|error| Item::Failed(error.to_string()), Item::Result));
        // Keeping the lock silences all other threads.
        let mut writer = lock(&self.writer);
        if writer.write_all(&last).is_ok() {
            while self.receive().is_ok() {}
        }
        std::process::exit(0)
    }
}
