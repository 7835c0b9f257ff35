//! A node's image store. Images are imported from archives or pulled from registries, stored by
//! digest, unpacked once and shared between containers.
//!
//! This crate owns the image directory and treats image content as untrusted: it verifies every
//! digest and resolves every path of a layer inside its directory. It does not mount or run
//! anything; the runtime mounts the directories in [`Image::layers`]. It is used by the runtime
//! (`resolve`, `ensure`, `lease`) and by the agent for `cluster image …`.

mod archive;
mod compression;
mod config;
mod disk_usage;
mod error;
#[cfg(test)]
mod fixture;
mod healthcheck;
mod image;
mod layer;
mod limited_reader;
mod limits;
mod manifest;
mod platform;
mod pull;
mod remove_tree;
mod store;
mod unpack;

pub use compression::open as uncompressed;
pub use disk_usage::{DiskUsage, DiskUsageItem};
pub use error::ImageError;
pub use image::{Image, ImageConfig};
pub use pull::{
    BlobStream, Credentials, IDENTITY_TOKEN, LoginProvider, Mirror, PullProgress, PushProgress, PushSource, PushStage, PushedContent,
    ResolvedImage, StoredLogin, helper_credentials,
};
pub use remove_tree::{TempTree, remove_tree};
pub use store::{BaseImage, BuiltImage, HistoryEntry, ImageStore, Layer, LayerSink, Lease, LocalBlob, Removed, StoreConfig};
