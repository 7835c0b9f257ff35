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
//! consistency. `limits` lists the limits that the passes enforce.

mod check;
mod defaults;
mod diagnostic;
mod encoding;
mod env_file;
mod environment;
mod file_loader;
mod finalize;
mod inputs;
mod interpolate;
mod limits;
mod load;
mod merge;
pub mod model;
mod node;
mod options;
mod path;
mod preview;
mod print;
mod read;
mod report;
mod request;
mod resolve;
mod schema;
mod select;
mod short_syntax;
mod source_map;
pub mod stack;
mod stored;
mod suggest;
mod value;
mod yaml;

pub use diagnostic::{Diagnostic, Diagnostics, Location, SourceFile};
pub use limits::MAX_FILE_BYTES;
pub use load::{LoadedProject, load, outline};
pub use model::Project;
pub use print::print_file;
pub use request::{FileSystem, LoadRequest, StoredVariables};
pub use stored::read_env_file;
pub use value::{Bytes, ComposeDuration, Mode};
