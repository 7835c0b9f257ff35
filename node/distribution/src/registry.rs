//! This node's part of the cluster registry. It serves registry clients on loopback and, over TLS,
//! on the node's address. It also stores the blobs assigned to this node and publishes the images
//! built here.
//!
//! `cluster-registry` implements the protocol and the blob store, and the managers store the names.
//! This module connects the two.

mod backend;
mod blob_access;
mod catalog;
mod export;
mod gc;
mod listeners;
mod managers;
mod publish;
mod pull_through;
mod replication;

use std::sync::{Arc, OnceLock};
use std::time::{SystemTime, UNIX_EPOCH};

use cluster_image::{DiskUsage, DiskUsageItem, ImageStore, LayerSink};
use cluster_registry::{BlobStore, Clock, Digest};
use cluster_standby::Standbys;
use cluster_types::Timestamp;

use cluster_host::error::DaemonError;
pub use managers::LocalNode;
use managers::ManagerConnections;
use replication::Replicator;

/// This node's instance of the cluster registry.
pub struct NodeRegistry {
    link: Arc<ManagerConnections>,
    copies: Arc<Replicator>,
    images: ImageStore,
    /// Serves the owners of standby volumes on the same port.
    standbys: OnceLock<Standbys>,
}

impl NodeRegistry {
    /// Opens this node's registry. Hosts that use the fake runtime do not have one.
    ///
    /// # Errors
    /// Fails if the blob store cannot be opened.
    pub fn open(directory: std::path::PathBuf, images: ImageStore) -> Result<Self, DaemonError> {
        let blob_store = Arc::new(BlobStore::open(directory).map_err(DaemonError::host("failed to open the registry"))?);
        // The agent starts before the registry, and may get a task at once.
        images.await_cluster_registry(true);
        images.set_layer_sink(layer_sink(Arc::clone(&blob_store)));
        let link = Arc::new(ManagerConnections::default());
        images.set_logins(pull_through::login_provider(Arc::clone(&link)));
        let copies = Arc::new(Replicator::new(blob_store, Arc::clone(&link), images.clone()));
        Ok(Self { link, copies, images, standbys: OnceLock::new() })
    }

    /// Returns the disk usage of the registry's blobs on this host.
    ///
    /// # Errors
    /// The blobs cannot be listed.
    pub(crate) async fn disk_usage(&self) -> Result<DiskUsage, String> {
        let content = self.copies.blob_store.list_blobs().await.map_err(|error| error.to_string())?;
        // All blobs count as used, because unneeded ones are garbage collected automatically.
        let thing =
            |(digest, size): (Digest, u64)| DiskUsageItem { id: digest.to_string(), size, is_used: true, ..DiskUsageItem::default() };
        Ok(DiskUsage::from_items(content.into_iter().map(thing).collect()))
    }

    /// Sets this host's node, or `None` if the host is not in a cluster.
    pub fn set_node(&self, node: Option<LocalNode>) {
        self.link.set(node);
    }

    /// Starts the listeners and the garbage collector, which run until the daemon exits. The node must be set first.
    pub fn start(self: &Arc<Self>, network: cluster_network::HostNetwork, standbys: Standbys) {
        self.standbys.get_or_init(|| standbys);
        cluster_async::spawn(listeners::serve_overlay(Arc::clone(self), network));
        cluster_async::spawn(listeners::serve_loopback(Arc::clone(self)));
        cluster_async::spawn(listeners::serve_remote(Arc::clone(self)));
        cluster_async::spawn(gc::run(Arc::clone(&self.link), Arc::clone(&self.copies)));
    }
}

/// Returns a sink that keeps compressed layers for a while after the image store has unpacked them,
/// because a build or another node may need them.
fn layer_sink(blob_store: Arc<BlobStore>) -> LayerSink {
    Box::new(move |digest, file| {
        let kept = digest
            .parse()
            .map_err(|_| "invalid digest".to_owned())
            .and_then(|digest| blob_store.adopt(file, &digest, now()).map_err(|e| e.to_string()));
        kept.unwrap_or_else(|error| tracing::warn!(%error, digest, "failed to store a compressed layer for other nodes"));
    })
}

/// Returns the clock for blob leases.
fn clock() -> Clock {
    Arc::new(now)
}

fn now() -> Timestamp {
    Timestamp::from_unix(SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default())
}
