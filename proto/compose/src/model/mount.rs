//! What a service has in its file system.

use super::{Names, model};
use crate::value::{Bytes, Mode};

model! {
    /// A volume, or something else, at a path of the container.
    pub struct Mount {
        /// `bind`, `volume`, `tmpfs`, `image`, `cluster` or `npipe`.
        #[serde(rename = "type")]
        kind: String,
        /// A path of the host, or the name of a volume in the project; nothing for a volume without a name.
        source: String,
        target: String,
        /// Whether the files name the path of a bind mount from where they are, so that it is one of the user's host.
        #[serde(rename = "#relative", skip_serializing)]
        is_relative: bool,
        read_only: bool,
        consistency: String,
        bind: Option<BindOptions>,
        volume: Option<VolumeOptions>,
        tmpfs: Option<TmpfsOptions>,
        image: Option<ImageOptions>,
    }

    /// Of a path of the host.
    pub struct BindOptions {
        selinux: String,
        propagation: String,
        /// Whether a folder that is missing is made.
        create_host_path: bool,
        recursive: String,
    }

    /// Of a volume.
    pub struct VolumeOptions {
        labels: Names,
        nocopy: bool,
        subpath: String,
    }

    /// Of memory.
    pub struct TmpfsOptions {
        size: Bytes,
        mode: u32,
    }

    /// Of an image.
    pub struct ImageOptions {
        subpath: String,
    }

    /// A secret or a config of the project as a file of the container.
    pub struct FileReference {
        source: String,
        target: String,
        uid: String,
        gid: String,
        mode: Option<Mode>,
    }
}
