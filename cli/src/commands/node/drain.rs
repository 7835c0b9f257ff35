//! `cluster node drain`: moves all tasks off a node and shows the progress.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use clap::Args;
use cluster_api::{ApiError, pb};
use cluster_client::spec::value;
use cluster_client::{Client, Exit, Failure, NodeView, ServiceView, TaskView, VolumeView};
use cluster_types::{NamedId, NodeId, NodeState, ServiceId};
use tokio::time::Instant;

use super::update::send_update;
use crate::commands::volume::relocate::{move_elsewhere, move_idle_volumes};
use crate::print;
use crate::render::age;
use crate::watch::drain::DrainProgress;
use crate::watch::progress::{ProgressUpdate, WaitOutcome};
use crate::watch::screen::{ProgressReporter, Screen};
use crate::watch::{ChangeWatcher, POLL_INTERVAL};

/// How long to wait if neither `--timeout` nor `--deadline` is given.
const DEFAULT_WAIT_TIMEOUT: Duration = Duration::from_secs(300);
/// Extra time to wait after the deadline, for the remaining tasks to stop.
const STOP_MARGIN: Duration = Duration::from_secs(60);

/// What a drain knows about the node's volumes with a standby.
#[derive(Default)]
struct Handovers {
    /// Those that are on their way to their standbys, each with a description.
    due: BTreeMap<NamedId, String>,
    /// Those that have been on the node during the drain.
    seen: BTreeSet<NamedId>,
}

/// Arguments of `cluster node drain`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Drain a node for maintenance
  cluster node drain worker1

  # Stop any tasks that have not moved after ten minutes
  cluster node drain --deadline 10m worker1

  # Return the node to service afterwards
  cluster node update --availability active worker1")]
pub(crate) struct DrainNode {
    /// Node hostname or ID, or `self` for this node
    #[arg(value_name = "NODE")]
    node: String,
    /// Maximum number of tasks per service to move at the same time
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..))]
    max_unavailable: u64,
    /// Stop any tasks that have not moved after this time
    #[arg(long, value_name = "DURATION", value_parser = value::duration)]
    deadline: Option<Duration>,
    /// Also move the volumes of services, which stops each of their tasks for a short time
    #[arg(long, conflicts_with = "detach")]
    move_volumes: bool,
    /// Exit immediately instead of waiting for the drain to finish
    #[arg(short, long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", env = "CLUSTER_DETACH")]
    detach: Option<bool>,
    /// Maximum time to wait, or 0 for no limit [default: 5m, or --deadline plus 1m]
    #[arg(long, value_name = "DURATION", value_parser = value::duration, env = "CLUSTER_TIMEOUT")]
    timeout: Option<Duration>,
    /// Suppress progress output
    #[arg(short, long)]
    quiet: bool,
}

