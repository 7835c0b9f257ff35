//! The state that all endpoints share: the client for this host's daemon, the standalone
//! containers, and in-memory caches.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use cluster_api::pb;
use cluster_api::pb::local_client::LocalClient;
use cluster_build::Builder;
use cluster_client::{Client, Connection};
use cluster_image::ImageStore;
use cluster_standalone::{EventLog, StandaloneEngine};
use cluster_types::TaskId;
use futures::future::BoxFuture;
use http::Extensions;

use crate::wire::ApiError;

/// A callback that creates an image from a container.
pub type CommitFn = Box<dyn Fn(TaskId, pb::Commit) -> BoxFuture<'static, Result<pb::Committed, String>> + Send + Sync>;

/// The shared state of the Docker API server.
pub struct Engine {
    /// The client for this host's daemon, which forwards requests to the managers.
    pub(crate) client: Client,
    /// The image builder. `None` if the daemon uses the fake runtime.
    pub(crate) builder: Option<Builder>,
    pub(crate) journal: EventLog,
    /// The in-memory state of the resource modules, by type.
    states: Mutex<Extensions>,
    /// The engine for standalone containers. `None` if the daemon uses the fake runtime.
    plain: Option<Arc<StandaloneEngine>>,
    commit: CommitFn,
}

impl Engine {
    /// Creates an engine that sends its requests to a daemon through `client`.
    #[must_use]
    pub fn new(client: Client, plain: Option<Arc<StandaloneEngine>>, commit: CommitFn) -> Self {
        let journal = plain.as_ref().map(|plain| plain.event_log().clone()).unwrap_or_default();
        Self { client, builder: None, journal, states: Mutex::default(), plain, commit }
    }

    /// Sets the builder, which provides the host's images. A daemon with the fake runtime has none.
    #[must_use]
    pub fn with_builder(mut self, builder: Option<Builder>) -> Self {
        self.builder = builder;
        self
    }

    /// Returns a client for this host's daemon.
    pub(crate) fn local(&self) -> Result<LocalClient<Connection>, ApiError> {
        Ok(self.client.local()?)
    }

    /// Returns the single instance of a resource module's state, and creates it on first use.
    /// Storing states by type lets each type stay private to its module, so the engine does not
    /// depend on the resource modules.
    pub(crate) fn state<T: Default + Send + Sync + 'static>(&self) -> Arc<T> {
        Arc::clone(self.states.lock().unwrap_or_else(PoisonError::into_inner).get_or_insert_default::<Arc<T>>())
    }

    pub(crate) fn builder(&self) -> Result<&Builder, ApiError> {
        self.builder.as_ref().ok_or_else(|| ApiError::not_implemented("this daemon uses the fake runtime, which has no images"))
    }

    pub(crate) fn image_store(&self) -> Result<&ImageStore, ApiError> {
        Ok(&self.builder()?.images)
    }

    pub(crate) fn standalone(&self) -> Result<&Arc<StandaloneEngine>, ApiError> {
        self.plain
            .as_ref()
            .ok_or_else(|| ApiError::not_implemented("this daemon uses the fake runtime, which cannot run standalone containers"))
    }

    pub(crate) async fn commit(&self, container: TaskId, wanted: pb::Commit) -> Result<pb::Committed, ApiError> {
        (self.commit)(container, wanted).await.map_err(ApiError::internal)
    }

    /// Publishes an event to this host's event subscribers.
    pub(crate) fn emit_event(&self, kind: &'static str, action: &str, id: &str, attributes: BTreeMap<String, String>) {
        self.journal.emit(kind, action, id, attributes);
    }
}
