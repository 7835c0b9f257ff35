//! Remembers the files that a container wrote and that a later upload then matched, as when a user
//! copies the production database into the project. They equal their upload, but they are still data,
//! which an earlier upload must not replace when it returns through a rollback or an old checkout.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use cluster_archive::inventory::Content;

/// The number of uploads whose digests are remembered.
const MAX_DIGESTS: usize = 256;

/// The adopted files of a volume.
#[derive(Debug, Default)]
pub(super) struct Adopted {
    /// Each file, with the content that was uploaded for it before a container wrote it, if any.
    pub(super) files: BTreeMap<PathBuf, Option<Content>>,
    /// The digest of each upload that has arrived, oldest first, and whether a file was adopted after it.
    pub(super) digests: Vec<(String, bool)>,
}

impl Adopted {
    /// Records that an upload has arrived, whether or not it is applied.
    pub(super) fn record_upload(&mut self, digest: &str) {
        if self.digests.iter().all(|(other, _)| other != digest) {
            self.digests.push((digest.to_owned(), false));
            self.digests.drain(..self.digests.len().saturating_sub(MAX_DIGESTS));
        }
    }

    /// Records the files that the upload `digest` has matched, each with its previously uploaded content.
    pub(super) fn adopt(&mut self, digest: &str, files: Vec<(PathBuf, Option<Content>)>) {
        if !files.is_empty() {
            self.digests.iter_mut().for_each(|(other, is_outdated)| *is_outdated = other != digest);
        }
        for (path, previous) in files {
            self.files.entry(path).or_insert(previous);
        }
    }

    /// Returns whether the content that the upload `digest` has for a file is from before its adoption.
    pub(super) fn is_reverted_by(&self, digest: &str, path: &Path, content: &Content) -> bool {
        let is_outdated = || self.digests.iter().any(|(other, is_outdated)| other == digest && *is_outdated);
        self.files.get(path).is_some_and(|previous| previous.as_ref() == Some(content) || is_outdated())
    }
}
