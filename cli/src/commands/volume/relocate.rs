//! `cluster volume move`: moves volumes and their tasks to another node, and shows the progress.

use std::time::Duration;

use clap::Args;
use cluster_api::{ApiError, pb};
use cluster_client::{Client, Exit, Failure, NodeView, VolumeView};
use cluster_types::backup::SCRATCH_LABEL;
use cluster_types::{NodeId, Task};
use tokio::time::Instant;

use crate::print;
use crate::watch::progress::ProgressUpdate;
use crate::watch::screen::Screen;

/// How long to poll for the outcome of a move after its progress stream has broken.
const OUTCOME_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(300);

/// Arguments of `cluster volume move`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Move a volume, and the task that uses it, to another node
  cluster volume move --to worker2 db

  # Move two volumes of the same task
  cluster volume move --to worker2 db db-wal")]
pub(crate) struct Move {
    /// Volume names or IDs. Volumes that are mounted by the same task must move together
    #[arg(required = true, value_name = "VOLUME")]
    volumes: Vec<String>,
    /// Destination node
    #[arg(long, value_name = "NODE")]
    to: String,
    /// Suppress progress output
    #[arg(short, long)]
    quiet: bool,
}

/// Moves the volumes of a task to the node with the fewest volumes among those that can run it.
pub(crate) async fn move_elsewhere(client: &Client, task: &Task, screen: &Screen) -> Result<(), Failure> {
    let all = client.all::<VolumeView>().await?;
    let own = all.iter().filter(|view| task.volumes.contains(&view.named.id) && view.volume.node == task.node && !view.volume.each_node);
    move_together(client, &all, Vec::from_iter(own.map(|view| view.named.name.clone())), screen).await
}

/// Moves the volumes of the services that have no task on a node now, such as scheduled jobs and those that sleep.
pub(crate) async fn move_idle_volumes(client: &Client, node: NodeId, screen: &Screen) -> Result<(), Failure> {
    let all = client.all::<VolumeView>().await?;
    let is_movable =
        |view: &&VolumeView| !view.volume.each_node && view.volume.options.is_empty() && !view.named.labels.contains_key(SCRATCH_LABEL);
    let mut left = Vec::from_iter(all.iter().filter(is_movable).filter(|view| view.volume.node == Some(node) && !view.services.is_empty()));
    while let Some(first) = left.pop() {
        let mut group = vec![first];
        while let Some(at) = left.iter().position(|view| group.iter().flat_map(|it| &it.services).any(|name| view.services.contains(name)))
        {
            group.push(left.remove(at));
        }
        move_together(client, &all, Vec::from_iter(group.iter().map(|view| view.named.name.clone())), screen).await?;
    }
    Ok(())
}

async fn move_together(client: &Client, all: &[VolumeView], volumes: Vec<String>, screen: &Screen) -> Result<(), Failure> {
    let mut nodes = client.all::<NodeView>().await?;
    nodes.retain(|view| view.node.is_schedulable() && !volumes.is_empty());
    nodes.sort_by_cached_key(|view| all.iter().filter(|it| it.volume.node == Some(view.node.id)).count());
    let mut failure = Failure::new("E0307", "no node can take the remaining volumes").exit(Exit::Placement);
    for node in nodes {
        match (Move { volumes: volumes.clone(), to: node.node.id.to_string(), quiet: true }).follow(client, screen).await {
            // The managers refuse an unsuitable node before they stop anything.
            Err(refusal) if refusal.code.as_deref() == Some(cluster_api::status::code::PRECONDITION) => {
                failure = failure.cause(refusal.what)
            }
            outcome => return outcome,
        }
    }
    Err(failure.fix("see the advice for each volume: cluster status").note("The drain continues in the background."))
}

impl Move {
    /// Waits until the data has moved. Interrupting the command cancels the move.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let screen = Screen::choose(self.quiet);
        let names = self.volumes.join(" and ");
        let outcome = tokio::select! {
            outcome = self.follow(client, &screen) => outcome,
            _ = tokio::signal::ctrl_c() => {
                screen.close();
                let failure = Failure::usage(format!("canceled the move of {names}; the tasks will restart on their original node"));
                let failure = failure.exit(Exit::Interrupted).note("A handover to a standby that has already begun is completed instead.");
                return Err(failure.fix("check the volumes' locations: cluster volume ls"));
            }
        };
        screen.close();
        outcome?;
        if !self.quiet {
            print::status(&format!("ok  moved {names} to {}; the affected tasks are starting there", self.to));
        }
        Ok(())
    }

    async fn follow(&self, client: &Client, screen: &Screen) -> Result<(), Failure> {
        let report = screen.report(&self.volumes.join(" "));
        let request = pb::MoveVolumesRequest { references: self.volumes.clone(), node: self.to.clone() };
        let mut said = client.control().move_volumes(request).await?.into_inner();
        let mut last = String::new();
        loop {
            let message = match said.message().await {
                Ok(Some(message)) => message,
                Err(status) if Failure::from(status.clone()).exit != Exit::Unavailable => return Err(status.into()),
                // The progress stream broke, possibly because the leader failed or changed. The
                // cluster state records how the move ended, so poll it instead.
                broken => return self.poll_outcome(client, broken.err().map(Failure::from)).await,
            };
            if message.is_done {
                return Ok(());
            }
            let lines = if last == message.now { Vec::new() } else { vec![message.now.clone()] };
            last.clone_from(&message.now);
            let mib = |bytes: u64| bytes >> 20;
            let (running, goal) = (mib(message.copied), mib(message.size.max(message.copied)));
            let mut step = ProgressUpdate::from_count(running, goal, "MiB", &message.now);
            step.lines = lines;
            report.step(&step);
        }
    }

    /// Polls the cluster state for the outcome of a move whose progress stream broke.
    async fn poll_outcome(&self, client: &Client, why: Option<Failure>) -> Result<(), Failure> {
        let until = Instant::now() + OUTCOME_TIMEOUT;
        let why = why.unwrap_or_else(|| Failure::new("E0503", "lost the connection to the managers").exit(Exit::Unavailable));
        while Instant::now() < until {
            let mut moved = 0;
            for reference in &self.volumes {
                match client.one::<VolumeView>(reference).await {
                    Ok(view) if !view.moves_to.is_empty() => break,
                    Ok(view) if view.standby.as_ref().is_some_and(|it| matches!(&*it.state, "handing-over" | "taking-over")) => break,
                    Ok(view) if view.is_on(&self.to) => match view.standby.and_then(|standby| standby.takeover) {
                        Some(takeover) => return Err(ApiError::taken_over(reference, &takeover).into()),
                        None => moved += 1,
                    },
                    Ok(view) => {
                        let again = format!("cluster volume move {} --to {}", self.volumes.join(" "), self.to);
                        return Err(why.note(format!("{reference} is still on {}", view.node_hostname)).fix(format!("retry: {again}")));
                    }
                    Err(_) => break,
                }
            }
            if moved == self.volumes.len() {
                return Ok(());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Err(why.fix("check the volumes' locations: cluster volume ls"))
    }
}
