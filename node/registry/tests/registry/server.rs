//! A test registry on an ephemeral port, with methods for sending requests to it.

use std::future::ready;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::SystemTime;

use cluster_registry::{Algorithm, BlobStore, Clock, Digest, Registry, listener, peers};
use cluster_types::time::Timestamp;
use http::uri::Scheme;
use http::{HeaderMap, Method, StatusCode, header};
use reqwest::{Body, Client};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::task::AbortHandle;

use crate::memory::MemoryCluster;

pub(crate) const MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";
pub(crate) const INDEX: &str = "application/vnd.oci.image.index.v1+json";

/// A running registry that stops when dropped.
pub(crate) struct Server {
    /// `http://127.0.0.1:PORT`
    pub(crate) url: String,
    pub(crate) blob_store: Arc<BlobStore>,
    pub(crate) cluster: Arc<MemoryCluster>,
    pub(crate) client: Client,
    /// The offset of the registry's clock in milliseconds.
    ahead: Arc<AtomicU64>,
    served: AbortHandle,
    _directory: TempDir,
}

/// A fully buffered response.
#[derive(Debug)]
pub(crate) struct TestResponse {
    pub(crate) status: StatusCode,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Vec<u8>,
}

impl Server {
    pub(crate) async fn start() -> Self {
        Self::with(MemoryCluster::default(), tempfile::tempdir().unwrap()).await
    }

    pub(crate) async fn with(cluster: MemoryCluster, directory: TempDir) -> Self {
        let ahead = Arc::<AtomicU64>::default();
        let (blob_store, cluster) = (Arc::new(BlobStore::open(directory.path()).unwrap()), Arc::new(cluster));
        let lead = Arc::clone(&ahead);
        let clock: Clock =
            Arc::new(move || Timestamp(Timestamp::from_unix(SystemTime::UNIX_EPOCH.elapsed().unwrap()).0 + lead.load(Ordering::Relaxed)));
        let registry = Arc::new(Registry::new(Arc::clone(&blob_store), cluster.clone(), Arc::clone(&clock)));
        let routes = registry.routes(Scheme::HTTP).merge(peers::routes(
            Arc::clone(&blob_store),
            Box::new(|_, _| Box::pin(async { Err("there is no external registry".to_owned()) })),
            clock,
        ));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let served = tokio::spawn(listener::serve(listener, move |stream| ready(Ok((stream, routes.clone()))))).abort_handle();
        Self { url, blob_store, cluster, client: Client::new(), ahead, served, _directory: directory }
    }

    /// Advances the clock and runs garbage collection.
    pub(crate) async fn advance_minutes(&self, minutes: u64) {
        let ahead = self.ahead.fetch_add(minutes * 60_000, Ordering::Relaxed) + minutes * 60_000;
        let now = Timestamp(Timestamp::from_unix(SystemTime::UNIX_EPOCH.elapsed().unwrap()).0 + ahead);
        let (blob_store, cluster) = (Arc::clone(&self.blob_store), Arc::clone(&self.cluster));
        tokio::task::spawn_blocking(move || blob_store.collect_garbage(|digest| cluster.needs(digest), now)).await.unwrap().unwrap();
    }

    /// Sends a request to a path, such as the `Location` of an earlier response.
    pub(crate) async fn send(&self, method: Method, path: &str, headers: &[(&str, &str)], body: impl Into<Body>) -> TestResponse {
        let mut request = self.client.request(method, format!("{}{path}", self.url)).body(body);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let response = request.send().await.unwrap();
        let (status, headers) = (response.status(), response.headers().clone());
        TestResponse { status, headers, body: response.bytes().await.unwrap().to_vec() }
    }

    pub(crate) async fn get(&self, path: &str) -> TestResponse {
        self.send(Method::GET, path, &[], "").await
    }

    pub(crate) async fn head(&self, path: &str) -> TestResponse {
        self.send(Method::HEAD, path, &[], "").await
    }

    pub(crate) async fn delete(&self, path: &str) -> TestResponse {
        self.send(Method::DELETE, path, &[], "").await
    }

    /// Pushes a blob in one request.
    pub(crate) async fn push(&self, repository: &str, content: &[u8]) -> Digest {
        let digest = Digest::of(Algorithm::Sha256, content);
        let answer = self.send(Method::POST, &format!("/v2/{repository}/blobs/uploads/?digest={digest}"), &[], content.to_vec()).await;
        assert_eq!(answer.status, StatusCode::CREATED, "{answer:?}");
        digest
    }

    pub(crate) async fn put(&self, repository: &str, reference: &str, media_type: &str, manifest: &Value) -> TestResponse {
        let path = format!("/v2/{repository}/manifests/{reference}");
        self.send(Method::PUT, &path, &[("content-type", media_type)], manifest.to_string()).await
    }

    /// Pushes an image of one layer under a tag.
    pub(crate) async fn push_image(&self, repository: &str, tag: &str, layer: &[u8]) -> Digest {
        let manifest = image(&descriptor(&self.push(repository, b"{}").await, 2), &[(&self.push(repository, layer).await, layer.len())]);
        let answer = self.put(repository, tag, MANIFEST, &manifest).await;
        assert_eq!(answer.status, StatusCode::CREATED, "{answer:?}");
        answer.digest()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.served.abort();
    }
}

impl TestResponse {
    pub(crate) fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", |value| value.to_str().unwrap())
    }

    pub(crate) fn location(&self) -> &str {
        self.header(header::LOCATION.as_str())
    }

    pub(crate) fn digest(&self) -> Digest {
        self.header("docker-content-digest").parse().unwrap()
    }

    pub(crate) fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap()
    }

    /// Returns the error code in the response body.
    pub(crate) fn code(&self) -> String {
        self.json()["errors"][0]["code"].as_str().unwrap().to_owned()
    }

    /// Returns the status and the error code.
    pub(crate) fn status_and_code(&self) -> (u16, String) {
        (self.status.as_u16(), self.code())
    }
}

pub(crate) fn descriptor(digest: &Digest, size: usize) -> Value {
    json!({ "mediaType": "application/vnd.oci.image.config.v1+json", "digest": digest.to_string(), "size": size })
}

pub(crate) fn image(config: &Value, layers: &[(&Digest, usize)]) -> Value {
    let layers: Vec<Value> = layers
        .iter()
        .map(|(digest, size)| json!({ "mediaType": "application/vnd.oci.image.layer.v1.tar", "digest": digest.to_string(), "size": size }))
        .collect();
    json!({ "schemaVersion": 2, "mediaType": MANIFEST, "config": config, "layers": layers })
}
