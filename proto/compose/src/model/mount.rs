//! The mounts, secrets and configs of a service.

use super::{StringMap, model};
use crate::value::{Bytes, Mode};

model! {
    /// A mount in the container.
    pub struct Mount {
        /// `bind`, `volume`, `tmpfs`, `image`, `cluster` or `npipe`.
        #[serde(rename = "type")]
        kind: String,
        /// A host path or the name of a project volume. Empty for an anonymous volume.
        source: String,
        target: String,
        /// Whether a bind mount's source was a relative path, and so refers to the user's machine.
        #[serde(rename = "#relative", skip_serializing)]
        is_relative: bool,
        read_only: bool,
        consistency: String,
        bind: Option<BindOptions>,
        volume: Option<VolumeOptions>,
        tmpfs: Option<TmpfsOptions>,
        image: Option<ImageOptions>,
    }

    /// The options of a bind mount.
    pub struct BindOptions {
        selinux: String,
        propagation: String,
        /// Whether to create the source directory if it is missing.
        create_host_path: bool,
        recursive: String,
    }

    /// The options of a volume mount.
    pub struct VolumeOptions {
        labels: StringMap,
        nocopy: bool,
        subpath: String,
    }

    /// The options of a tmpfs mount.
    pub struct TmpfsOptions {
        size: Bytes,
        mode: u32,
    }

    /// The options of an image mount.
    pub struct ImageOptions {
        subpath: String,
    }

    /// A reference to a project secret or config, mounted as a file.
    pub struct FileReference {
        source: String,
        target: String,
        uid: String,
        gid: String,
        mode: Option<Mode>,
    }
}
