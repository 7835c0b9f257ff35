//! Runs the outage simulator on many seeds and prints a summary.

use std::process::ExitCode;

fn main() -> ExitCode {
    cluster_sim::OUTAGE_SIMULATOR.command()
}
