//! Drives real daemons with seeded sequences of commands and faults while a client writes numbered
//! records, and checks after each step that none is lost. See docs/testing.md.

#![expect(clippy::expect_used, clippy::print_stdout, reason = "a test program prints its results, and panics if it cannot run")]

mod data;
mod hosts;
mod shrink;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::ExitCode;
use std::sync::Mutex;
use std::time::SystemTime;

use clap::Parser;

use crate::data::model::{Invariant, Violation};
use crate::data::plan::Plan;
use crate::data::run::Run;

/// Runs random commands and faults against real daemons, and checks that no data is lost
#[derive(Parser)]
struct Options {
    /// First seed [default: the current time]
    #[arg(long)]
    seed: Option<u64>,
    /// Number of consecutive seeds
    #[arg(long, default_value_t = 8)]
    seeds: u64,
    /// Number of steps for each seed
    #[arg(long, default_value_t = 30)]
    steps: usize,
    /// Perform only the steps with these numbers
    #[arg(long, value_delimiter = ',')]
    only: Vec<usize>,
    /// Number of seeds that run at the same time
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u8).range(1..))]
    jobs: u8,
    /// Maximum number of runs for shortening a failure
    #[arg(long, default_value_t = 12)]
    shrink: usize,
}

struct Outcome {
    violations: Vec<(usize, Violation)>,
    transcript: Vec<String>,
    /// Whether the run ended without a panic, such as for a daemon that does not start.
    is_complete: bool,
}

fn execute(plan: &Plan, sought: Option<Invariant>) -> Outcome {
    let mut run = Run::new(plan.setup);
    let is_complete = catch_unwind(AssertUnwindSafe(|| run.perform_all(plan, sought))).is_ok();
    Outcome { violations: std::mem::take(&mut run.violations), transcript: std::mem::take(&mut run.hosts.transcript), is_complete }
}

/// Runs one seed, prints its result, and returns whether it passed.
fn test_seed(seed: u64, options: &Options) -> bool {
    let mut plan = Plan::generate(seed, options.steps);
    plan.steps.retain(|(number, _)| options.only.is_empty() || options.only.contains(number));
    let outcome = execute(&plan, None);
    if outcome.is_complete && outcome.violations.is_empty() {
        println!("Seed {seed} passed.");
        return true;
    }
    let summary =
        outcome.violations.iter().map(|(step, it)| format!("Seed {seed} violated {:?} at step {step}: {}", it.invariant, it.details));
    let summary: Vec<String> = summary.chain((!outcome.is_complete).then(|| format!("Seed {seed} was aborted."))).collect();
    println!("# Seed {seed}: {:?}\n{}\n{}\n", plan.setup, outcome.transcript.join("\n"), summary.join("\n"));
    if let Some((step, violation)) = outcome.violations.iter().min_by_key(|(_, violation)| violation.invariant) {
        plan.steps.retain(|(number, _)| number <= step);
        print_shortest(seed, &plan, violation.invariant, options);
    }
    false
}

fn print_shortest(seed: u64, plan: &Plan, invariant: Invariant, options: &Options) {
    let fails = |steps: &[_]| {
        let outcome = execute(&Plan { setup: plan.setup, steps: steps.into() }, Some(invariant));
        outcome.violations.iter().any(|(_, violation)| violation.invariant == invariant)
    };
    let (numbers, steps): (Vec<_>, Vec<_>) = shrink::shrink(plan.steps.clone(), options.shrink, fails).into_iter().unzip();
    // No step has the number 0.
    let only = if numbers.is_empty() { "0".to_owned() } else { Vec::from_iter(numbers.iter().map(usize::to_string)).join(",") };
    let command = format!("tests/run long robustness --seed {seed} --seeds 1 --steps {} --only {only} --shrink 0", options.steps);
    println!("Seed {seed} violates {invariant:?} with {steps:?}. To repeat that: {command}\n");
}

fn main() -> ExitCode {
    let options = Options::parse();
    let first = options.seed.unwrap_or_else(|| SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs());
    let seeds = Mutex::new(first..first.saturating_add(options.seeds));
    let next = || seeds.lock().expect("no job has panicked").next();
    let failures: usize = std::thread::scope(|scope| {
        let job = || std::iter::from_fn(next).filter(|seed| !test_seed(*seed, &options)).count();
        let jobs: Vec<_> = (0..options.jobs).map(|_| scope.spawn(job)).collect();
        jobs.into_iter().map(|job| job.join().expect("the lab starts")).sum()
    });
    println!("{failures} of {} seeds failed.", options.seeds);
    ExitCode::from(u8::from(failures > 0))
}
