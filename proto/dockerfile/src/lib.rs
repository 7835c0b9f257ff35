//! Parses Dockerfiles and evaluates them into build steps and an image configuration.
//!
//! The crate does no I/O: it reads no files and runs no commands, and the caller supplies the
//! configuration of base images. The builder on a node uses [`Dockerfile`] to parse a file and
//! [`StageState`] to evaluate the instructions of one stage. Any input is safe: see [`limits`].

mod budget;
mod cache_key;
mod change;
mod dockerfile;
mod encoding;
mod error;
mod glob;
mod history;
mod ignore;
mod image_config;
mod instruction;
mod lexer;
pub mod limits;
mod network;
mod quote;
mod run_mount;
mod scope;
mod settings;
mod stage_state;
mod variables;
mod words;

pub use cache_key::{CacheKey, FileSetHasher, HashedFile};
pub use change::apply_changes;
pub use dockerfile::{Base, Dockerfile, Options, Stage, is_platform};
pub use encoding::decode;
pub use error::DockerfileError;
pub use glob::{Glob, glob_matches};
pub use ignore::IgnorePatterns;
pub use image_config::{Healthcheck, ImageConfig};
pub use instruction::{Command, CopyInstruction, Instruction, Kind};
pub use lexer::Heredoc;
pub use network::Network;
pub use quote::{abbreviate, redact_credentials};
pub use run_mount::{MountSource, Ownership, RunMount, RunMountKind, Secret, Sharing};
pub use stage_state::{Copy, EvaluatedInstruction, Run, StageState, Step};
