//! Tests of the whole state: examples for individual steps, and property tests over random logs.

mod examples;
mod logs;
mod samples;
mod snapshots;
