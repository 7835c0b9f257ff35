//! `bench failover`: writes continuously, kills a manager's process, and reports the longest time
//! without an acknowledged write.

use std::time::{Duration, Instant};

use clap::Args;
use cluster_client::{Client, Failure, Target};
use serde_json::json;

use crate::commit::Writer;
use crate::meter::{Meter, print_result};

/// The timeout after which a write is retried. The write may be stuck on a connection to the killed
/// manager.
const WRITE_TIMEOUT: Duration = Duration::from_millis(250);
/// How long to write before the kill.
const WARMUP: Duration = Duration::from_secs(1);

/// Arguments of `cluster-bench failover`.
#[derive(Debug, Args)]
pub(crate) struct Failover {
    /// PID of the leader's daemon on this machine, to kill with SIGKILL; point -H at another
    /// manager. If omitted, no process is killed
    #[arg(long)]
    pid: Option<u32>,
    /// How long to keep writing after the kill
    #[arg(long, value_name = "DURATION", value_parser = cluster_client::spec::value::duration, default_value = "5s")]
    time: Duration,
}

impl Failover {
    /// Runs the benchmark and prints the result.
    pub(crate) async fn run(self, target: &Target) -> Result<(), Failure> {
        let mut writer = Writer::new(Client::open(target, crate::status).await?).await?;
        let meter = Meter::start();
        let before = longest_gap(&mut writer, WARMUP).await;
        if let Some(pid) = self.pid {
            super::kill(pid)?;
        }
        let after = longest_gap(&mut writer, self.time).await;
        let reading = meter.read();
        writer.remove().await?;
        let figures = json!({
            "killed": self.pid, "writes": before.1 + after.1, "longest_gap_before_ms": before.0.as_secs_f64() * 1e3,
            "longest_gap_ms": after.0.as_secs_f64() * 1e3, "seconds": reading.seconds, "client_cpu_seconds": reading.cpu_seconds,
        });
        print_result("failover", figures)
    }
}

/// Returns the longest interval between two acknowledged writes, and the number of writes.
async fn longest_gap(writer: &mut Writer, time: Duration) -> (Duration, u64) {
    let (begun, mut last) = (Instant::now(), Instant::now());
    let (mut longest, mut writes) = (Duration::ZERO, 0);
    while begun.elapsed() < time {
        match tokio::time::timeout(WRITE_TIMEOUT, writer.write()).await {
            Ok(Ok(())) => {
                longest = longest.max(last.elapsed());
                last = Instant::now();
                writes += 1;
            }
            // Writes fail immediately while there is no leader, so pause before retrying.
            Ok(Err(_)) => tokio::time::sleep(Duration::from_millis(5)).await,
            Err(_) => {}
        }
    }
    (longest.max(last.elapsed()), writes)
}
