//! The OCI distribution API, as used by Docker, Podman, containerd and other clients. It serves
//! this node's blob store and the cluster's metadata, and has no state of its own. Blobs are
//! streamed.
//!
//! Unauthenticated clients can reach it, so each request is authorized before its body is read, and
//! names are validated before use.

mod blobs;
pub(crate) mod content;
pub(crate) mod error;
mod lists;
mod login;
mod manifests;
mod range;
mod request;
mod route;
mod uploads;

use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use cluster_oci::Digest;
use cluster_types::time::Timestamp;
use http::request::Parts;
use http::uri::Scheme;
use http::{Method, StatusCode, header};
use tokio::sync::Semaphore;

use crate::blob_store::{Blob, BlobStore};
use crate::cluster::{Action, Cluster, Repository};
use error::RegistryError;
use request::RequestInfo;
use route::{Resource, Route};

/// Returns the current time.
pub type Clock = Arc<dyn Fn() -> Timestamp + Send + Sync>;

/// The maximum number of requests that buffer a manifest in memory at once. Further requests wait.
const MAX_BUFFERED_MANIFESTS: usize = 16;

/// The distribution API server.
pub struct Registry {
    blob_store: Arc<BlobStore>,
    cluster: Arc<dyn Cluster>,
    clock: Clock,
    readers: Semaphore,
}

impl Registry {
    /// Creates a registry on top of a blob store and a cluster.
    #[must_use]
    pub fn new(blob_store: Arc<BlobStore>, cluster: Arc<dyn Cluster>, clock: Clock) -> Self {
        Self { blob_store, cluster, clock, readers: Semaphore::new(MAX_BUFFERED_MANIFESTS) }
    }

    /// Returns the routes under `/v2/`. `scheme` is the URL scheme that clients use to reach them.
    pub fn routes(self: &Arc<Self>, scheme: Scheme) -> Router {
        Router::new().fallback(handle).with_state((Arc::clone(self), scheme))
    }

    async fn respond(&self, parts: Parts, body: Body) -> Result<Response, RegistryError> {
        if parts.headers.contains_key(header::ORIGIN) {
            // Reject requests from browsers, which send `Origin`. Otherwise a web page open on this
            // host could push over loopback without logging in.
            return Err(RegistryError::new(StatusCode::FORBIDDEN, "DENIED", "requests from web browsers are not allowed"));
        }
        let call = RequestInfo::parse(parts)?;
        match Route::parse(&call.path)? {
            Route::Version => self.version(&call).await,
            Route::Token => self.token(&call).await,
            Route::Catalog => self.catalog(&call).await,
            Route::Repository(name, thing) => {
                let at = call.repository(name)?;
                self.cluster.authorize(&call.caller, Some(&at), required_action(&call.parts.method, &thing)).await?;
                match thing {
                    Resource::Blob(digest) => self.blob(&call, &at, &digest).await,
                    Resource::Uploads => self.start_upload(&call, &at, body).await,
                    Resource::Upload(upload) => self.upload(&call, &at, &upload, body).await,
                    Resource::Manifest(wanted) => self.manifest(&call, &at, &wanted, body).await,
                    Resource::Tags => self.tags(&call, &at).await,
                    Resource::Referrers(digest) => self.referrers(&call, &at, &digest).await,
                }
            }
        }
    }

    /// Handles the API version check, which also tests the caller's credentials. A client only
    /// sends its password if this request is challenged.
    async fn version(&self, call: &RequestInfo) -> Result<Response, RegistryError> {
        call.allow_methods(&[Method::GET, Method::HEAD])?;
        self.cluster.authorize(&call.caller, None, Action::Login).await?;
        Ok(([("docker-distribution-api-version", "registry/2.0")], content::json(&serde_json::json!({}))).into_response())
    }

    /// Opens a blob that belongs to a repository, either through a lease or through a manifest.
    async fn open_blob(&self, at: &Repository, digest: &Digest) -> Result<Option<Blob>, RegistryError> {
        if self.blob_store.is_leased_to(digest, &at.to_string(), (self.clock)())
            && let Some(blob) = self.blob_store.read(digest).await?
        {
            return Ok(Some(blob));
        }
        match self.cluster.fetch(at, digest).await? {
            Some(_) => Ok(self.blob_store.read(digest).await?),
            None => Ok(None),
        }
    }

    /// Returns the size of a repository's blob and leases it for an hour, because the client will
    /// then skip uploading it.
    async fn lease_blob(&self, at: &Repository, digest: &Digest) -> Result<Option<u64>, RegistryError> {
        let (name, now) = (at.to_string(), (self.clock)());
        let own = if self.blob_store.is_leased_to(digest, &name, now) { self.blob_store.read(digest).await? } else { None };
        let size = match own {
            Some(blob) => Some(blob.size()),
            None => self.cluster.lease(at, digest).await?,
        };
        if size.is_some() {
            self.blob_store.lease(digest, &name, now).await?;
        }
        Ok(size)
    }
}

async fn handle(State((registry, scheme)): State<(Arc<Registry>, Scheme)>, request: Request) -> Response {
    let (parts, body) = request.into_parts();
    let challenge = login::challenge(&parts, &scheme);
    let mut response = registry.respond(parts, body).await.unwrap_or_else(RegistryError::into_response);
    if response.status() == StatusCode::UNAUTHORIZED {
        response.headers_mut().insert(header::WWW_AUTHENTICATE, challenge);
    }
    response
}

fn required_action(method: &Method, thing: &Resource) -> Action {
    match (method, thing) {
        (_, Resource::Upload(_)) => Action::Push,
        (&Method::GET | &Method::HEAD, _) => Action::Pull,
        (&Method::DELETE, _) => Action::Delete,
        _ => Action::Push,
    }
}

fn unsupported() -> RegistryError {
    RegistryError::new(StatusCode::METHOD_NOT_ALLOWED, "UNSUPPORTED", "this method is not supported for this resource")
}
