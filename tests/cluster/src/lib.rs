//! A test harness that runs real daemons on several hosts of one machine. Each host is a set of
//! namespaces (`deploy/lab`). Tests can cut a host's power, kill its daemon or unplug its network
//! cable. Everything is removed when the [`Lab`] is dropped, even after a failed test.
//!
//! Durations are printed, never asserted. The timeouts only serve to fail a test that hangs.

#![expect(clippy::expect_used, clippy::panic, clippy::print_stderr, reason = "a test harness reports failures by panicking with a message")]

pub mod bucket;
mod clock;
pub mod container;
pub mod dashboard;
pub mod following;
pub mod kernel;
pub mod lab;
pub mod project;
pub mod random;
pub mod report;
mod ssh;
pub mod terminal;
pub mod traffic;
pub mod world;
pub mod wrk;

pub use container::{Container, containers, processes, processes_anywhere, serving};
pub use following::StreamingCommand;
pub use lab::{CommandOutput, Lab, binary, built_binary, root};
pub use project::Project;
pub use random::SeededRng;
pub use report::Report;
pub use terminal::Terminal;
pub use wrk::Wrk;
