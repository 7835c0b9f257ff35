//! The OCI image format: content digests, manifests and indexes.
//!
//! This crate only parses. The registry and the image store apply their own limits and rules to the
//! result, because one stores any artifact and the other accepts only images that it can run.

mod digest;
mod manifest;
pub mod media_type;

pub use digest::{Algorithm, Digest, Hasher, InvalidDigest};
pub use manifest::{ArtifactDescriptor, ArtifactFields, Descriptor, Document, Platform};
