//! Runs the release simulator on many seeds and prints a summary.

use std::process::ExitCode;

fn main() -> ExitCode {
    cluster_sim_releases::SIMULATOR.command()
}
