//! Takes the place of `certificates.rs` in a build without the `node` feature.

use std::time::Duration;

use cluster_client::Failure;

use super::TargetHost;
use super::store::TlsFiles;
use crate::commands::unavailable;
use crate::render::output::ListFlags;

const ACTION: &str = "manage the Docker client certificates of a node";

pub(super) fn issue(_name: &str, _host: &str, _read_only: bool, _ttl: Option<Duration>, _: &TargetHost<'_>) -> Result<TlsFiles, Failure> {
    Err(unavailable(ACTION))
}

pub(super) fn ls(_: &ListFlags, _: &TargetHost<'_>) -> Result<(), Failure> {
    Err(unavailable(ACTION))
}

pub(super) fn revoke(_name: &str, _: &TargetHost<'_>) -> Result<(), Failure> {
    Err(unavailable(ACTION))
}

pub(super) fn revoke_all(_names: &[String], _: &TargetHost<'_>) -> Result<(), Failure> {
    Err(unavailable(ACTION))
}
