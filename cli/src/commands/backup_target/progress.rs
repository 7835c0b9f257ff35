//! Follows a backup operation on the leader, and shows its progress.

use cluster_api::pb;
use cluster_client::{Exit, Failure};
use tonic::{Response, Status, Streaming};

use crate::print;
use crate::render::sanitize::sanitize;
use crate::watch::progress::ProgressUpdate;
use crate::watch::screen::Screen;

/// How to show an operation.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Follower<'a> {
    /// The name on the progress bar.
    pub(crate) name: &'a str,
    /// Whether to show only warnings.
    pub(crate) quiet: bool,
    /// The command that shows whether an interrupted operation took effect.
    pub(crate) check: &'a str,
}

impl Follower<'_> {
    /// Waits for an operation to succeed. Interrupting the command cancels it.
    pub(crate) async fn follow(
        self,
        call: impl Future<Output = Result<Response<Streaming<pb::BackupProgress>>, Status>>,
    ) -> Result<(), Failure> {
        self.follow_with(call, |_| Ok(())).await
    }

    /// Like [`Follower::follow`], and passes each message to `observe`.
    pub(crate) async fn follow_with(
        self,
        call: impl Future<Output = Result<Response<Streaming<pb::BackupProgress>>, Status>>,
        observe: impl FnMut(&pb::BackupProgress) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let (screen, mut lines) = (Screen::choose(self.quiet), Vec::new());
        let outcome = tokio::select! {
            outcome = async { self.receive(call.await?.into_inner(), &screen, &mut lines, observe).await } => outcome,
            _ = tokio::signal::ctrl_c() => Err(Failure::usage("the operation was canceled").exit(Exit::Interrupted).fix(self.advice())),
        };
        screen.close();
        lines.iter().flat_map(|text| text.lines()).for_each(|line| print::status(&sanitize(line)));
        outcome
    }

    /// Receives messages up to the last one, and adds results and warnings to `lines`.
    async fn receive(
        &self,
        mut messages: Streaming<pb::BackupProgress>,
        screen: &Screen,
        lines: &mut Vec<String>,
        mut observe: impl FnMut(&pb::BackupProgress) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let (report, mut activity) = (screen.report(self.name), String::new());
        let lost =
            || Failure::new("E0503", "lost the connection to the leader during the operation").exit(Exit::Unavailable).fix(self.advice());
        loop {
            let message = match messages.message().await {
                Ok(Some(message)) => message,
                Err(status) if Failure::from(status.clone()).exit != Exit::Unavailable => return Err(status.into()),
                Err(status) => return Err(lost().cause(status.message())),
                Ok(None) => return Err(lost()),
            };
            if message.is_done {
                return Ok(());
            }
            observe(&message)?;
            lines.extend((!message.warning.is_empty()).then(|| format!("warning: {}", message.warning)));
            lines.extend(Some(message.outcome).filter(|outcome| !outcome.is_empty() && !self.quiet));
            if !message.activity.is_empty() {
                let now = sanitize(&message.activity).to_string();
                let mut step = ProgressUpdate::from_count(message.done >> 20, message.total.max(message.done) >> 20, "MiB", &now);
                step.lines = if now == activity { Vec::new() } else { vec![now.clone()] };
                report.step(&step);
                activity = now;
            }
        }
    }

    fn advice(&self) -> String {
        format!("it is safe to run the command again; to see whether it took effect: {}", self.check)
    }
}
