//! Loads Compose files exactly as `docker compose config` (2.40) does, into a model that keeps
//! source locations.
//!
//! [`load`] takes a [`LoadRequest`] and returns a [`Project`], or every error found in the files.
//! It does not access the disk, the clock or the environment: files are read through a
//! [`FileSystem`]. Code that converts the project for a cluster can point to the location of a
//! value with [`LoadedProject::diagnostic`].
//!
//! The passes, in order: `options` finds the files and variables; `yaml` parses; `read` normalizes
//! each file using the tables in `schema`; `resolve` handles `extends`, `include` and merging;
//! `finalize` cleans up the merged result; `defaults` adds implied values; and `check` validates
//! consistency.

mod assembly;
mod check;
mod complete;
mod disk;
mod env_file;
mod environment;
mod load;
mod merge;
pub mod model;
mod node;
mod path;
mod places;
mod print;
mod problem;
mod read;
mod report;
mod request;
mod select;
mod setting;
mod settle;
mod shape;
mod short;
pub mod stack;
mod suggest;
mod value;
mod variables;
mod yaml;

pub use load::{Loaded, load};
pub use model::Project;
pub use problem::{Place, Problem, Problems, Source};
pub use request::{Folder, Request};
pub use value::{Bytes, Mode, Period};
