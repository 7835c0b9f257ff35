//! Files from the user's machine that a Compose file mounts by a relative path.
//!
//! The content travels in configs, or in an image if it is large. Containers that only read it get
//! a copy each. Otherwise it is stored in a volume, which later uploads are merged into.

use std::collections::BTreeSet;
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::is_default;
use crate::{ContainerSpec, ServiceSpec, Timestamp, limits};

/// The path of the uploaded file or directory in an upload's image.
pub const IMAGE_PATH: &str = "files";
/// The name of an uploaded file in a volume of its own.
pub const FILE_NAME: &str = "file";

/// The label of a volume that holds one node's copy of an uploaded file. Its value is
/// [`COPY_UNCHANGED`] until a container writes to the file. Only a changed copy ties tasks to a node.
pub const COPY_LABEL: &str = "cluster.upload.copy";
/// The end of the name of such a volume.
pub const COPY_SUFFIX: &str = ".copy";
/// The value of [`COPY_LABEL`] while the file equals the upload.
pub const COPY_UNCHANGED: &str = "unchanged";
/// The value of [`COPY_LABEL`] after a container has changed the file.
pub const COPY_CHANGED: &str = "changed";

/// A local file or directory that is mounted in a container.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Upload {
    /// The name of the Compose project.
    pub project: String,
    /// The path, relative to the project's directory.
    pub source: String,
    /// The digest of the names, contents, modes and owners. Empty if the path does not exist.
    #[serde(skip_serializing_if = "is_default")]
    pub digest: String,
    /// The image that has the content at [`IMAGE_PATH`]. Empty if configs have it.
    #[serde(skip_serializing_if = "is_default")]
    pub image: String,
    /// Whether the path is a file instead of a directory.
    #[serde(skip_serializing_if = "is_default")]
    pub is_file: bool,
    /// Whether the container may only read it.
    #[serde(skip_serializing_if = "is_default")]
    pub read_only: bool,
    /// Where the project's mounts require it to be stored.
    #[serde(skip_serializing_if = "is_default")]
    pub storage: UploadStorage,
    /// The number of leading configs that hold the archive which populated the volume before nodes
    /// recorded its files. That archive shows which files containers have changed since.
    #[serde(skip_serializing_if = "is_default")]
    pub baseline_chunks: u32,
    /// When a user asked for the local changes to win over what containers have written, in
    /// milliseconds since the epoch, or zero. A node does that once.
    #[serde(skip_serializing_if = "is_default")]
    pub overwrite_ms: u64,
}

/// Makes the uploads of these sources win over what containers have written.
///
/// # Errors
/// No spec has a mount of one of the sources that containers can write to. Returns that, and what to do.
pub fn request_overwrite<'s>(
    specs: impl Iterator<Item = &'s mut ServiceSpec>,
    sources: &[String],
    now: Timestamp,
) -> Result<(), [String; 2]> {
    let options = specs.filter_map(|spec| spec.task.container.compose.as_mut());
    let mut uploads = Vec::from_iter(options.flat_map(|it| it.uploads.values_mut()).filter(|it| it.storage != UploadStorage::Private));
    for source in sources {
        let is_named = |upload: &Upload| Path::new(".").join(&upload.source) == Path::new(".").join(source);
        if !uploads.iter().any(|upload| is_named(upload)) {
            let known = Vec::from_iter(BTreeSet::from_iter(uploads.iter().map(|upload| upload.source.as_str()))).join(", ");
            let fix = if known.is_empty() { "remove --overwrite".to_owned() } else { format!("name one of these: {known}") };
            return Err([format!("{source:.200} is not the source of a mount that containers can write to"), fix]);
        }
        uploads.iter_mut().filter(|upload| is_named(upload)).for_each(|upload| upload.overwrite_ms = now.0);
    }
    Ok(())
}

/// Where an upload is stored on a node.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub enum UploadStorage {
    /// No container can write to it, so each container has its own copy.
    #[default]
    Private,
    /// Each node has a copy; see [`COPY_LABEL`].
    PerNode,
    /// It has a volume that all containers share.
    Shared,
    /// It is a part of the volume of a writable directory that contains it.
    Nested {
        /// The path of that directory, relative to the project's directory.
        directory: String,
        /// The path within that directory.
        subpath: String,
    },
}

impl ContainerSpec {
    /// Returns the uploads, each with the target of its mount.
    pub fn uploads(&self) -> impl Iterator<Item = (&String, &Upload)> {
        self.compose.iter().flat_map(|options| &options.uploads)
    }

    /// Returns the upload that is mounted at `target`.
    #[must_use]
    pub fn upload(&self, target: &str) -> Option<&Upload> {
        self.compose.as_ref()?.uploads.get(target)
    }
}

/// Derives the name of a volume or config from a local path. Stored data is found by this name, so
/// the scheme must never change. A name that is too long is shortened to a hash of the whole name
/// plus its last characters, which are the most informative part.
#[must_use]
pub fn object_name(project: &str, path: &str, suffix: &str) -> String {
    let plain = |c: char| if c.is_ascii_alphanumeric() || "-_.".contains(c) { c } else { '_' };
    let whole: String = format!("{project}_{path}").chars().map(plain).collect();
    let name = format!("{}{suffix}", whole.trim_matches(['-', '_', '.']));
    if name.len() <= limits::MAX_NAME_LENGTH {
        return name;
    }
    let hash = name.bytes().fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3));
    let end: String = name.chars().skip(name.len() - 46).collect();
    format!("{hash:016x}{}", end.trim_start_matches(['-', '_', '.']))
}

/// Returns the name of the volume that all containers share for a local path.
#[must_use]
pub fn shared_volume_name(project: &str, path: &str, is_file: bool) -> String {
    object_name(project, path, if is_file { ".file" } else { ".folder" })
}

/// Returns whether a volume has the kind of name that uploads get.
#[must_use]
pub fn is_upload_volume(name: &str) -> bool {
    name.rsplit_once('.').is_some_and(|(_, kind)| ["file", "folder", "copy"].contains(&kind))
}
