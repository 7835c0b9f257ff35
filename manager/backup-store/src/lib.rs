//! The managers' access to backup repositories, and the rules for what a backup process may do.
//!
//! A [`Store`] holds the files of one restic repository without interpreting them. A [`Process`] is
//! the leader's end of a job on a node: it serves the job's storage requests within its [`Grant`]s.

mod access;
mod directory;
pub mod frame;
pub mod http;
mod lock;
mod mirror;
mod process;
mod remote;
mod s3;
mod store;

pub use access::{Access, Fence, Grant};
pub use directory::{DirectoryStore, spare_bytes};
pub use lock::RepositoryLock;
pub use mirror::MirroredStore;
pub use process::{Process, ProcessEvent};
pub use remote::{RemoteStore, serve_directory};
pub use s3::S3Store;
pub use store::{File, Listing, Store, sha256, sha256_hex};

#[cfg(test)]
mod s3_tests;
#[cfg(test)]
mod tests;
