//! Image prefetching: a node pulls an image before it is assigned the task that needs the image.
//!
//! The leader decides which images to prefetch, and the dispatcher sends that list to the node. The
//! agent keeps the list only in memory.

use crate::{ServiceId, SyncItem};

/// The image that a service's next tasks will need. A service has at most one at a time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImagePrefetch {
    /// The service.
    pub service: ServiceId,
    /// The image reference from the service's spec.
    pub image: String,
}

impl SyncItem for ImagePrefetch {
    type Key = ServiceId;

    fn key(&self) -> ServiceId {
        self.service
    }
}