impl DrainNode {
    /// Starts the drain and waits until the node has no tasks left.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let node = super::resolve(client, &self.node).await?;
        let deadline = self.deadline.map(|after| age::now().plus(after).0);
        let request = pb::UpdateNodeRequest {
            availability: Some(pb::Availability::Drain.into()),
            drain: Some(pb::DrainSpec { max_unavailable: self.max_unavailable, deadline_ms: deadline }),
            ..Default::default()
        };
        send_update(client, &node.node.id.to_string(), request).await?;
        if self.detach.unwrap_or(false) {
            return print::data(&format!("{}\n", self.node));
        }
        let screen = Screen::choose(self.quiet);
        let hostname = node.node.description.hostname.clone();
        tokio::select! {
            end = self.follow(client, &node, &screen) => end,
            _ = tokio::signal::ctrl_c() => {
                screen.close();
                let failure = Failure::usage(format!("stopped waiting; the drain of {hostname} continues in the background")).exit(Exit::Interrupted);
                Err(failure.fix(format!("check its progress: cluster node ps {hostname}")))
            }
        }
    }

    async fn follow(&self, client: &Client, node: &NodeView, screen: &Screen) -> Result<(), Failure> {
        let hostname = &node.node.description.hostname;
        let (started, report) = (Instant::now(), screen.report(hostname));
        let timeout = self.timeout.unwrap_or_else(|| self.deadline.map_or(DEFAULT_WAIT_TIMEOUT, |deadline| deadline + STOP_MARGIN));
        let mut end = (!timeout.is_zero()).then(|| started + timeout);
        let (mut drain, mut services) = (DrainProgress::new(node.node.id, hostname, self.move_volumes), BTreeSet::new());
        let mut changes = ChangeWatcher::new(client.clone(), String::new());
        let mut handovers = Handovers::default();
        loop {
            match observe(client, node, &mut handovers, &mut services).await {
                Ok((tasks, stuck)) => {
                    drain.expect_handovers(handovers.due.keys().copied().collect());
                    let step = drain.observe(&tasks, &stuck, started.elapsed());
                    report.step(&step);
                    if let WaitOutcome::Finished(end, next) = &step.verdict
                        && handovers.due.is_empty()
                    {
                        if self.move_volumes {
                            move_idle_volumes(client, node.node.id, screen).await.inspect_err(|_| report.close())?;
                        }
                        let until = (!timeout.is_zero()).then(|| Instant::now() + timeout);
                        if wait_for_copies(client, node, until, &report).await.inspect_err(|_| report.close())? {
                            // The final message has the time that the drain has taken.
                            continue;
                        }
                        report.done(end, next.as_deref());
                        let advice = "their services cannot start until you end the drain or move them; see `cluster status`";
                        super::remaining_volumes::warn(client, node.node.id, hostname, advice).await;
                        warn_about_problems(client, &services).await;
                        return Ok(());
                    }
                    if let Some(task) = drain.pinned_task().filter(|_| handovers.due.is_empty()) {
                        move_elsewhere(client, task, screen).await.inspect_err(|_| report.close())?;
                        end = end.map(|_| Instant::now() + timeout);
                        continue;
                    }
                }
                Err(failure) if failure.exit == Exit::Unavailable => {}
                Err(failure) => {
                    report.close();
                    return Err(failure);
                }
            }
            let is_hopeless = self.deadline.is_none() && handovers.due.is_empty() && drain.is_blocked(started.elapsed());
            if end.is_some_and(|end| is_hopeless || Instant::now() >= end) {
                report.close();
                return Err(handovers.due.into_values().fold(drain.timeout_failure(started.elapsed()), Failure::cause));
            }
            let next = Instant::now() + POLL_INTERVAL;
            changes.next(end.map_or(next, |end| end.min(next))).await;
        }
    }
}

