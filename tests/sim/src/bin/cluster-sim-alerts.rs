//! Runs the alert simulator on many seeds and prints a summary.

use std::process::ExitCode;

fn main() -> ExitCode {
    cluster_sim::ALERT_SIMULATOR.command()
}
