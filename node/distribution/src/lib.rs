//! Image distribution: resolves image names and delivers image content to the nodes.
//!
//! `cluster-image` unpacks images on one host, `cluster-registry` implements the registry protocol,
//! and the managers store the names. This crate connects them: it publishes built and imported
//! images, replicates blobs between nodes, and pulls from external registries once for the whole
//! cluster.

mod build;
mod image_volumes;
mod images;
mod registry;
mod sandboxed_builder;
mod service;
mod store;
pub mod tags;

pub use registry::{LocalNode, NodeRegistry};
pub use service::{ImageService, ResponseStream};
pub use store::HostImageStore;
