//! A small mock HTTP server whose responses, including invalid ones, are defined by the test.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use cluster_oci::Digest;
use serde_json::json;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

use crate::fixture::ImageBlobs;
use crate::store::StoreConfig;

/// A received request.
#[derive(Debug, Clone, Default)]
pub(super) struct Request {
    pub(super) method: String,
    /// The first byte of a `Range` header.
    pub(super) from: Option<usize>,
    pub(super) body: Vec<u8>,
    pub(super) path: String,
    pub(super) authorization: Option<String>,
}

/// A response to send.
#[derive(Debug, Clone, Default)]
pub(super) struct Reply {
    pub(super) status: u16,
    pub(super) headers: Vec<(&'static str, String)>,
    pub(super) body: Vec<u8>,
    /// The number of bytes that are included in `Content-Length` but never sent.
    pub(super) withheld: usize,
    /// Whether to send the body one byte at a time, with long pauses.
    pub(super) drips: bool,
}

pub(super) fn ok(body: impl Into<Vec<u8>>) -> Reply {
    Reply { status: 200, body: body.into(), ..Reply::default() }
}

pub(super) fn status(status: u16) -> Reply {
    Reply { status, ..Reply::default() }
}

pub(super) fn challenge(header: &str) -> Reply {
    Reply { status: 401, headers: vec![("WWW-Authenticate", header.to_owned())], ..Reply::default() }
}

pub(super) struct Server {
    pub(super) address: String,
    requests: Arc<Mutex<Vec<Request>>>,
    task: tokio::task::JoinHandle<()>,
}

impl Drop for Server {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Server {
    pub(super) async fn start(answer: impl Fn(&Request) -> Reply + Send + Sync + 'static) -> Self {
        Self::start_with(None, answer).await
    }

    pub(super) async fn start_with(tls: Option<TlsAcceptor>, answer: impl Fn(&Request) -> Reply + Send + Sync + 'static) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let requests = Arc::new(Mutex::new(Vec::new()));
        let (seen, answer) = (Arc::clone(&requests), Arc::new(answer));
        let task = tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let (seen, answer, tls) = (Arc::clone(&seen), Arc::clone(&answer), tls.clone());
                tokio::spawn(async move {
                    match tls {
                        None => serve(stream, &seen, &*answer).await,
                        Some(tls) => serve(tls.accept(stream).await.ok()?, &seen, &*answer).await,
                    }
                });
            }
        });
        Self { address, requests, task }
    }

    pub(super) fn requests(&self) -> Vec<Request> {
        self.requests.lock().unwrap().clone()
    }

    /// Counts the requests whose path contains `part`.
    pub(super) fn count(&self, part: &str) -> usize {
        self.requests().iter().filter(|request| request.path.contains(part)).count()
    }

    /// Counts the manifest requests with this method.
    pub(super) fn manifests(&self, method: &str) -> usize {
        self.requests().iter().filter(|request| request.method == method && request.path.contains("/manifests/")).count()
    }

    /// Returns a store configuration that allows plain HTTP to this server.
    pub(super) fn config(&self) -> StoreConfig {
        StoreConfig { insecure: vec![self.address.clone()], retry_pause: std::time::Duration::from_millis(1), ..StoreConfig::default() }
    }

    /// Returns a reference to `web` on this server. `suffix` is `:tag` or `@digest`.
    pub(super) fn image(&self, suffix: &str) -> cluster_types::ImageRef {
        format!("{}/web{suffix}", self.address).parse().unwrap()
    }
}

async fn read_request(stream: impl AsyncRead + Unpin) -> Option<Request> {
    let mut lines = BufReader::new(stream).lines();
    let first = lines.next_line().await.ok()??;
    let (method, rest) = first.split_once(' ')?;
    let mut request = Request { method: method.to_owned(), path: rest.split(' ').next()?.to_owned(), ..Request::default() };
    while let Some((name, value)) = lines.next_line().await.ok()??.split_once(": ") {
        match name.to_ascii_lowercase().as_str() {
            "authorization" => request.authorization = Some(value.to_owned()),
            "range" => request.from = value.trim_start_matches("bytes=").trim_end_matches('-').parse().ok(),
            "content-length" => request.body = vec![0; value.parse().ok()?],
            _ => {}
        }
    }
    lines.into_inner().read_exact(&mut request.body).await.ok()?;
    Some(request)
}

async fn serve(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    seen: &Mutex<Vec<Request>>,
    answer: &(dyn Fn(&Request) -> Reply + Send + Sync),
) -> Option<()> {
    let request = read_request(&mut stream).await?;
    seen.lock().unwrap().push(request.clone());
    let mut reply = answer(&request);
    if request.method == "HEAD" {
        reply.withheld += std::mem::take(&mut reply.body).len();
    }
    let mut text = format!("HTTP/1.1 {} x\r\nConnection: close\r\nContent-Length: {}\r\n", reply.status, reply.body.len() + reply.withheld);
    for (key, value) in &reply.headers {
        text += &format!("{key}: {value}\r\n");
    }
    text += "\r\n";
    if reply.drips {
        stream.write_all(text.as_bytes()).await.ok()?;
        for byte in reply.body {
            tokio::time::sleep(std::time::Duration::from_millis(100)).await;
            stream.write_all(&[byte]).await.ok()?;
        }
        return Some(());
    }
    stream.write_all(&[text.as_bytes(), &reply.body].concat()).await.ok()?;
    stream.shutdown().await.ok()
}

/// Returns the handler of a well-behaved registry that serves one image under every tag.
pub(super) fn registry(pieces: &ImageBlobs) -> impl Fn(&Request) -> Reply + Send + Sync + Clone + use<> {
    let blobs: HashMap<_, _> =
        pieces.blobs.iter().chain([&pieces.manifest]).map(|blob| (Digest::sha256(blob).to_string(), blob.clone())).collect();
    let manifest = pieces.manifest.clone();
    move |request| {
        let last = request.path.split('?').next().and_then(|path| path.rsplit('/').next()).unwrap_or_default();
        match blobs.get(last) {
            Some(blob) => ok(blob.clone()),
            None if request.path.contains("/manifests/sha256:") || request.path.contains("/blobs/") => status(404),
            None if last == "missing" => {
                Reply { status: 404, body: json!({"errors": [{"code": "MANIFEST_UNKNOWN"}]}).to_string().into(), ..Reply::default() }
            }
            None => Reply { headers: vec![("Docker-Content-Digest", Digest::sha256(&manifest).to_string())], ..ok(manifest.clone()) },
        }
    }
}
