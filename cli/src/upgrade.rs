//! Upgrades: sends a new binary to a host through the cluster, and waits until the host is healthy
//! again.

mod build;
mod builds;
mod host;

pub(crate) use build::Build;
pub(crate) use builds::Builds;
pub(crate) use host::Host;
