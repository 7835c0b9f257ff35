//! Image prefetching: a node pulls an image before it is assigned the task that needs it.
//!
//! The leader decides what to prefetch and the dispatcher sends it. The agent keeps it only in
//! memory.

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
