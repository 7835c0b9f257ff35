//! The record of what uploads have put into a volume. It is stored beside the volume's data, where
//! no container can reach it. A file that differs from this record was changed by a container.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::io;
use std::os::unix::ffi::{OsStrExt as _, OsStringExt as _};
use std::path::{Path, PathBuf};

use cluster_archive::inventory::{Content, Inventory, Item};
use serde::{Deserialize, Serialize};

use crate::record;
use crate::usage::now_ns;

/// The name of the record's file.
pub const UPLOAD_RECORD: &str = "uploads.json";
/// The number of mounts whose last upload is remembered. Each one-off container is a new one.
const MAX_USERS: usize = 256;

/// The uploaded state of a volume. All paths are relative to the volume's directory.
#[derive(Debug, Default)]
pub(super) struct Manifest {
    /// The entries as they were last uploaded.
    pub(super) items: Inventory,
    /// The paths below which `items` is complete. Other paths were populated without a record.
    pub(super) recorded: BTreeSet<PathBuf>,
    /// The paths that containers have mounted.
    pub(super) mounted: BTreeSet<PathBuf>,
    /// The digest that each mount last applied, oldest first.
    applied: Vec<(String, String)>,
    /// A request to overwrite counts only if it is later than this time. It therefore works once, and
    /// not on data that was restored after it.
    pub(super) settled_ms: u64,
    /// The files that a container wrote and that an upload then matched, as when a user copies the
    /// production database into the project. They equal their upload, but they are still data.
    pub(super) written: BTreeSet<PathBuf>,
    /// The digest of the upload that arrived last, even if it was refused or interrupted.
    pub(super) attempted: String,
    /// Whether the paths that were populated without a record have come from an import.
    pub(super) is_imported: bool,
}

/// The stored form. Each character of a path stands for one byte, because JSON strings must be Unicode.
#[derive(Serialize, Deserialize)]
struct Stored {
    items: Vec<(String, Item)>,
    recorded: Vec<String>,
    mounted: Vec<String>,
    applied: Vec<(String, String)>,
    #[serde(default)]
    settled_ms: u64,
    #[serde(default)]
    written: Vec<String>,
    #[serde(default)]
    attempted: String,
    #[serde(default)]
    is_imported: bool,
}

/// Checks the record that a restore has written, and makes it ignore earlier requests to overwrite.
///
/// # Errors
/// The file is not a valid record, or cannot be written.
pub fn mark_upload_record_as_restored(file: &Path) -> io::Result<()> {
    let manifest = Manifest { settled_ms: now_ms(), ..Manifest::read(file)? };
    let is_inside = |path: &PathBuf| path.starts_with(super::DATA) && cluster_paths::is_plain(path);
    if !manifest.items.keys().all(is_inside) {
        return Err(io::Error::other("it names a file outside the volume"));
    }
    manifest.save(file.parent().unwrap_or(file))
}

/// Records that an import replaces a volume's files. They are data even where they equal an upload, and
/// earlier requests to overwrite do not apply to them.
pub(crate) fn record_import(directory: &Path) -> io::Result<()> {
    let mut manifest = Manifest { settled_ms: now_ms(), is_imported: true, ..Manifest::load(directory)? };
    manifest.written.extend(files(&manifest.items));
    manifest.save(directory)
}

/// Returns the paths of the regular files.
pub(super) fn files(items: &Inventory) -> impl Iterator<Item = PathBuf> {
    items.iter().filter(|(_, item)| matches!(item.content, Content::File(_))).map(|(path, _)| path.clone())
}

fn now_ms() -> u64 {
    now_ns() / 1_000_000
}

impl Manifest {
    pub(super) fn load(directory: &Path) -> io::Result<Self> {
        Self::read(&directory.join(UPLOAD_RECORD))
    }

    pub(super) fn read(file: &Path) -> io::Result<Self> {
        let Some(Stored { items, recorded, mounted, applied, settled_ms, written, attempted, is_imported }) = record::load(file)? else {
            return Ok(Self { settled_ms: now_ms(), ..Self::default() });
        };
        let items = items.into_iter().map(|(path, item)| (decode(path), item)).collect();
        Ok(Self {
            items,
            recorded: recorded.into_iter().map(decode).collect(),
            mounted: mounted.into_iter().map(decode).collect(),
            applied,
            settled_ms,
            written: written.into_iter().map(decode).collect(),
            attempted,
            is_imported,
        })
    }

    pub(super) fn save(&self, directory: &Path) -> io::Result<()> {
        let items = self.items.iter().map(|(path, item)| (encode(path), item.clone())).collect();
        let [recorded, mounted, written] =
            [&self.recorded, &self.mounted, &self.written].map(|paths| paths.iter().map(|path| encode(path)).collect());
        let (applied, attempted) = (self.applied.clone(), self.attempted.clone());
        record::save(
            &directory.join(UPLOAD_RECORD),
            &Stored { items, recorded, mounted, applied, settled_ms: self.settled_ms, written, attempted, is_imported: self.is_imported },
            true,
        )
    }

    pub(super) fn is_recorded(&self, path: &Path) -> bool {
        path.ancestors().any(|ancestor| self.recorded.contains(ancestor))
    }

    /// Removes and returns the entries at and below `path`.
    pub(super) fn take(&mut self, path: &Path) -> Inventory {
        let (inside, outside) = std::mem::take(&mut self.items).into_iter().partition(|(other, _)| other.starts_with(path));
        self.items = outside;
        inside
    }

    pub(super) fn has_applied(&self, user: &str, digest: &str) -> bool {
        self.applied.iter().any(|applied| (applied.0.as_str(), applied.1.as_str()) == (user, digest))
    }

    pub(super) fn set_applied(&mut self, user: &str, digest: &str) {
        self.applied.retain(|(other, _)| other != user);
        self.applied.push((user.to_owned(), digest.to_owned()));
        self.applied.drain(..self.applied.len().saturating_sub(MAX_USERS));
    }
}

fn encode(path: &Path) -> String {
    path.as_os_str().as_bytes().iter().copied().map(char::from).collect()
}

fn decode(text: String) -> PathBuf {
    OsString::from_vec(text.chars().filter_map(|character| u8::try_from(character).ok()).collect()).into()
}
