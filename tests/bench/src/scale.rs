//! `bench scale`: measures the time to scale from zero to many running replicas, according to the
//! cluster state, and back to zero.
//!
//! The CPU time covers the whole machine, including kernel threads and the processes in the
//! containers, and extends a few seconds past each phase. It is only meaningful if all nodes run on
//! this machine and nothing else does.

use std::time::{Duration, Instant};

use crate::runtime::{host_cpu_time, host_kernel_time};
use clap::Args;
use cluster_client::{Client, Failure, ServiceView, Target, request_id};
use serde_json::json;

use crate::meter::{percentiles, print_result};
use crate::{bench_failure, test_service};

/// The minimum interval between checks of the number of running replicas.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// How long to wait after each phase, so that deferred work is included in the CPU time.
const SETTLE_TIME: Duration = Duration::from_secs(3);

/// Arguments of `cluster-bench scale`.
#[derive(Debug, Args)]
pub(crate) struct Scale {
    /// Image with a long-running command; must be present on all nodes
    #[arg(long, value_name = "IMAGE")]
    image: String,
    /// Number of replicas per service
    #[arg(long, default_value_t = 120, value_parser = clap::value_parser!(u32).range(1..))]
    replicas: u32,
    /// Number of rounds; each round creates one service
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// Timeout for each step
    #[arg(long, value_name = "DURATION", value_parser = cluster_client::spec::value::duration, default_value = "5m")]
    timeout: Duration,
}

/// The wall-clock and CPU times of one phase (scaling up or down), one entry per round.
#[derive(Default)]
struct PhaseSamples {
    times: Vec<Duration>,
    cpu: Vec<Duration>,
    kernel: Vec<Duration>,
}

impl Scale {
    /// Runs the benchmark and prints the result.
    pub(crate) async fn run(self, target: &Target) -> Result<(), Failure> {
        // On a busy machine, managers may be slow to confirm a read, so allow stale reads. A stale
        // read can only make the measured time longer, never shorter.
        let client = Client::open(target, crate::status).await?.allow_stale();
        let (mut up, mut down) = (PhaseSamples::default(), PhaseSamples::default());
        for _ in 0..self.rounds {
            let name = format!("bench-{}", request_id());
            let started = up.measure(self.start(&client, &name)).await;
            down.measure(test_service::remove(&client, name, self.timeout)).await.and(started)?;
        }
        let (up, down) = (up.summary(self.replicas), down.summary(self.replicas));
        print_result("scale", json!({ "replicas": self.replicas, "rounds": self.rounds, "started": up, "ended": down }))
    }

    async fn start(&self, client: &Client, name: &str) -> Result<Duration, Failure> {
        let begun = Instant::now();
        test_service::create(client, name, &self.image, self.replicas.into()).await?;
        while client.one::<ServiceView>(name).await?.running < self.replicas.into() {
            if begun.elapsed() > self.timeout {
                return Err(bench_failure(format!("not all replicas of {name} are running after {:?}", self.timeout)));
            }
            tokio::time::sleep(POLL_INTERVAL.max(begun.elapsed() / 50)).await;
        }
        Ok(begun.elapsed())
    }
}

impl PhaseSamples {
    async fn measure(&mut self, step: impl Future<Output = Result<Duration, Failure>>) -> Result<(), Failure> {
        let before = (host_cpu_time(), host_kernel_time());
        self.times.push(step.await?);
        tokio::time::sleep(SETTLE_TIME).await;
        self.cpu.push(host_cpu_time().saturating_sub(before.0));
        self.kernel.push(host_kernel_time().saturating_sub(before.1));
        Ok(())
    }

    fn summary(mut self, replicas: u32) -> serde_json::Value {
        let ((median, worst), (cpu, _), count) = (percentiles(&mut self.times), percentiles(&mut self.cpu), f64::from(replicas));
        json!({
            "per_second": count * 1e3 / median, "median_ms": median, "worst_ms": worst, "machine_cpu_ms_each": cpu / count,
            "kernel_cpu_ms_each": percentiles(&mut self.kernel).0 / count,
        })
    }
}
