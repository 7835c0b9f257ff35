//! Test support shared by several modules.

pub(crate) mod lab;
