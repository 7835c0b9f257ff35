//! The OCI registry that runs on every node, and its blob store.
//!
//! `BlobStore` stores blobs by digest on this node's disk. `Registry` serves the distribution API
//! on top of it to Docker, Podman, containerd and the image stores of other nodes, and gets
//! cluster-wide state from a `Cluster`. Nodes exchange blobs through `peers`.
//!
//! This crate does not depend on services, containers or the Raft log, and only deletes blobs when
//! its caller runs garbage collection.

pub mod blob_store;
pub mod cluster;
pub mod listener;
mod manifest;
pub mod peers;
pub mod registry;
mod timeouts;

pub use blob_store::{Blob, BlobStore, BlobStoreError, GcStats};
pub use cluster::{Action, Caller, Cluster, ClusterError, Manifest, ManifestRef, Repository};
pub use cluster_oci::{Algorithm, Digest, InvalidDigest};
pub use registry::{Clock, Registry};
