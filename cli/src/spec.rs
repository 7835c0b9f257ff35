//! Builds a service spec from Docker-compatible command-line flags. The server validates the spec;
//! this module rejects only syntax errors and Docker flags that are not supported yet.

pub(crate) mod container;
pub(crate) mod create;
pub(crate) mod edit;
mod endpoint;
pub(crate) mod env;
pub(crate) mod field;
pub(crate) mod health;
pub(crate) mod host_access;
pub(crate) mod job;
pub(crate) mod logging;
pub(crate) mod mount;
pub(crate) mod network;
pub(crate) mod placement;
pub(crate) mod removals;
pub(crate) mod resources;
pub(crate) mod rollout;
mod scaling;
pub(crate) mod shared;
pub(crate) mod unsupported;
pub(crate) mod update;

#[cfg(test)]
mod tests;
