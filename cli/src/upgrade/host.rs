//! Upgrades one host. The binary is uploaded through the cluster, and the upgrade is complete when
//! the node is ready again and none of its tasks has failed.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use cluster_api::pb;
use cluster_api::pb::errand::What;
use cluster_client::{CHUNK, Call, Client, Exit, Failure, Heard, NodeView, TaskView};
use cluster_types::{NodeState, TaskId, TaskState};

use super::Build;
use crate::print;
use crate::render::age::took;
use cluster_client::setup::{Running, SLOW_START};

/// How long a host may take to become ready again. The host's upgrade supervisor rolls back before
/// this expires.
const TIMEOUT: Duration = SLOW_START.saturating_add(Duration::from_secs(60));
/// The interval between checks of the host.
const LOOK: Duration = Duration::from_millis(250);

/// How many times a failed upload is retried, and the delay before each retry. A busy host can
/// cause such failures.
const RESENDS: u32 = 3;
const RESEND_PAUSE: Duration = Duration::from_secs(5);

/// The states of tasks that ended unintentionally.
const ENDED: [TaskState; 3] = [TaskState::Failed, TaskState::Rejected, TaskState::Orphaned];

/// The upgrade of one host.
pub(crate) struct Host<'a> {
    client: &'a Client,
    node: NodeView,
}

impl<'a> Host<'a> {
    pub(crate) fn new(client: &'a Client, node: NodeView) -> Self {
        Self { client, node }
    }

    /// Upgrades the host to `build`, unless it already runs that binary.
    pub(crate) async fn upgrade(&self, build: &Build) -> Result<(), Failure> {
        let runs = |view: &TaskView| view.task.status.state == TaskState::Running;
        let begun = Instant::now();
        let tasks: BTreeSet<TaskId> = self.tasks().await?.into_iter().filter(runs).map(|view| view.task.id).collect();
        if self.running().await.map_err(too_old)?.digest == build.digest {
            self.say("already up to date");
            return Ok(());
        }
        self.bring(build).await?;
        let brought = Instant::now();
        while !self.is_done(build, &tasks).await? {
            if brought.elapsed() > TIMEOUT {
                let failure = Failure::new("E0504", format!("the node did not become ready within {}", took(TIMEOUT))).exit(Exit::Timeout);
                return Err(failure.fix(format!("investigate with: cluster node ps {0}     and on that host: cluster status", self.name())));
            }
            tokio::time::sleep(LOOK).await;
        }
        self.say(&format!("upgraded; tasks still running: {} (took {})", tasks.len(), took(begun.elapsed())));
        Ok(())
    }

    /// Returns whether the node is ready and runs the new binary, and fails if it rolled back or
    /// lost tasks. Request errors are ignored, because the manager that serves them may be the one
    /// being upgraded.
    async fn is_done(&self, build: &Build, before: &BTreeSet<TaskId>) -> Result<bool, Failure> {
        let Ok(running) = self.running().await else { return Ok(false) };
        if running.digest != build.digest && !running.trouble.is_empty() {
            let failure =
                Failure::new("E0214", "the new version did not become healthy, so the host was rolled back").cause(running.trouble);
            return Err(failure.fix(format!("check the daemon's log on {}: journalctl -u cluster", self.name())));
        }
        let id = self.node.node.id.to_string();
        let (Ok(view), Ok(tasks)) = (self.client.one::<NodeView>(&id).await, self.tasks().await) else { return Ok(false) };
        let lost = tasks.iter().filter(|view| before.contains(&view.task.id) && ENDED.contains(&view.task.status.state));
        let lost: Vec<String> = lost.map(|view| view.task.name(&view.service_name)).collect();
        if !lost.is_empty() {
            let failure = Failure::new("E0216", format!("tasks failed during the upgrade: {}", lost.join(", "))).exit(Exit::Tasks);
            return Err(failure.fix(format!("see their errors: cluster node ps {}", self.name())));
        }
        let is_ready = view.node.status.state == NodeState::Ready && (view.reachable || !view.node.is_manager());
        Ok(running.digest == build.digest && is_ready)
    }

    /// Queries the daemon for the binary that it is running.
    async fn running(&self) -> Result<Running, Failure> {
        let (said, _) = self.call(String::new(), None).await?;
        serde_json::from_str(&said).map_err(|error| Failure::new("E0901", format!("unexpected response from the host: {error}")))
    }

    /// Uploads the binary. The host checks that it runs before switching to it.
    async fn bring(&self, build: &Build) -> Result<(), Failure> {
        let mut sent = self.call(build.digest.clone(), Some(build)).await;
        for _ in 0..RESENDS {
            let Err(failure) = &sent else { break };
            print::words(&format!("  warn  {:<12} {}; retrying", self.name(), failure.what));
            tokio::time::sleep(RESEND_PAUSE).await;
            // The connection may have broken because the daemon has already switched.
            if self.running().await.is_ok_and(|running| running.digest == build.digest) {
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
    async fn call(&self, digest: String, build: Option<&Build>) -> Result<(String, String), Failure> {
        let what = What::Upgrade(pb::Upgrade { digest });
        let mut call = Call::open(self.client, &self.node.node.id.to_string(), what).await?;
        let speaker = call.speaker();
        let program = build.map(|build| build.program.clone()).unwrap_or_default();
        let sending = tokio::spawn(async move {
            for start in (0..program.len()).step_by(CHUNK) {
                if !speaker.input(program.slice(start..program.len().min(start + CHUNK))).await {
                    return;
                }
            }
            speaker.end().await;
        });
        let (mut output, mut errors) = (Vec::new(), Vec::new());
        loop {
            match call.next().await? {
                Heard::Output(bytes) => output.extend(bytes),
                Heard::Errors(bytes) => errors.extend(bytes),
                Heard::OutputEnds => {}
                Heard::Exited(_) => break,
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

    fn say(&self, what: &str) {
        print::words(&format!("  ok    {:<12} {what}", self.name()));
    }
}

/// Recognizes the errors of a version that predates `cluster upgrade`, and suggests upgrading over
/// ssh.
fn too_old(failure: Failure) -> Failure {
    const SIGNS: [&str; 3] = ["does not know what is wanted", "no service or task", "has an older version of cluster"];
    if !SIGNS.iter().any(|sign| failure.what.contains(sign)) {
        return failure;
    }
    let old = Failure::new("E0215", "a node runs a version that does not support `cluster upgrade`");
    old.fix("upgrade over ssh instead, which also leaves containers running: cluster node add USER@HOST...").note("Nothing was changed.")
}
