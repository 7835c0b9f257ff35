//! The OCI image format: content digests, manifests and indexes.
//!
//! This crate only parses. The registry and the image store apply their own limits and rules to the
//! result, because the registry stores any artifact, while the image store accepts only images that
//! can be run.

mod digest;
mod manifest;
pub mod media_type;

pub use digest::{Algorithm, Digest, Hasher, InvalidDigest};
pub use manifest::{ArtifactDescriptor, ArtifactFields, Descriptor, Document, Platform};
