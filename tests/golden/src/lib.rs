//! Golden files: the on-disk data that earlier versions wrote for a cluster using every feature.
//! Each version has its own directory, which is never modified, and each crate's tests read their
//! part of it. The keys in these files protect nothing.

#![expect(clippy::expect_used, reason = "a test that finds nothing to read has failed")]

use std::fs;
use std::path::{Path, PathBuf};

/// Returns the file or directory `name` from each earlier version that has it.
#[must_use]
pub fn golden_paths(name: &str) -> Vec<PathBuf> {
    let versions = fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("versions")).expect("the versions");
    let found: Vec<PathBuf> = versions.map(|version| version.expect("a version").path().join(name)).filter(|path| path.exists()).collect();
    assert!(!found.is_empty(), "no version has {name}");
    found
}
