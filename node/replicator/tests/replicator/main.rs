//! Tests of two replicators with real pools and the real arbiter, on a clock that the test advances. They need root.

#![expect(clippy::unwrap_used, reason = "a helper that fails has failed its test")]

mod lab;
mod roles;
