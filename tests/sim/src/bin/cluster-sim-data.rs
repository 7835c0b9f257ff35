//! Runs the data simulator on many seeds and prints a summary.

use std::process::ExitCode;

fn main() -> ExitCode {
    cluster_sim::DATA_SIMULATOR.command()
}
