//! One host of an upgrade: it gets the build through the cluster, and counts as done when it is as it was before, but for the build.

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

/// How long a host may take to be as it was. Its own watch gives a build up before.
const TIMEOUT: Duration = SLOW_START.saturating_add(Duration::from_secs(60));
/// How often it is looked.
const LOOK: Duration = Duration::from_millis(250);

/// How often the build is sent again after a broken transfer, which a busy host can cause, and the pause before that.
const RESENDS: u32 = 3;
const RESEND_PAUSE: Duration = Duration::from_secs(5);

/// How a task ends that nobody ended on purpose.
const ENDED: [TaskState; 3] = [TaskState::Failed, TaskState::Rejected, TaskState::Orphaned];

/// See the module.
pub(crate) struct Host<'a> {
    client: &'a Client,
    node: NodeView,
}

impl<'a> Host<'a> {
    pub(crate) fn new(client: &'a Client, node: NodeView) -> Self {
        Self { client, node }
    }

    /// Has it run the build. One that does already is left as it is.
    pub(crate) async fn upgrade(&self, build: &Build) -> Result<(), Failure> {
        let runs = |view: &TaskView| view.task.status.state == TaskState::Running;
        let begun = Instant::now();
        let tasks: BTreeSet<TaskId> = self.tasks().await?.into_iter().filter(runs).map(|view| view.task.id).collect();
        if self.running().await.map_err(too_old)?.digest == build.digest {
            self.say("runs this build already");
            return Ok(());
        }
        self.bring(build).await?;
        let brought = Instant::now();
        while !self.is_done(build, &tasks).await? {
            if brought.elapsed() > TIMEOUT {
                let failure = Failure::new("E0504", format!("not as it was within {}", took(TIMEOUT))).exit(Exit::Timeout);
                return Err(failure.fix(format!("see why: cluster node ps {0}     and on that host: cluster status", self.name())));
            }
            tokio::time::sleep(LOOK).await;
        }
        self.say(&format!("runs the new build, and its {} tasks run on ({})", tasks.len(), took(begun.elapsed())));
        Ok(())
    }

    /// Whether it is ready with the build, and what ran still does. Nobody may answer for a moment: the one who is asked may be the one that is upgraded.
    async fn is_done(&self, build: &Build, before: &BTreeSet<TaskId>) -> Result<bool, Failure> {
        let Ok(running) = self.running().await else { return Ok(false) };
        if running.digest != build.digest && !running.trouble.is_empty() {
            let failure =
                Failure::new("E0214", "the new build is not well there, and the host went back to the one it had").cause(running.trouble);
            return Err(failure.fix(format!("see what it said, on {}: journalctl -u cluster", self.name())));
        }
        let id = self.node.node.id.to_string();
        let (Ok(view), Ok(tasks)) = (self.client.one::<NodeView>(&id).await, self.tasks().await) else { return Ok(false) };
        let lost = tasks.iter().filter(|view| before.contains(&view.task.id) && ENDED.contains(&view.task.status.state));
        let lost: Vec<String> = lost.map(|view| view.task.name(&view.service_name)).collect();
        if !lost.is_empty() {
            let failure = Failure::new("E0216", format!("tasks ended while the build was replaced: {}", lost.join(", "))).exit(Exit::Tasks);
            return Err(failure.fix(format!("see why: cluster node ps {}", self.name())));
        }
        let is_ready = view.node.status.state == NodeState::Ready && (view.reachable || !view.node.is_manager());
        Ok(running.digest == build.digest && is_ready)
    }

    /// Which build it runs, as its daemon says.
    async fn running(&self) -> Result<Running, Failure> {
        let (said, _) = self.call(String::new(), None).await?;
        serde_json::from_str(&said).map_err(|error| Failure::new("E0901", format!("the host says what nobody understands: {error}")))
    }

    /// Sends it the build, which it tries before it takes it.
    async fn bring(&self, build: &Build) -> Result<(), Failure> {
        let mut sent = self.call(build.digest.clone(), Some(build)).await;
        for _ in 0..RESENDS {
            let Err(failure) = &sent else { break };
            print::words(&format!("  warn  {:<12} {}; trying again", self.name(), failure.what));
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
                Err(Failure::new("E0212", why).note("Nothing was changed there."))
            }
        }
    }

    /// Speaks with the host's daemon. What was said as an answer, and as an error.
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

/// A build that knows no upgrades is replaced over ssh.
fn too_old(failure: Failure) -> Failure {
    const SIGNS: [&str; 3] = ["does not know what is wanted", "no service or task", "has an older version of cluster"];
    if !SIGNS.iter().any(|sign| failure.what.contains(sign)) {
        return failure;
    }
    let old = Failure::new("E0215", "a build that runs here is older than `cluster upgrade`");
    old.fix("replace the builds over ssh, which leaves containers alone too: cluster node add USER@HOST...").note("Nothing was changed.")
}
