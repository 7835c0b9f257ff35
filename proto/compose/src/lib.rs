//! Compose files, read exactly as `docker compose config` (2.40) reads them, into a model that knows its places.
//!
//! [`load`] takes a [`Request`] and gives a [`Project`], or all that is wrong with the files. It reads no disk, no clock and no environment: a
//! [`Folder`] reads files for it. What a cluster makes of the project is decided elsewhere, and can say where a value is written
//! ([`Loaded::problem`]).
//!
//! The passes, in order: `setting` finds files and variables, `yaml` parses, `read` brings each file to one form by the tables of `shape`,
//! `assembly` extends, includes and merges, `settle` puts the result in order, `complete` adds what is meant, `check` looks for contradictions.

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