/// Waits until other nodes have the backups that the node stores. Returns whether there were any.
async fn wait_for_copies(client: &Client, node: &NodeView, until: Option<Instant>, report: &ProgressReporter) -> Result<bool, Failure> {
    let (hostname, mut known) = (node.name(), String::new());
    loop {
        let is_late = until.is_some_and(|until| Instant::now() >= until);
        let request = pb::GetDrainRequest { reference: node.node.id.to_string() };
        match client.read(client.control().get_drain(request)).await {
            Ok(drain) if drain.awaited_copies.is_empty() => return Ok(!known.is_empty()),
            Ok(drain) if is_late || !drain.copy_obstacle.is_empty() => return Err(copy_failure(hostname, drain)),
            Ok(drain) if drain.awaited_copies != known => {
                let now = format!("copying {} to other nodes", drain.awaited_copies);
                let mut step = ProgressUpdate::from_count(0, 1, "copied", &now);
                step.lines = vec![now];
                report.step(&step);
                known = drain.awaited_copies;
            }
            Err(failure) if is_late || failure.exit != Exit::Unavailable => return Err(failure),
            Ok(_) | Err(_) => {}
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn copy_failure(hostname: &str, drain: pb::GetDrainResponse) -> Failure {
    let what = format!("{hostname} has no tasks left, but has yet to pass on {}", drain.awaited_copies);
    let failure = Failure::new("E0307", what).exit(Exit::Timeout);
    let failure = match drain.copy_obstacle.is_empty() {
        true => failure.fix(format!("keep waiting: cluster node drain {hostname}")),
        false => failure.cause(drain.copy_obstacle).fix(format!("remove the cause, then keep waiting: cluster node drain {hostname}")),
    };
    failure.note("The drain continues in the background. A reboot of the host loses no backup.")
}

/// Updates `handovers`, and returns the [`affected_tasks`]. In the other order, a task could seem stuck on volumes that have
/// just left.
async fn observe(
    client: &Client,
    node: &NodeView,
    handovers: &mut Handovers,
    services: &mut BTreeSet<ServiceId>,
) -> Result<(Vec<TaskView>, BTreeMap<String, String>), Failure> {
    if node.node.status.state != NodeState::Down {
        handovers.update(node.node.id, client.all().await?)?;
    }
    affected_tasks(client, node, services).await
}

impl Handovers {
    /// Finds the node's volumes that the cluster will hand over by itself, and those that have left but are not ready for
    /// their tasks. Fails if one has left in a takeover.
    fn update(&mut self, node: NodeId, volumes: Vec<VolumeView>) -> Result<(), Failure> {
        let earlier = std::mem::take(&mut self.due);
        for view in volumes {
            let (Some(standby), id, name) = (view.standby, view.named.id, &view.named.name) else { continue };
            let is_here = view.volume.node == Some(node);
            self.seen.extend(is_here.then_some(id));
            if let Some(takeover) = standby.takeover.filter(|it| self.seen.contains(&id) && it.from == node.to_string()) {
                return Err(Failure::from(ApiError::taken_over(name, &takeover)).note("The drain continues in the background."));
            }
            let is_due = match &*standby.state {
                "handing-over" | "taking-over" => is_here || earlier.contains_key(&id),
                "current" | "behind" => is_here && standby.error.is_empty(),
                _ => false,
            };
            let text =
                format!("volume {name} has not been handed over to its standby, which is {}; `cluster status` says why", standby.state);
            self.due.extend(is_due.then_some((id, text)));
        }
        Ok(())
    }
}

/// Prints the problems of the services that had tasks on the node. An empty node does not show that they run elsewhere.
async fn warn_about_problems(client: &Client, services: &BTreeSet<ServiceId>) {
    let views = client.for_supplementary_reads().all::<ServiceView>().await.unwrap_or_default();
    for view in views.iter().filter(|view| services.contains(&view.service.id)) {
        if let Some(problem) = view.problem() {
            print::status(&format!("warning: {} is at {}/{}: {problem}", view.name(), view.running, view.desired_tasks()));
        }
    }
}

/// Returns the tasks of all services that have or had tasks on the node, and the reason for each
/// task that cannot move.
async fn affected_tasks(
    client: &Client,
    node: &NodeView,
    services: &mut BTreeSet<ServiceId>,
) -> Result<(Vec<TaskView>, BTreeMap<String, String>), Failure> {
    let here = client.tasks(pb::ListTasksRequest { node: node.node.id.to_string(), ..Default::default() }).await?;
    services.extend(here.iter().filter(|view| view.task.holds_resources()).map(|view| view.task.service));
    let mut all: Vec<TaskView> = here.into_iter().filter(|view| !services.contains(&view.task.service)).collect();
    for service in services.iter() {
        match client.tasks(pb::ListTasksRequest { service: service.to_string(), ..Default::default() }).await {
            Ok(tasks) => all.extend(tasks),
            // The service was removed in the meantime. Its tasks still appear in the node's task
            // list.
            Err(failure) if failure.exit == Exit::NotFound => {}
            Err(failure) => return Err(failure),
        }
    }
    let request = pb::GetDrainRequest { reference: node.node.id.to_string() };
    let stuck = client.read(client.control().get_drain(request)).await?.cannot_move;
    Ok((all, stuck.into_iter().map(|stuck| (stuck.task_name, stuck.reason)).collect()))
}
