//! Tests which changes invalidate the build cache. The expectations were measured with Docker's
//! builder, except for two cases that it rebuilds unnecessarily: a mode that `--chmod` overrides,
//! and a comment in a Dockerfile that is copied with its directory.

#![expect(clippy::unwrap_used, reason = "test helpers fail by panicking")]

mod fixture;
mod sharing;
mod table;
