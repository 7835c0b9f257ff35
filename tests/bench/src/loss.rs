//! `bench loss`: measures the time from disconnecting a node until its tasks run on other nodes.
//! The user supplies the shell commands that disconnect and reconnect the node.

use std::process::Command;
use std::time::{Duration, Instant};

use clap::Args;
use cluster_api::pb;
use cluster_client::{Client, Failure, NodeView, Target, TaskView, call_with_timeout, request_id};
use cluster_types::{ContainerSpec, NodeId, NodeState, Placement, ServiceMode, ServiceSpec, TaskSpec, TaskState};
use serde_json::json;

use crate::bench_failure;
use crate::meter::{latency_summary, print_result};

/// The interval between checks of the tasks.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Arguments of `cluster-bench loss`.
#[derive(Debug, Args)]
pub(crate) struct Loss {
    /// Image with a long-running command; must be present on all nodes
    #[arg(long, value_name = "IMAGE")]
    image: String,
    /// Node to disconnect; must be a worker
    #[arg(long, value_name = "NODE")]
    node: String,
    /// Shell command that disconnects the node
    #[arg(long, value_name = "COMMAND")]
    cut: String,
    /// Shell command that reconnects the node
    #[arg(long, value_name = "COMMAND")]
    heal: String,
    /// Number of replicas of the test service
    #[arg(long, value_name = "N", default_value_t = 6)]
    replicas: u64,
    /// Number of rounds
    #[arg(long, default_value_t = 10)]
    rounds: u32,
    /// Timeout for each step
    #[arg(long, value_name = "DURATION", value_parser = cluster_client::spec::value::duration, default_value = "1m")]
    timeout: Duration,
}

impl Loss {
    /// Runs the benchmark and prints the result.
    pub(crate) async fn run(self, target: &Target) -> Result<(), Failure> {
        let client = Client::open(target, crate::status).await?;
        let node = client.one::<NodeView>(&self.node).await?.node.id;
        let name = format!("bench-{}", request_id());
        let request =
            pb::CreateServiceRequest { spec: Some((&self.service(&name)).into()), request_id: request_id(), ..Default::default() };
        call_with_timeout(client.control().create_service(request)).await?;
        let measured = self.rounds(&client, &name, node).await;
        let request = pb::RemoveServiceRequest { reference: name, request_id: request_id() };
        call_with_timeout(client.control().remove_service(request)).await?;
        let figures = json!({ "rounds": self.rounds, "replicas": self.replicas, "cut_to_replaced": latency_summary(&mut measured?) });
        print_result("loss", figures)
    }

    fn service(&self, name: &str) -> ServiceSpec {
        let container = ContainerSpec { image: self.image.clone(), ..ContainerSpec::default() };
        let mode = ServiceMode::Replicated { replicas: self.replicas };
        // Rebalancing moves tasks back to the node after it reconnects.
        let placement = Placement { auto_rebalance: true, ..Placement::default() };
        ServiceSpec {
            name: name.to_owned(),
            task: TaskSpec { container, placement, ..TaskSpec::default() },
            mode,
            ..ServiceSpec::default()
        }
    }

    async fn rounds(&self, client: &Client, name: &str, node: NodeId) -> Result<Vec<Duration>, Failure> {
        let mut times = Vec::new();
        for _ in 0..self.rounds {
            let ready = self.wait_until("all tasks are running, some of them on the node", async || {
                let on = count_running(client, name, node).await?;
                Ok(on.0 > 0 && on.0 + on.1 == self.replicas)
            });
            ready.await?;
            shell(&self.cut)?;
            let cut = Instant::now();
            self.wait_until("all tasks are running on other nodes", async || {
                Ok(count_running(client, name, node).await?.1 == self.replicas)
            })
            .await?;
            times.push(cut.elapsed());
            shell(&self.heal)?;
            self.wait_until("the node is ready again", async || {
                Ok(client.one::<NodeView>(&self.node).await?.node.status.state == NodeState::Ready)
            })
            .await?;
        }
        Ok(times)
    }

    async fn wait_until(&self, what: &str, mut check: impl AsyncFnMut() -> Result<bool, Failure>) -> Result<(), Failure> {
        let waiting = async {
            while !check().await? {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            Ok(())
        };
        let late = |_| Err(bench_failure(format!("timed out after {:?} waiting until {what}", self.timeout)));
        tokio::time::timeout(self.timeout, waiting).await.unwrap_or_else(late)
    }
}

/// Returns the number of a service's tasks that are running on `node`, and the number on other
/// nodes.
async fn count_running(client: &Client, name: &str, node: NodeId) -> Result<(u64, u64), Failure> {
    let tasks = client.tasks(pb::ListTasksRequest { service: name.to_owned(), ..Default::default() }).await?;
    let runs = |view: &&TaskView| view.task.should_run() && view.task.status.state == TaskState::Running;
    let (here, elsewhere): (Vec<_>, Vec<_>) = tasks.iter().filter(runs).partition(|view| view.task.node == Some(node));
    Ok((here.len() as u64, elsewhere.len() as u64))
}

fn shell(command: &str) -> Result<(), Failure> {
    let ended = Command::new("sh").args(["-c", command]).status().map_err(bench_failure)?;
    if ended.success() { Ok(()) } else { Err(bench_failure(format!("`{command}` failed with {ended}"))) }
}
