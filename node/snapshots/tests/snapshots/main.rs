//! Tests with real btrfs pools. They need root, and each has a mount namespace of its own.

#![expect(clippy::unwrap_used, reason = "a helper that fails has failed its test")]

mod hosts;
mod mirrors;
mod pools;
mod streams;
mod transfers;
