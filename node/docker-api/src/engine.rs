//! What all calls share: the way to this host's daemon, its plain containers, and what is kept in memory for them.

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_api::pb;
use cluster_api::pb::local_client::LocalClient;
use cluster_client::{Client, Connection};
use cluster_standalone::{Journal, Plain};
use cluster_types::TaskId;
use futures::future::BoxFuture;

use crate::exec::Execs;
use crate::wire::Fault;

/// Makes an image of a container, or says why not.
pub type Commit = Box<dyn Fn(TaskId, pb::Commit) -> BoxFuture<'static, Result<pb::Committed, String>> + Send + Sync>;

/// See the module.
pub struct Engine {
    /// Leads to this host's daemon, and through it to the managers.
    pub(crate) client: Client,
    pub(crate) swarm: crate::swarm::Shared,
    pub(crate) images: crate::image::Images,
    pub(crate) journal: Journal,
    pub(crate) execs: Execs,
    /// None with the fake runtime.
    plain: Option<Arc<Plain>>,
    commit: Commit,
}

impl Engine {
    /// An engine that asks a daemon.
    #[must_use]
    pub fn new(client: Client, plain: Option<Arc<Plain>>, commit: Commit) -> Self {
        let journal = plain.as_ref().map(|plain| plain.journal().clone()).unwrap_or_default();
        Self { client, swarm: Default::default(), images: Default::default(), journal, execs: Execs::default(), plain, commit }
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

    pub(crate) fn plain(&self) -> Result<&Arc<Plain>, Fault> {
        self.plain.as_ref().ok_or_else(|| Fault::refused("this daemon has the fake runtime, which runs no plain containers"))
    }

    pub(crate) async fn commit(&self, container: TaskId, wanted: pb::Commit) -> Result<pb::Committed, Fault> {
        (self.commit)(container, wanted).await.map_err(Fault::failed)
    }

    /// Tells those who follow the events of this host.
    pub(crate) fn tell(&self, kind: &'static str, action: &str, id: &str, attributes: BTreeMap<String, String>) {
        self.journal.tell(kind, action, id, attributes);
    }
}
