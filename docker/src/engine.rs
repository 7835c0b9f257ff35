//! What all calls share: the way to this host's daemon, and what is kept in memory for them.

use cluster_api::pb::local_client::LocalClient;
use cluster_client::{Client, Connection};

use crate::wire::Fault;

/// See the module.
pub struct Engine {
    /// Leads to this host's daemon, and through it to the managers.
    pub(crate) client: Client,
    pub(crate) images: crate::image::Images,
}

impl Engine {
    /// An engine that asks a daemon.
    #[must_use]
    pub fn new(client: Client) -> Self {
        Self { client, images: Default::default() }
    }

    /// The same with the host's images. A daemon that runs no real containers has none.
    #[must_use]
    pub fn with_builder(mut self, builder: Option<cluster_build::Builder>) -> Self {
        self.images.builder = builder;
        self
    }

    /// This host's daemon.
    pub(crate) fn local(&self) -> Result<LocalClient<Connection>, Fault> {
        Ok(self.client.local()?)
    }
}
