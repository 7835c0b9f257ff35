//! A client for the Docker daemon of this host. Requests name no API version, because no version is
//! accepted by both old and new daemons.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, Result, anyhow, ensure};
use base64::Engine as _;
use bytes::Bytes;
use http::Response;
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::Incoming;
use hyper_util::rt::TokioIo;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::net::UnixStream;

const SOCKET: &str = "/run/docker.sock";
/// The maximum size of a JSON response.
const MAX_RESPONSE_BYTES: usize = 32 << 20;
/// How long Docker may take for a read, and for a change, such as a stop with a long grace period.
const READ_TIMEOUT: Duration = Duration::from_secs(30);
const CHANGE_TIMEOUT: Duration = Duration::from_secs(600);

pub(super) type Body = UnsyncBoxBody<Bytes, io::Error>;

/// The status and the JSON body of a response.
#[derive(Serialize, Deserialize)]
pub(crate) struct DockerResponse {
    pub(crate) status: u16,
    pub(crate) body: Value,
}

/// Returns whether the host has Docker's socket. Some users link that path to the cluster's own socket.
pub(super) fn is_installed() -> bool {
    Path::new(SOCKET).canonicalize().is_ok_and(|path| !path.with_file_name("api.sock").exists())
}

pub(super) async fn call(method: &str, path: &str, body: &Value) -> Result<DockerResponse> {
    let exchange = async {
        let bytes = if body.is_null() { Bytes::new() } else { body.to_string().into() };
        let response = send(method, path, "application/json", Full::new(bytes).map_err(io::Error::other).boxed_unsync()).await?;
        let status = response.status().as_u16();
        let bytes = read(response).await?;
        Ok(DockerResponse { status, body: serde_json::from_slice(&bytes).unwrap_or_default() })
    };
    let limit = if method == "GET" { READ_TIMEOUT } else { CHANGE_TIMEOUT };
    tokio::time::timeout(limit, exchange).await.map_err(|_| anyhow!("Docker did not respond within {} s", limit.as_secs()))?
}

/// Returns the attributes of the containers that exit with an error from `earlier` before now until `period` after.
pub(super) async fn watch_crashes(earlier: Duration, period: Duration) -> Result<Vec<Value>> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH)?;
    let [since, until] = [now.saturating_sub(earlier), now + period].map(|time| format!("{}.{:09}", time.as_secs(), time.subsec_nanos()));
    let filters = crate::json::encode(r#"{"type":["container"],"event":["die"]}"#);
    let path = format!("/events?since={since}&until={until}&filters={filters}");
    let exchange = async { read(transfer("GET", &path, Body::default()).await?).await };
    let bytes = tokio::time::timeout(period + READ_TIMEOUT, exchange).await.context("Docker did not end its list of events")??;
    let events: Vec<Value> = serde_json::Deserializer::from_slice(&bytes).into_iter().collect::<Result<_, _>>()?;
    Ok(events.into_iter().map(|mut event| event["Actor"]["Attributes"].take()).filter(|it| it["exitCode"] != "0").collect())
}

pub(super) async fn write_secrets(container: &str, files: &BTreeMap<String, String>) -> Result<()> {
    let mut archive = tar::Builder::new(Vec::new());
    for (path, content) in files {
        let (content, mut header) = (base64::engine::general_purpose::STANDARD.decode(content)?, tar::Header::new_gnu());
        header.set_size(content.len() as u64);
        header.set_mode(0o444);
        archive.append_data(&mut header, path.trim_start_matches('/'), &content[..])?;
    }
    let body = Full::new(Bytes::from(archive.into_inner()?)).map_err(io::Error::other).boxed_unsync();
    let path = format!("/containers/{container}/archive?path=/");
    tokio::time::timeout(READ_TIMEOUT, transfer("PUT", &path, body)).await.context("Docker did not accept the secrets")?.map(drop)
}

/// Sends a tar archive, or requests a stream. Fails unless Docker reports success.
pub(super) async fn transfer(method: &str, path: &str, body: Body) -> Result<Response<Incoming>> {
    let response = send(method, path, "application/x-tar", body).await?;
    ensure!(response.status().is_success(), "Docker responded: {}", String::from_utf8_lossy(&read(response).await?).trim());
    Ok(response)
}

pub(super) async fn read(response: Response<Incoming>) -> Result<Bytes> {
    let body = Limited::new(response.into_body(), MAX_RESPONSE_BYTES).collect().await;
    Ok(body.map_err(|error| anyhow!("cannot read Docker's response: {error}"))?.to_bytes())
}

async fn send(method: &str, path: &str, kind: &str, body: Body) -> Result<Response<Incoming>> {
    let stream = UnixStream::connect(SOCKET).await.with_context(|| format!("Docker is not running at {SOCKET}"))?;
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    cluster_async::spawn(connection);
    let request = http::Request::builder().method(method).uri(path).header("host", "docker").header("content-type", kind).body(body)?;
    sender.send_request(request).await.context("the connection to Docker broke")
}
