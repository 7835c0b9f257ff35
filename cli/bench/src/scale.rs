//! `bench scale`: from no replica to many that run, as the cluster's log says it (docs/performance.md P1), and back.
//!
//! The processor time (P2) is this whole machine's, the kernel's workers and the containers' programs included, until it has been quiet again
//! for a while. It means something where all hosts are on this machine, and nothing else runs there.

use std::time::{Duration, Instant};

use crate::runtime::machine_cpu;
use clap::Args;
use cluster_client::{Client, Failure, ServiceView, Target, request_id};
use serde_json::json;

use crate::meter::{line, percentiles};
use crate::{failed, trial};

/// Between two looks at how many run.
const LOOK_AGAIN: Duration = Duration::from_millis(10);
/// What is put off until after a start or an end is done by then.
const REST: Duration = Duration::from_secs(3);

/// Flags of `bench scale`.
#[derive(Debug, Args)]
pub struct Scale {
    /// Image that all hosts have, whose process runs on
    #[arg(long, value_name = "IMAGE")]
    image: String,
    /// Replicas of each service
    #[arg(long, default_value_t = 120, value_parser = clap::value_parser!(u32).range(1..))]
    replicas: u32,
    /// Services that are created, one after the other
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// Longest time for each step
    #[arg(long, value_name = "DURATION", value_parser = cluster_client::spec::value::duration, default_value = "5m")]
    patience: Duration,
}

/// What one way took in each round.
#[derive(Default)]
struct Way {
    times: Vec<Duration>,
    cpu: Vec<Duration>,
}

impl Scale {
    /// Measures.
    pub(crate) async fn run(self, target: &Target) -> Result<(), Failure> {
        // On a machine that is this busy, managers may be late to confirm a read. An old answer can only make the figures worse.
        let client = Client::open(target, crate::status).await?.showing();
        let (mut up, mut down) = (Way::default(), Way::default());
        for _ in 0..self.rounds {
            let name = format!("bench-{}", request_id());
            let started = up.measure(self.start(&client, &name)).await;
            down.measure(trial::remove(&client, name, self.patience)).await.and(started)?;
        }
        let (up, down) = (up.figures(self.replicas), down.figures(self.replicas));
        line("scale", json!({ "replicas": self.replicas, "rounds": self.rounds, "started": up, "ended": down }))
    }

    async fn start(&self, client: &Client, name: &str) -> Result<Duration, Failure> {
        let begun = Instant::now();
        trial::create(client, name, &self.image, self.replicas.into()).await?;
        while client.one::<ServiceView>(name).await?.running < self.replicas.into() {
            if begun.elapsed() > self.patience {
                return Err(failed(format!("not all replicas of {name} run after {:?}", self.patience)));
            }
            tokio::time::sleep(LOOK_AGAIN.max(begun.elapsed() / 50)).await;
        }
        Ok(begun.elapsed())
    }
}

impl Way {
    async fn measure(&mut self, step: impl Future<Output = Result<Duration, Failure>>) -> Result<(), Failure> {
        let before = machine_cpu();
        self.times.push(step.await?);
        tokio::time::sleep(REST).await;
        self.cpu.push(machine_cpu().saturating_sub(before));
        Ok(())
    }

    fn figures(mut self, replicas: u32) -> serde_json::Value {
        let ((median, worst), (cpu, _), count) = (percentiles(&mut self.times), percentiles(&mut self.cpu), f64::from(replicas));
        json!({ "per_second": count * 1e3 / median, "median_ms": median, "worst_ms": worst, "machine_cpu_ms_each": cpu / count })
    }
}
