//! Tests the registry over HTTP, with a blob store on disk and an in-memory cluster.
//!
//! `conformance` has the cases of the OCI conformance suite, `clients` replays requests from
//! Docker, Podman and containerd, and `hostile` covers malicious input.

#![expect(clippy::unwrap_used, clippy::print_stdout, reason = "tests")]

mod clients;
mod conformance;
mod hostile;
mod killed;
mod memory;
mod nodes;
mod prune;
mod server;
