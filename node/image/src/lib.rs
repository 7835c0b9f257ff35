//! A node's image store. Images are imported from archives or pulled from registries, stored by
//! digest, unpacked once and shared between containers.
//!
//! This crate owns the image directory and treats image content as untrusted: it verifies every
//! digest and resolves every path of a layer inside a jail. It does not mount or run anything; the
//! runtime mounts the directories in [`Image::layers`]. It is used by the runtime (`resolve`,
//! `ensure`, `lease`) and by the agent for `cluster image …`.

mod archive;
mod compression;
mod config;
mod digest;
mod error;
#[cfg(test)]
mod fixture;
mod healthcheck;
mod holding;
mod image;
mod layer;
mod limits;
mod manifest;
mod platform;
mod pull;
mod store;
mod tape;
mod unpack;

pub use compression::open as uncompressed;
pub use error::ImageError;
pub use holding::{Holding, Holdings};
pub use image::{Image, ImageConfig};
pub use pull::{
    BlobStream, Credentials, IDENTITY_TOKEN, Logins, Mirror, Outgoing, PullProgress, PushProgress, PushStage, Pushed, StoredLogin, Survey,
    helper_credentials,
};
pub use store::{Built, Foundation, Heir, HistoryEntry, Hold, ImageStore, Layer, Part, Removed, StoreConfig};
