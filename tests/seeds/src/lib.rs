//! The framework that the simulators share: a seeded random number generator, traces, reports, the
//! command line and test helpers.
//!
//! Each simulator defines its own model, faults and invariants.

mod assertions;
mod command;
mod fault_class;
#[cfg(feature = "bugs")]
mod hunt;
mod many;
mod report;
mod rng;
mod table;
mod trace;

pub use report::{Report, Violation};
pub use rng::SeededRng;
pub use table::Row;
pub use trace::Trace;

/// The description of a simulator, used by its command line and its tests.
#[derive(Debug, Clone, Copy)]
pub struct Simulator {
    /// The package name, which is also the binary's name.
    pub name: &'static str,
    /// The options that the command accepts, as shown in its usage message.
    pub usage: &'static str,
    /// The default duration of fault injection, in virtual seconds.
    pub seconds: u64,
    /// Runs one seed.
    pub run: fn(u64, Config) -> Report,
}

/// The settings for running a seed.
#[derive(Debug, Clone, Copy, Default)]
pub struct Config {
    /// The duration of fault injection, in virtual seconds.
    pub seconds: u64,
    /// Whether to print each trace line immediately.
    pub aloud: bool,
}
