//! The result of running one seed.

use std::fmt;

use crate::table::Row;
use crate::trace::Trace;

/// A violation of an invariant.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    /// The name of the invariant, such as `slots`.
    pub invariant: &'static str,
    /// A description of the observed state.
    pub text: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the invariant `{}` is violated: {}", self.invariant, self.text)
    }
}

/// The statistics, trace and violation of one run.
#[derive(Debug, Clone)]
pub struct Report {
    /// The package of the simulator.
    pub simulator: &'static str,
    /// The seed.
    pub seed: u64,
    /// A description of when the run ended, such as `virtual second 8`.
    pub end: String,
    /// The simulator's counters.
    pub rows: Vec<Row>,
    /// The number of times that each fault class took effect.
    pub faults: Vec<Row>,
    /// The violation, if any.
    pub violation: Option<Violation>,
    /// The trace of the run.
    pub trace: Trace,
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { simulator, seed, end, .. } = self;
        for line in self.trace.lines() {
            writeln!(f, "{line}")?;
        }
        writeln!(f, "seed {seed}, {end}, trace {:016x}", self.trace.hash())?;
        if let Some(violation) = &self.violation {
            writeln!(f, "{violation}")?;
        }
        write!(f, "repeat: cargo run --bin {simulator} --release -- --start {seed} --seeds 1 --trace")
    }
}
