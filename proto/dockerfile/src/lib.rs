//! Dockerfiles: from their text to what is to be done, step by step, and to what the image will say of itself.
//!
//! It reads no file, runs nothing, and knows of an image only what it is told. Called by the builder of a node: [`Recipe`] is the file,
//! [`Scene`] goes through the instructions of one stage.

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
