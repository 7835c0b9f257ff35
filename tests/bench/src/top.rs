//! `bench top`: measures the time to collect the resource usage of all tasks in a cluster.

use std::time::Duration;

use clap::Args;
use cluster_api::pb;
use cluster_client::{Client, Failure, Target, UsagePoller, request_id};
use serde_json::json;

use crate::agents::{Workload, run_tasks};
use crate::fleet::Fleet;
use crate::meter::{Meter, print_result};

/// Arguments of `cluster-bench top`.
#[derive(Debug, Args)]
pub(crate) struct Top {
    /// Number of simulated nodes
    #[arg(long, default_value_t = 100)]
    nodes: usize,
    /// Number of tasks to run
    #[arg(long, default_value_t = 1_000)]
    tasks: u64,
    /// Number of rounds; the median is reported
    #[arg(long, default_value_t = 21, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// Timeout for all tasks to start
    #[arg(long, value_name = "DURATION", value_parser = cluster_client::spec::value::duration, default_value = "2m")]
    timeout: Duration,
}

impl Top {
    /// Measures a complete `cluster top tasks`, including both samples and the interval between
    /// them.
    pub(crate) async fn run(self, target: &Target) -> Result<(), Failure> {
        let client = Client::open(target, crate::status).await?;
        let label = request_id()[..8].to_owned();
        let fleet = Fleet::join(&client, self.nodes, &label).await?;
        let (mut times, mut seen) = (Vec::new(), self.tasks);
        let wanted = Workload { tasks: self.tasks, timeout: self.timeout };
        let measured = run_tasks(&client, &fleet, &label, wanted, async || {
            for _ in 0..self.rounds {
                let (seconds, tasks) = sample_usage(&client).await?;
                times.push(seconds);
                seen = seen.min(tasks);
            }
            Ok(())
        });
        let measured = measured.await;
        fleet.leave().await?;
        measured?;
        times.sort_by(f64::total_cmp);
        let milliseconds = |place: usize| times.get(place).map(|seconds| (seconds * 1e4).round() / 10.0);
        let figures = json!({
            "nodes": self.nodes, "tasks": self.tasks, "rounds": self.rounds,
            "fewest_seen": seen, "median_ms": milliseconds(times.len() / 2), "longest_ms": milliseconds(times.len() - 1),
        });
        print_result("top", figures)
    }
}

/// Collects the usage once. Returns the elapsed seconds and the number of tasks reported, which can
/// be too low because simulated nodes drop out on a busy machine.
async fn sample_usage(client: &Client) -> Result<(f64, u64), Failure> {
    let meter = Meter::start();
    let usage_sample = UsagePoller::start(client, pb::UsageRequest::default()).await?.next().await?;
    let seconds = meter.read().seconds;
    Ok((seconds, usage_sample.tasks.iter().filter(|task| task.load.cpus.is_some()).count() as u64))
}
