//! Benchmarks commits. Prints one JSON line with commits per second for 1 and 64 clients on 1 and 3
//! managers, syncs per 1,000 commits, and how long writes stall when the leader is killed.
//! Everything runs in this process, over loopback and on real disks (`TMPDIR`).
//!
//! `cargo run --profile dist -p cluster-raft --example commit`
//!
//! With `--quick`, the run is only long enough to test the benchmark itself.

#![expect(clippy::expect_used, reason = "a failed benchmark has no result to report")]

#[path = "../tests/support/group.rs"]
mod group;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use group::{Group, node};

/// The approximate size of a command in bytes.
const PADDING: usize = 256;

struct Measurement {
    managers: u64,
    clients: u64,
    per_second: f64,
    latency_micros: f64,
    syncs_per_1000: f64,
}

#[expect(clippy::print_stdout, reason = "the benchmark prints its result")]
#[tokio::main]
async fn main() {
    let quick = std::env::args().any(|argument| argument == "--quick");
    let (duration, failovers) = if quick { (Duration::from_millis(50), 1) } else { (Duration::from_secs(3), 5) };
    let mut figures = Vec::new();
    let numbers = Arc::new(AtomicU64::new(1));
    for managers in [1, 3] {
        let group = Group::new(managers).await;
        for clients in [1, 64] {
            figures.push(measure(&group, managers, clients, duration, &numbers).await);
        }
    }
    let commits: Vec<String> = figures.iter().map(Measurement::json).collect();
    let stall = measure_failover(failovers, &numbers).await;
    let load = std::fs::read_to_string("/proc/loadavg").unwrap_or_default();
    let load = load.split(' ').next().unwrap_or("0");
    println!("{{\"commits\":[{}],\"failover_ms\":{stall:?},\"padding_bytes\":{PADDING},\"load\":{load}}}", commits.join(","));
}

impl Measurement {
    fn json(&self) -> String {
        format!(
            "{{\"managers\":{},\"clients\":{},\"per_second\":{:.0},\"latency_us\":{:.0},\"syncs_per_1000\":{:.0}}}",
            self.managers, self.clients, self.per_second, self.latency_micros, self.syncs_per_1000
        )
    }
}

#[expect(clippy::cast_precision_loss, reason = "the results are only for display")]
async fn measure(group: &Group, managers: u64, clients: u64, duration: Duration, numbers: &Arc<AtomicU64>) -> Measurement {
    let raft = group.leader().await.raft().clone();
    let before = raft.progress().syncs;
    let began = Instant::now();
    let mut tasks = tokio::task::JoinSet::new();
    for _ in 0..clients {
        let (raft, numbers) = (raft.clone(), numbers.clone());
        tasks.spawn(async move {
            let mut done = 0_u64;
            while done == 0 || began.elapsed() < duration {
                let number = numbers.fetch_add(1, Ordering::Relaxed);
                raft.propose(&node(number, PADDING)).await.expect("committed");
                done += 1;
            }
            done
        });
    }
    let done: u64 = tasks.join_all().await.iter().sum();
    let took = began.elapsed().as_secs_f64();
    Measurement {
        managers,
        clients,
        per_second: done as f64 / took,
        latency_micros: took * 1e6 * clients as f64 / done as f64,
        syncs_per_1000: (raft.progress().syncs - before) as f64 * 1000.0 / done as f64,
    }
}

/// Kills the leader `rounds` times, and returns the milliseconds from each kill to the next
/// committed write.
async fn measure_failover(rounds: u32, numbers: &Arc<AtomicU64>) -> Vec<u128> {
    let mut group = Group::new(3).await;
    let mut stalls = Vec::new();
    for _ in 0..rounds {
        let leader = group.leader().await.id;
        group.propose(&node(numbers.fetch_add(1, Ordering::Relaxed), PADDING)).await;
        let began = Instant::now();
        group.kill(leader).await;
        group.propose(&node(numbers.fetch_add(1, Ordering::Relaxed), PADDING)).await;
        stalls.push(began.elapsed().as_millis());
        group.restart(leader).await;
        group.replicate_to_all(numbers.fetch_add(1, Ordering::Relaxed)).await;
    }
    stalls
}
