//! Parses Dockerfiles and evaluates them into build steps and an image configuration.
//!
//! The crate does no I/O: it reads no files and runs no commands, and the caller supplies the
//! configuration of base images. The builder on a node uses [`Dockerfile`] to parse a file and
//! [`StageState`] to evaluate the instructions of one stage.

mod change;
mod glob;
mod history;
mod ignore;
mod instruction;
mod key;
mod loan;
mod network;
mod problem;
mod recipe;
mod scene;
mod settings;
mod text;
mod variables;
mod words;

pub use change::change;
pub use glob::fits;
pub use ignore::Ignored;
pub use instruction::{Command, Instruction, Kind, Transfer};
pub use key::{File, Key, Listing};
pub use loan::{Files, Lent, Loan, Owned, Secret, Sharing};
pub use network::Network;
pub use problem::Problem;
pub use recipe::{Base, Options, Recipe, Stage, is_platform};
pub use scene::{Copy, Done, Run, Scene, Step};
pub use settings::{Healthcheck, Settings};
pub use text::Heredoc;
