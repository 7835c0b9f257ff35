//! The OCI distribution API, as used by Docker, Podman, containerd and other clients. It serves
//! this node's blob store and the cluster's metadata, and has no state of its own. Blobs are
//! streamed.
//!
//! Unauthenticated clients can reach it, so each request is authorized before its body is read, and
//! names are validated before use.

mod blobs;
mod call;
pub(crate) mod content;
pub(crate) mod fault;
mod lists;
mod login;
mod manifests;
mod range;
mod route;
mod uploads;

use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use cluster_types::time::Timestamp;
use http::request::Parts;
use http::uri::Scheme;
use http::{Method, StatusCode, header};
use tokio::sync::Semaphore;

use crate::cluster::{Act, Cluster, Repository};
use crate::depot::{Blob, Depot};
use crate::digest::Digest;
use call::Call;
use fault::Fault;
use route::{Route, Thing};

/// Returns the current time.
pub type Clock = Arc<dyn Fn() -> Timestamp + Send + Sync>;

/// The maximum number of requests that buffer a manifest in memory at once. Further requests wait.
const READERS: usize = 16;

/// The distribution API server.
pub struct Registry {
    depot: Arc<Depot>,
    cluster: Arc<dyn Cluster>,
    clock: Clock,
    readers: Semaphore,
}

impl Registry {
    /// Creates a registry on top of a blob store and a cluster.
    #[must_use]
    pub fn new(depot: Arc<Depot>, cluster: Arc<dyn Cluster>, clock: Clock) -> Self {
        Self { depot, cluster, clock, readers: Semaphore::new(READERS) }
    }

    /// Returns the routes under `/v2/`. `scheme` is the URL scheme that clients use to reach them.
    pub fn routes(self: &Arc<Self>, scheme: Scheme) -> Router {
        Router::new().fallback(answer).with_state((Arc::clone(self), scheme))
    }

    async fn respond(&self, parts: Parts, body: Body) -> Result<Response, Fault> {
        if parts.headers.contains_key(header::ORIGIN) {
            // Otherwise a web page in a browser on this host could push over loopback without
            // logging in.
            return Err(Fault::new(StatusCode::FORBIDDEN, "DENIED", "requests from web browsers are not allowed"));
        }
        let call = Call::read(parts)?;
        match Route::read(&call.path)? {
            Route::Version => self.version(&call).await,
            Route::Token => self.token(&call).await,
            Route::Catalog => self.catalog(&call).await,
            Route::Of(name, thing) => {
                let at = call.repository(name)?;
                self.cluster.admit(&call.caller, Some(&at), act(&call.parts.method, &thing)).await?;
                match thing {
                    Thing::Blob(digest) => self.blob(&call, &at, &digest).await,
                    Thing::Uploads => self.begin(&call, &at, body).await,
                    Thing::Upload(upload) => self.upload(&call, &at, &upload, body).await,
                    Thing::Manifest(wanted) => self.manifest(&call, &at, &wanted, body).await,
                    Thing::Tags => self.tags(&call, &at).await,
                    Thing::Referrers(digest) => self.referrers(&call, &at, &digest).await,
                }
            }
        }
    }

    /// Handles the API version check, which also tests the caller's credentials. A client only
    /// sends its password if this request is challenged.
    async fn version(&self, call: &Call) -> Result<Response, Fault> {
        call.only(&[Method::GET, Method::HEAD])?;
        self.cluster.admit(&call.caller, None, Act::Enter).await?;
        Ok(([("docker-distribution-api-version", "registry/2.0")], content::json(&serde_json::json!({}))).into_response())
    }

    /// Opens a blob that belongs to a repository, either through a lease or through a manifest.
    async fn open(&self, at: &Repository, digest: &Digest) -> Result<Option<Blob>, Fault> {
        if self.depot.is_held(digest, &at.to_string(), (self.clock)())
            && let Some(blob) = self.depot.read(digest).await?
        {
            return Ok(Some(blob));
        }
        match self.cluster.fetch(at, digest).await? {
            Some(_) => Ok(self.depot.read(digest).await?),
            None => Ok(None),
        }
    }

    /// Returns the size of a repository's blob and leases it for an hour, because the client will
    /// then skip uploading it.
    async fn hold(&self, at: &Repository, digest: &Digest) -> Result<Option<u64>, Fault> {
        let (name, now) = (at.to_string(), (self.clock)());
        let own = if self.depot.is_held(digest, &name, now) { self.depot.read(digest).await? } else { None };
        let size = match own {
            Some(blob) => Some(blob.size()),
            None => self.cluster.hold(at, digest).await?,
        };
        if size.is_some() {
            self.depot.hold(digest, &name, now).await?;
        }
        Ok(size)
    }
}

async fn answer(State((registry, scheme)): State<(Arc<Registry>, Scheme)>, request: Request) -> Response {
    let (parts, body) = request.into_parts();
    let challenge = login::challenge(&parts, &scheme);
    let mut response = registry.respond(parts, body).await.unwrap_or_else(Fault::into_response);
    if response.status() == StatusCode::UNAUTHORIZED {
        response.headers_mut().insert(header::WWW_AUTHENTICATE, challenge);
    }
    response
}

fn act(method: &Method, thing: &Thing) -> Act {
    match (method, thing) {
        (_, Thing::Upload(_)) => Act::Push,
        (&Method::GET | &Method::HEAD, _) => Act::Pull,
        (&Method::DELETE, _) => Act::Delete,
        _ => Act::Push,
    }
}

fn unsupported() -> Fault {
    Fault::new(StatusCode::METHOD_NOT_ALLOWED, "UNSUPPORTED", "this method is not supported for this resource")
}
