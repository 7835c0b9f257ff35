//! Upgrades: sends a new binary to a host through the cluster, and waits until the host is healthy
//! again.

mod binaries;
mod binary;
mod host;

pub(crate) use binaries::Binaries;
pub(crate) use binary::Binary;
pub(crate) use host::HostUpgrade;
