//! Drives real daemons with seeded sequences of commands and faults while clients use an application,
//! and checks the invariants of a scenario. See docs/testing.md.

#![expect(clippy::expect_used, clippy::print_stdout, reason = "a test program prints its results, and panics if it cannot run")]

mod adoptions;
mod causes;
mod data;
mod faults;
mod hosts;
mod invariant;
mod outages;
mod scenario;
mod shrink;
mod standbys;
mod tally;
mod terminals;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::ExitCode;
use std::sync::Mutex;
use std::time::{Instant, SystemTime};

use clap::{Parser, ValueEnum};

use crate::invariant::Invariant;
use crate::scenario::{Outcome, Plan, Scenario};
use crate::tally::Tally;

#[derive(Clone, Copy, ValueEnum)]
enum ScenarioName {
    /// Check that a database loses no data
    Data,
    /// Check that the reported problems match what the clients of a stack experience
    Outages,
    /// Check that a database that moves between Docker and the cluster has one writer and loses no data
    Adoptions,
    /// Check that a database with a standby has one writer, and loses no more than it may
    Standbys,
}

/// Runs random commands and faults against real daemons, and checks invariants
#[derive(Parser)]
struct Options {
    /// Application, steps and invariants to use
    #[arg(long, default_value = "data")]
    scenario: ScenarioName,
    /// First seed [default: the current time]
    #[arg(long)]
    seed: Option<u64>,
    /// Number of consecutive seeds
    #[arg(long, default_value_t = 8)]
    seeds: u64,
    /// Number of steps for each seed [default: 30 for data, 10 for outages, 25 for the others]
    #[arg(long)]
    steps: Option<usize>,
    /// Perform only the steps with these numbers
    #[arg(long, value_delimiter = ',')]
    only: Vec<usize>,
    /// Number of seeds that run at the same time
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u8).range(1..))]
    jobs: u8,
    /// Maximum number of runs for shortening a failure
    #[arg(long, default_value_t = 12)]
    shrink: usize,
    /// Also print the commands of seeds that pass
    #[arg(long)]
    verbose: bool,
}

/// Returns the outcome, and whether the run ended without a panic, such as for a daemon that does not start.
fn execute<S: Scenario>(plan: &Plan<S::Setup, S::Step>, sought: Option<Invariant>) -> (Outcome, bool) {
    let mut run = S::new(plan.setup);
    let is_complete = catch_unwind(AssertUnwindSafe(|| run.perform_all(plan, sought))).is_ok();
    (run.finish(), is_complete)
}

/// Runs one seed and prints its result. Returns whether it passed, and what it has exercised.
fn test_seed<S: Scenario>(seed: u64, options: &Options) -> (bool, Tally) {
    let (mut plan, began) = (S::plan(seed, options.steps.unwrap_or(S::STEPS)), Instant::now());
    plan.steps.retain(|(number, _)| options.only.is_empty() || options.only.contains(number));
    let (outcome, is_complete) = execute::<S>(&plan, None);
    let has_passed = is_complete && outcome.violations.is_empty();
    let mut lines = Vec::new();
    if !has_passed || options.verbose {
        lines.push(format!("# Seed {seed}: {:?}", plan.setup));
        lines.extend(outcome.transcript);
    }
    lines.extend(
        outcome.violations.iter().map(|(step, it)| format!("Seed {seed} violated {:?} at step {step}: {}", it.invariant, it.details)),
    );
    lines.extend((!is_complete).then(|| format!("Seed {seed} was aborted.")));
    lines.push(format!("Seed {seed} {} in {} s.", if has_passed { "passed" } else { "failed" }, began.elapsed().as_secs()));
    println!("{}", lines.join("\n"));
    if let Some((step, violation)) = outcome.violations.iter().min_by_key(|(_, violation)| violation.invariant) {
        plan.steps.retain(|(number, _)| number <= step);
        print_shortest::<S>(seed, &plan, violation.invariant, options);
    }
    (has_passed, outcome.tally)
}

fn print_shortest<S: Scenario>(seed: u64, plan: &Plan<S::Setup, S::Step>, invariant: Invariant, options: &Options) {
    let fails = |steps: &[_]| {
        let (outcome, _) = execute::<S>(&Plan { setup: plan.setup, steps: steps.into() }, Some(invariant));
        outcome.violations.iter().any(|(_, violation)| violation.invariant == invariant)
    };
    let (numbers, steps): (Vec<_>, Vec<_>) = shrink::shrink(plan.steps.clone(), options.shrink, fails).into_iter().unzip();
    // No step has the number 0.
    let only = if numbers.is_empty() { "0".to_owned() } else { Vec::from_iter(numbers.iter().map(usize::to_string)).join(",") };
    let (scenario, length) = (options.scenario.to_possible_value().expect("no name is hidden"), options.steps.unwrap_or(S::STEPS));
    let flags = format!("--scenario {} --seed {seed} --seeds 1 --steps {length} --only {only} --shrink 0", scenario.get_name());
    println!("Seed {seed} violates {invariant:?} with {steps:?}. To repeat that: tests/run long robustness {flags}\n");
}

fn main() -> ExitCode {
    let options = Options::parse();
    let first = options.seed.unwrap_or_else(|| SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs());
    let seeds = Mutex::new(first..first.saturating_add(options.seeds));
    let next = || seeds.lock().expect("no job has panicked").next();
    let test = match options.scenario {
        ScenarioName::Data => test_seed::<data::Run>,
        ScenarioName::Outages => test_seed::<outages::Run>,
        ScenarioName::Adoptions => test_seed::<adoptions::Run>,
        ScenarioName::Standbys => test_seed::<standbys::Run>,
    };
    let (results, tallies): (Vec<bool>, Vec<Tally>) = std::thread::scope(|scope| {
        let job = || Vec::from_iter(std::iter::from_fn(next).map(|seed| test(seed, &options)));
        let jobs: Vec<_> = (0..options.jobs).map(|_| scope.spawn(job)).collect();
        jobs.into_iter().flat_map(|job| job.join().expect("the lab starts")).unzip()
    });
    let failures = results.iter().filter(|has_passed| !**has_passed).count();
    println!("{}{failures} of {} seeds failed.", tally::summary(&tallies), options.seeds);
    ExitCode::from(u8::from(failures > 0))
}
