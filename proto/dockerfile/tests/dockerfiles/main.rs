//! Tests that compare results with BuildKit's, and tests of invalid Dockerfiles.

mod golden;
mod validation;
