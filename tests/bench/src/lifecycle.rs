//! `cluster-bench lifecycle`: measures two latencies for a single replica on this host: from the create
//! request until `Running` is committed, and from killing the container until its replacement is
//! running. It watches for changes instead of polling.

use std::time::{Duration, Instant};

use clap::Args;
use cluster_api::pb;
use cluster_client::{Client, Failure, Target, call_with_timeout, request_id};
use cluster_types::{TaskId, TaskState};
use futures::StreamExt;
use serde_json::json;

use crate::meter::{latency_summary, print_result};
use crate::{bench_failure, kill, test_service};

/// Arguments of `cluster-bench lifecycle`.
#[derive(Debug, Args)]
pub(crate) struct Lifecycle {
    /// Image with a long-running command; must be present on this host
    #[arg(long, value_name = "IMAGE")]
    image: String,
    /// Number of rounds; each round creates one service
    #[arg(long, default_value_t = 20)]
    rounds: u32,
    /// Timeout for each step
    #[arg(long, value_name = "DURATION", value_parser = cluster_client::spec::value::duration, default_value = "30s")]
    timeout: Duration,
}

/// A running replica and the PID of its container.
struct RunningReplica {
    task: TaskId,
    pid: u32,
}

impl Lifecycle {
    /// Runs the benchmark and prints the result.
    pub(crate) async fn run(self, target: &Target) -> Result<(), Failure> {
        let client = Client::open(target, crate::status).await?;
        let (mut created, mut replaced) = (Vec::new(), Vec::new());
        for _ in 0..self.rounds {
            let name = format!("bench-{}", request_id());
            let measured = self.round(&client, &name).await;
            test_service::remove(&client, name, self.timeout).await?;
            let (create, replace) = measured?;
            created.push(create);
            replaced.push(replace);
        }
        print_result(
            "lifecycle",
            json!({ "rounds": self.rounds, "create_to_running": latency_summary(&mut created), "killed_to_replaced": latency_summary(&mut replaced) }),
        )
    }

    async fn round(&self, client: &Client, name: &str) -> Result<(Duration, Duration), Failure> {
        let begun = Instant::now();
        test_service::create(client, name, &self.image, 1).await?;
        let first = self.until_running(client, name, None).await?;
        let create = begun.elapsed();
        let begun = Instant::now();
        kill(first.pid)?;
        self.until_running(client, name, Some(first.task)).await?;
        Ok((create, begun.elapsed()))
    }

    /// Waits for a running replica other than `before`.
    async fn until_running(&self, client: &Client, name: &str, before: Option<TaskId>) -> Result<RunningReplica, Failure> {
        let waiting = async {
            let mut changes = call_with_timeout(client.control().watch(pb::WatchRequest { service: name.to_owned() })).await?;
            while let Some(change) = changes.next().await {
                change.map_err(bench_failure)?;
                if let Some(running) = find_running(client, name, before).await? {
                    return Ok(running);
                }
            }
            Err(bench_failure("the leader changed"))
        };
        let late = |_| Err(bench_failure(format!("{name} is not running after {:?}", self.timeout)));
        tokio::time::timeout(self.timeout, waiting).await.unwrap_or_else(late)
    }
}

async fn find_running(client: &Client, name: &str, before: Option<TaskId>) -> Result<Option<RunningReplica>, Failure> {
    let tasks = client.tasks(pb::ListTasksRequest { service: name.to_owned(), ..Default::default() }).await?;
    let runs = tasks.into_iter().find(|view| view.task.status.state == TaskState::Running && Some(view.task.id) != before);
    Ok(runs.and_then(|view| Some(RunningReplica { task: view.task.id, pid: view.task.status.container.as_ref()?.pid? })))
}
