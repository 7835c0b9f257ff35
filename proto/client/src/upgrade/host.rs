//! Upgrades one host. The binary is uploaded through the cluster, and the upgrade is complete when
//! the node is ready again and none of its tasks has failed.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use cluster_api::pb;
use cluster_api::pb::relay_request::What;
use cluster_types::{NodeState, TaskId, TaskState};

use super::{Binary, UpgradeEvent, UpgradeObserver};
use crate::format_elapsed;
use crate::setup::{MAX_STARTUP_TIME, RunningBinary};
use crate::{Client, Exit, Failure, MAX_CHUNK_BYTES, NodeView, RelayMessage, RelayStream, TaskView};

/// How long a host may take to become ready again. If the new version does not start, the host's
/// upgrade supervisor rolls it back before this timeout expires.
const UPGRADE_TIMEOUT: Duration = MAX_STARTUP_TIME.saturating_add(Duration::from_secs(60));
/// The interval between checks of the host.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// How many times a failed upload is retried, and the delay before each retry. An upload can fail
/// simply because the host is busy.
const MAX_UPLOAD_RETRIES: u32 = 3;
const UPLOAD_RETRY_DELAY: Duration = Duration::from_secs(5);

/// The states of tasks that ended unintentionally.
const FAILED_STATES: [TaskState; 3] = [TaskState::Failed, TaskState::Rejected, TaskState::Orphaned];

/// The upgrade of one host.
pub(super) struct HostUpgrade<'a> {
    client: &'a Client,
    node: NodeView,
    observer: UpgradeObserver<'a>,
}

impl<'a> HostUpgrade<'a> {
    pub(super) fn new(client: &'a Client, node: NodeView, observer: UpgradeObserver<'a>) -> Self {
        Self { client, node, observer }
    }

    /// Upgrades the host to `build`, unless it already runs that binary.
    pub(super) async fn upgrade(&self, build: &Binary) -> Result<(), Failure> {
        let runs = |view: &TaskView| view.task.status.state == TaskState::Running;
        let begun = Instant::now();
        let tasks: BTreeSet<TaskId> = self.tasks().await?.into_iter().filter(runs).map(|view| view.task.id).collect();
        if self.running_binary().await?.digest == build.digest {
            (self.observer)(UpgradeEvent::UpToDate { node: self.name() });
            return Ok(());
        }
        self.upload(build).await?;
        let brought = Instant::now();
        while !self.is_done(build, &tasks).await? {
            if brought.elapsed() > UPGRADE_TIMEOUT {
                let failure = Failure::new("E0504", format!("the node did not become ready within {}", format_elapsed(UPGRADE_TIMEOUT)))
                    .exit(Exit::Timeout);
                return Err(failure.fix(format!("investigate with: cluster node ps {0}     and on that host: cluster status", self.name())));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        (self.observer)(UpgradeEvent::Upgraded { node: self.name(), running_tasks: tasks.len(), took: begun.elapsed() });
        Ok(())
    }

    /// Returns whether the node is ready and runs the new binary. Fails if the node rolled back or
    /// lost tasks. Request errors are ignored, because the manager that serves our requests may be
    /// the node that is being upgraded.
    async fn is_done(&self, build: &Binary, before: &BTreeSet<TaskId>) -> Result<bool, Failure> {
        let Ok(running) = self.running_binary().await else { return Ok(false) };
        if running.digest != build.digest && !running.last_error.is_empty() {
            let failure =
                Failure::new("E0214", "the new version did not become healthy, so the host was rolled back").cause(running.last_error);
            return Err(failure.fix(format!("check the daemon's log on {}: journalctl -u cluster", self.name())));
        }
        let id = self.node.node.id.to_string();
        let (Ok(view), Ok(tasks)) = (self.client.one::<NodeView>(&id).await, self.tasks().await) else { return Ok(false) };
        let lost = tasks.iter().filter(|view| before.contains(&view.task.id) && FAILED_STATES.contains(&view.task.status.state));
        let lost: Vec<String> = lost.map(|view| view.task.name(&view.service_name)).collect();
        if !lost.is_empty() {
            let failure = Failure::new("E0216", format!("tasks failed during the upgrade: {}", lost.join(", "))).exit(Exit::Tasks);
            return Err(failure.fix(format!("see their errors: cluster node ps {}", self.name())));
        }
        let is_ready = view.node.status.state == NodeState::Ready && (view.reachable || !view.node.is_manager());
        Ok(running.digest == build.digest && is_ready)
    }

    /// Queries the daemon for the binary that it is running.
    async fn running_binary(&self) -> Result<RunningBinary, Failure> {
        let (said, _) = self.call(String::new(), None).await?;
        serde_json::from_str(&said).map_err(|error| Failure::new("E0901", format!("unexpected response from the host: {error}")))
    }

    /// Uploads the binary. The host checks that it can execute the binary before it switches over.
    async fn upload(&self, build: &Binary) -> Result<(), Failure> {
        let mut sent = self.call(build.digest.clone(), Some(build)).await;
        for _ in 0..MAX_UPLOAD_RETRIES {
            let Err(failure) = &sent else { break };
            (self.observer)(UpgradeEvent::RetryingUpload { node: self.name(), failure });
            tokio::time::sleep(UPLOAD_RETRY_DELAY).await;
            // The connection may have broken because the daemon has already switched to the new
            // binary, so check that before uploading again.
            if self.running_binary().await.is_ok_and(|running| running.digest == build.digest) {
                return Ok(());
            }
            sent = self.call(build.digest.clone(), Some(build)).await;
        }
        match sent? {
            (_, refusal) if refusal.is_empty() => Ok(()),
            (_, refusal) => {
                let why = refusal.lines().next().unwrap_or_default().split_once(": ").map_or(refusal.as_str(), |(_, why)| why);
                Err(Failure::new("E0212", why).note("Nothing was changed on that host."))
            }
        }
    }

    /// Sends an upgrade request to the host's daemon. Returns the supervisor's stdout and stderr.
    async fn call(&self, digest: String, build: Option<&Binary>) -> Result<(String, String), Failure> {
        let what = What::Upgrade(pb::Upgrade { digest });
        let mut call = RelayStream::open(self.client, &self.node.node.id.to_string(), what).await?;
        let speaker = call.sender();
        let program = build.map(|build| build.program.clone()).unwrap_or_default();
        let sending = cluster_async::spawn(async move {
            for start in (0..program.len()).step_by(MAX_CHUNK_BYTES) {
                if !speaker.send_input(program.slice(start..program.len().min(start + MAX_CHUNK_BYTES))).await {
                    return;
                }
            }
            speaker.close_input().await;
        });
        let (mut output, mut errors) = (Vec::new(), Vec::new());
        loop {
            match call.next().await? {
                RelayMessage::Stdout(bytes) => output.extend(bytes),
                RelayMessage::Stderr(bytes) => errors.extend(bytes),
                RelayMessage::OutputClosed => {}
                RelayMessage::Exited(_) => break,
            }
        }
        sending.abort();
        Ok((String::from_utf8_lossy(&output).into_owned(), String::from_utf8_lossy(&errors).into_owned()))
    }

    async fn tasks(&self) -> Result<Vec<TaskView>, Failure> {
        self.client.tasks(pb::ListTasksRequest { node: self.node.node.id.to_string(), ..Default::default() }).await
    }

    fn name(&self) -> &str {
        &self.node.node.description.hostname
    }
}
