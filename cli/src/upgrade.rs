//! Upgrades: a host gets a build through the cluster, and is waited for until it is as it was.

mod build;
mod builds;
mod host;

pub(crate) use build::Build;
pub(crate) use builds::Builds;
pub(crate) use host::Host;
