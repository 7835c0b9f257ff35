//! Progress events of a running build.

use std::collections::VecDeque;
use std::future::Future;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use cluster_dockerfile::abbreviate;
use tokio::sync::mpsc;

/// The number of a step's last output lines that are included in its error.
const ERROR_OUTPUT_LINES: usize = 10;
/// The number of output lines that can be queued.
const OUTPUT_CHANNEL_CAPACITY: usize = 64;

/// A progress event of one step.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProgressEvent {
    /// The step's number. Steps of different stages run concurrently.
    pub step: usize,
    /// The kind of event.
    pub what: ProgressKind,
}

/// The kind of a [`ProgressEvent`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ProgressKind {
    /// The step started. This holds its title, such as `[build 2/5] RUN make`.
    Started(String),
    /// The step wrote a line of output.
    Line(String),
    /// The step wrote a line to standard error.
    ErrorLine(String),
    /// The step's result was found in the cache.
    Cached,
    /// The step succeeded after this duration.
    Done(Duration),
    /// The step failed. The build's result has the reason.
    Failed(Option<FailedCommand>),
}

/// A `RUN` instruction whose command has exited with an error.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FailedCommand {
    /// The first line of the instruction.
    pub instruction: String,
    /// The exit code.
    pub exit_code: i32,
}

/// Receives a command's output, line by line.
pub(crate) type OutputSender = mpsc::Sender<ProgressKind>;

/// Sends progress events to the client.
pub(crate) struct ProgressSender {
    to: mpsc::Sender<ProgressEvent>,
    steps: AtomicUsize,
}

/// Reports the progress of one step.
pub(crate) struct StepProgress<'a> {
    teller: &'a ProgressSender,
    step: usize,
    since: Instant,
}

impl ProgressSender {
    pub(crate) fn new(to: mpsc::Sender<ProgressEvent>) -> Self {
        Self { to, steps: AtomicUsize::new(0) }
    }

    /// Completes when the client has dropped the receiver.
    pub(crate) async fn closed(&self) {
        self.to.closed().await;
    }

    pub(crate) async fn begin(&self, title: String) -> StepProgress<'_> {
        let told = StepProgress { teller: self, step: self.steps.fetch_add(1, Ordering::Relaxed) + 1, since: Instant::now() };
        told.emit(ProgressKind::Started(title)).await;
        told
    }
}

impl StepProgress<'_> {
    pub(crate) fn step(&self) -> usize {
        self.step
    }

    async fn emit(&self, what: ProgressKind) {
        // Ignore send errors. The build detects a closed channel through `ProgressSender::closed`.
        let _ = self.teller.to.send(ProgressEvent { step: self.step, what }).await;
    }

    /// Runs `work` and forwards its output. Returns its result and its last lines.
    pub(crate) async fn forward_output<T, F: Future<Output = T>>(&self, work: impl FnOnce(OutputSender) -> F) -> (T, Vec<String>) {
        let (say, mut said) = mpsc::channel::<ProgressKind>(OUTPUT_CHANNEL_CAPACITY);
        let passing = async {
            let mut last = VecDeque::with_capacity(ERROR_OUTPUT_LINES);
            while let Some(line) = said.recv().await {
                if last.len() == ERROR_OUTPUT_LINES {
                    last.pop_front();
                }
                if let ProgressKind::Line(text) | ProgressKind::ErrorLine(text) = &line {
                    last.push_back(abbreviate(text));
                }
                self.emit(line).await;
            }
            last.into()
        };
        tokio::join!(work(say), passing)
    }

    pub(crate) async fn succeed(self, is_cached: bool) {
        self.emit(if is_cached { ProgressKind::Cached } else { ProgressKind::Done(self.since.elapsed()) }).await;
    }

    pub(crate) async fn fail(self, command: Option<FailedCommand>) {
        self.emit(ProgressKind::Failed(command)).await;
    }
}
