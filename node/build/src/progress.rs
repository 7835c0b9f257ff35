//! Progress events of a running build.

use std::collections::VecDeque;
use std::future::Future;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use tokio::sync::mpsc;

/// The number of a step's last output lines that are included in its error.
const LAST: usize = 10;
/// The number of output lines that can be queued.
const WAITING: usize = 64;

/// A progress event of one step.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Event {
    /// The step's number. Steps of different stages run concurrently.
    pub step: usize,
    /// The kind of event.
    pub what: What,
}

/// The kind of a [`ProgressEvent`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum What {
    /// The step started. This holds its title, such as `[build 2/5] RUN make`.
    Began(String),
    /// The step wrote a line of output.
    Line(String),
    /// The step's result was found in the cache.
    Cached,
    /// The step succeeded after this duration.
    Done(Duration),
    /// The step failed. The build's result has the reason.
    Failed,
}

/// Sends progress events to the client.
pub(crate) struct Teller {
    to: mpsc::Sender<Event>,
    steps: AtomicUsize,
}

/// Reports the progress of one step.
pub(crate) struct Told<'a> {
    teller: &'a Teller,
    step: usize,
    since: Instant,
}

impl Teller {
    pub(crate) fn new(to: mpsc::Sender<Event>) -> Self {
        Self { to, steps: AtomicUsize::new(0) }
    }

    /// Completes when the client has dropped the receiver.
    pub(crate) async fn gone(&self) {
        self.to.closed().await;
    }

    pub(crate) async fn begin(&self, title: String) -> Told<'_> {
        let told = Told { teller: self, step: self.steps.fetch_add(1, Ordering::Relaxed) + 1, since: Instant::now() };
        told.say(What::Began(title)).await;
        told
    }
}

impl Told<'_> {
    pub(crate) fn step(&self) -> usize {
        self.step
    }

    async fn say(&self, what: What) {
        // A closed channel is detected by `ProgressSender::closed`.
        let _ = self.teller.to.send(Event { step: self.step, what }).await;
    }

    /// Runs `work` and forwards its output. Returns its result and its last lines.
    pub(crate) async fn listen<T, F: Future<Output = T>>(&self, work: impl FnOnce(mpsc::Sender<String>) -> F) -> (T, Vec<String>) {
        let (say, mut said) = mpsc::channel::<String>(WAITING);
        let passing = async {
            let mut last = VecDeque::with_capacity(LAST);
            while let Some(line) = said.recv().await {
                if last.len() == LAST {
                    last.pop_front();
                }
                last.push_back(line.clone());
                self.say(What::Line(line)).await;
            }
            last.into()
        };
        tokio::join!(work(say), passing)
    }

    pub(crate) async fn end(self, is_cached: bool, is_good: bool) {
        self.say(match (is_good, is_cached) {
            (false, _) => What::Failed,
            (true, true) => What::Cached,
            (true, false) => What::Done(self.since.elapsed()),
        })
        .await;
    }
}
