//! This node's part of the cluster's registry: it answers docker and others on loopback, and over TLS on the address of the node; keeps the
//! content that falls to this node; and gives the cluster what is built here.
//!
//! `cluster-registry` speaks the protocol and keeps the content. The managers know the names. Here the two meet.

mod backend;
mod catalog;
mod export;
mod gc;
mod listeners;
mod managers;
mod publish;
mod pull_through;
mod replication;

use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use cluster_image::{DiskUsage, DiskUsageItem, ImageStore, LayerSink};
use cluster_registry::{BlobStore, Clock, Digest};
use cluster_types::Timestamp;

use cluster_host::error::DaemonError;
use managers::Link;
pub use managers::Place;
use replication::Copies;

/// See the module.
pub struct OwnRegistry {
    link: Arc<Link>,
    copies: Arc<Copies>,
    images: ImageStore,
}

impl OwnRegistry {
    /// Opens the registry of a host that runs real containers.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn open(folder: std::path::PathBuf, images: ImageStore) -> Result<Self, DaemonError> {
        let depot = Arc::new(BlobStore::open(folder).map_err(DaemonError::host("opening the registry"))?);
        images.set_layer_sink(heir(Arc::clone(&depot)));
        let link = Arc::new(Link::default());
        images.set_logins(pull_through::logins(Arc::clone(&link)));
        let copies = Arc::new(Copies::new(depot, Arc::clone(&link), images.clone()));
        Ok(Self { link, copies, images })
    }

    /// What of the cluster's images lies on this host.
    ///
    /// # Errors
    /// When the disk fails.
    pub(crate) async fn holdings(&self) -> Result<DiskUsage, String> {
        let content = self.copies.depot.list_blobs().await.map_err(|error| error.to_string())?;
        // What nobody needs goes by itself.
        let thing =
            |(digest, size): (Digest, u64)| DiskUsageItem { id: digest.to_string(), size, is_used: true, ..DiskUsageItem::default() };
        Ok(DiskUsage::from_items(content.into_iter().map(thing).collect()))
    }

    /// Sets the node that this host is, or `None` if the host is not in a cluster.
    pub fn set_node(&self, node: Option<Place>) {
        self.link.set(node);
    }

    /// Serves for as long as the daemon runs.
    pub fn start(self: &Arc<Self>) {
        tokio::spawn(listeners::serve_here(Arc::clone(self)));
        tokio::spawn(listeners::serve_others(Arc::clone(self)));
        tokio::spawn(gc::run(Arc::clone(&self.link), Arc::clone(&self.copies)));
    }
}

/// Keeps packed layers for a while that the image store has unpacked: somebody may build on them, or want them on another node.
fn heir(depot: Arc<BlobStore>) -> LayerSink {
    Box::new(move |digest, file| {
        let kept = digest
            .parse()
            .map_err(|_| "no digest".to_owned())
            .and_then(|digest| depot.adopt(file, &digest, now()).map_err(|e| e.to_string()));
        kept.unwrap_or_else(|error| tracing::warn!(%error, digest, "a compressed layer could not be kept for other nodes"));
    })
}

/// The time, for what is promised for a while.
fn clock() -> Clock {
    Arc::new(now)
}

fn now() -> Timestamp {
    Timestamp::from_unix(SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default())
}
