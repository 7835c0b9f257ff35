//! Runs the Raft simulator on many seeds and prints a summary.

use std::process::ExitCode;

fn main() -> ExitCode {
    cluster_sim_raft::SIMULATOR.command()
}
