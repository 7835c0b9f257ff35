//! `bench agents`: measures how fast tasks are durably scheduled, dispatched and acknowledged.
//! Simulated agents run the tasks over the real protocol.

use std::time::Duration;

use clap::Args;
use cluster_api::pb;
use cluster_client::{Client, Failure, Target, call_with_timeout, request_id};
use cluster_types::{ContainerSpec, Placement, ServiceMode, ServiceSpec, TaskSpec};
use serde_json::json;

use crate::bench_failure;
use crate::fleet::Fleet;
use crate::meter::{Meter, print_result};

/// Arguments of `cluster-bench agents`.
#[derive(Debug, Args)]
pub(crate) struct Agents {
    /// Number of simulated nodes
    #[arg(long, default_value_t = 1_000)]
    nodes: usize,
    /// Number of tasks to run
    #[arg(long, default_value_t = 10_000)]
    tasks: u64,
    /// Timeout for all tasks to start
    #[arg(long, value_name = "DURATION", value_parser = cluster_client::spec::value::duration, default_value = "2m")]
    timeout: Duration,
}

impl Agents {
    /// Measures the time from the create request to the last acknowledgement, and separately how much
    /// longer the nodes need to learn all endpoints.
    pub(crate) async fn run(self, target: &Target) -> Result<(), Failure> {
        let client = Client::open(target, crate::status).await?;
        let label = request_id()[..8].to_owned();
        let joining = Meter::start();
        let fleet = Fleet::join(&client, self.nodes, &label).await?;
        let (joined, join_bytes) = (joining.read(), fleet.agents.view_bytes());
        crate::status(&format!("{} simulated nodes are ready after {:.1} s", self.nodes, joined.seconds));
        let meter = Meter::start();
        let (mut view_lag, mut share_ratio) = (0.0, 0.0);
        let wait_for_views = async || {
            view_lag = fleet.agents.complete_views(self.tasks, self.timeout).await.map_err(bench_failure)?.as_secs_f64();
            share_ratio = fleet.agents.share_ratio();
            Ok(())
        };
        let measured = run_tasks(&client, &fleet, &label, Workload { tasks: self.tasks, timeout: self.timeout }, wait_for_views).await;
        let (reading, received) = (meter.read(), fleet.agents.view_bytes() - join_bytes);
        fleet.leave().await?;
        measured?;
        let seconds = reading.seconds - view_lag;
        #[expect(clippy::cast_precision_loss, reason = "an approximate rate is sufficient")]
        let rate = self.tasks as f64 / seconds;
        let figures = json!({
            "nodes": self.nodes, "tasks": self.tasks, "seconds": seconds, "tasks_per_second": rate.round(),
            "fleet_cpu_seconds": reading.cpu_seconds, "join_seconds": joined.seconds, "join_bytes_per_node": join_bytes / self.nodes.max(1),
            "view_bytes_per_node": received / self.nodes.max(1), "view_lag_seconds": view_lag, "share_ratio": share_ratio,
        });
        print_result("agents", figures)
    }
}

/// The number of tasks to run on the simulated nodes, and the timeout for starting them.
pub(crate) struct Workload {
    pub(crate) tasks: u64,
    pub(crate) timeout: Duration,
}

/// Creates a service on the simulated nodes, waits until all its tasks are acknowledged, calls
/// `then`, and removes the service.
pub(crate) async fn run_tasks(
    client: &Client,
    fleet: &Fleet,
    label: &str,
    wanted: Workload,
    then: impl AsyncFnOnce() -> Result<(), Failure>,
) -> Result<(), Failure> {
    let constraint = format!("node.labels.bench=={label}");
    let spec = ServiceSpec {
        name: format!("bench-{label}"),
        task: TaskSpec {
            container: ContainerSpec { image: "bench".to_owned(), ..ContainerSpec::default() },
            placement: Placement { constraints: vec![constraint.parse().map_err(bench_failure)?], ..Placement::default() },
            ..TaskSpec::default()
        },
        mode: ServiceMode::Replicated { replicas: wanted.tasks },
        ..ServiceSpec::default()
    };
    let request = pb::CreateServiceRequest { spec: Some((&spec).into()), request_id: request_id(), ..Default::default() };
    call_with_timeout(client.control().create_service(request)).await?;
    let done = match fleet.agents.acknowledged_tasks(wanted.tasks, wanted.timeout).await {
        Ok(_) => then().await,
        Err(late) => Err(bench_failure(late)),
    };
    let request = pb::RemoveServiceRequest { reference: spec.name, request_id: request_id() };
    call_with_timeout(client.control().remove_service(request)).await?;
    done
}
