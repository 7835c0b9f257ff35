//! Sends requests to presigned S3 URLs, with retries, and explains the errors of S3 servers.
//!
//! No error contains a URL's query, because the signature in it grants access.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use md5::{Digest as _, Md5};
use reqwest::header::{CONTENT_LENGTH, HeaderMap, RANGE};
use reqwest::{Client, Method, StatusCode, Url};
use tokio::sync::{Notify, OnceCell};
use tokio::time::Instant;

use crate::frame::MAX_FRAME_BYTES;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a request may make no progress. A slow transfer has no other limit.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// The delay before the first retry of a request that failed temporarily, and the longest one.
const FIRST_RETRY_DELAY: Duration = Duration::from_millis(250);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(15);
/// How long a request is retried. It must end well within the lifetime of a presigned URL.
const RETRY_TIMEOUT: Duration = Duration::from_secs(300);
/// How long a request is retried if the server has never been reached, which suggests wrong settings.
const SHORT_RETRY_TIMEOUT: Duration = Duration::from_secs(5);
/// The size of the pieces in which a body is sent, each of which counts as progress.
const PIECE_BYTES: usize = 256 << 10;
const MAX_MESSAGE_CHARS: usize = 200;

/// An HTTP client for presigned URLs.
#[derive(Debug, Clone)]
pub struct Http {
    ca_file: Option<Arc<str>>,
    client: Arc<OnceCell<Client>>,
    has_long_retries: bool,
    /// Whether the server has ever responded.
    was_reached: Arc<AtomicBool>,
}

/// A request to a presigned URL.
#[derive(Debug, Clone)]
pub enum Request {
    /// Reads an object, or a part of it.
    Get(Option<Range<u64>>),
    /// Checks that an object exists.
    Head,
    /// Writes an object that consists of these parts.
    Put(Vec<Bytes>),
    /// Deletes an object.
    Delete,
}

enum Failure {
    /// The reason, and the delay that the server asks for.
    Temporary(String, Option<Duration>),
    Stalled,
    Permanent(String),
}

impl Http {
    /// Creates a client that trusts `ca_certificates`, or the system's certificates if that is empty.
    #[must_use]
    pub fn new(ca_certificates: &str) -> Self {
        let ca_file = Some(ca_certificates).filter(|pem| !pem.is_empty()).map(Arc::from);
        Self { ca_file, client: Arc::default(), has_long_retries: true, was_reached: Arc::default() }
    }

    /// Returns a client that gives up after a few seconds.
    #[must_use]
    pub fn with_short_retries(self) -> Self {
        Self { has_long_retries: false, ..self }
    }

    /// Returns the client, which is built for the first request.
    async fn client(&self) -> Result<&Client, String> {
        let build = async || {
            let tls = cluster_trust::client_config(self.ca_file.as_deref()).await?;
            let builder = Client::builder().user_agent("cluster").connect_timeout(CONNECT_TIMEOUT).tls_backend_preconfigured(tls);
            builder.redirect(reqwest::redirect::Policy::none()).build().map_err(|error| cluster_trust::root_cause(&error))
        };
        self.client.get_or_try_init(build).await
    }

    /// Sends a request and returns the response's body, or `None` if the object does not exist.
    ///
    /// # Errors
    /// Describes the failure for a user.
    pub async fn send(&self, url: &str, request: &Request) -> Result<Option<Bytes>, String> {
        let url = Url::parse(url).map_err(|error| format!("the URL of the S3 server is not valid: {error}"))?;
        let (client, server) = (self.client().await?, url.origin().ascii_serialization());
        let (began, mut delay, mut has_stalled) = (Instant::now(), FIRST_RETRY_DELAY, false);
        loop {
            let (reason, requested) = match self.send_once(client, &url, request).await {
                Ok(body) => return Ok(body),
                Err(Failure::Permanent(reason)) => return Err(format!("the S3 server at {server} {reason}")),
                Err(Failure::Temporary(reason, requested)) => (reason, requested),
                Err(Failure::Stalled) if !std::mem::replace(&mut has_stalled, true) => continue,
                Err(Failure::Stalled) => {
                    return Err(format!("the S3 server at {server} did not respond for {} s", STALL_TIMEOUT.as_secs()));
                }
            };
            let timeout = if self.has_long_retries && self.was_reached.load(Relaxed) { RETRY_TIMEOUT } else { SHORT_RETRY_TIMEOUT };
            let Some(left) = timeout.checked_sub(began.elapsed()) else { return Err(format!("the S3 server at {server} {reason}")) };
            // The jitter keeps parallel requests from returning together.
            tokio::time::sleep(delay.mul_f64(rand::random_range(0.5..1.0)).max(requested.unwrap_or_default()).min(left)).await;
            delay = (delay * 2).min(MAX_RETRY_DELAY);
        }
    }

    async fn send_once(&self, client: &Client, url: &Url, request: &Request) -> Result<Option<Bytes>, Failure> {
        let progress = Arc::new(Notify::new());
        let stalled = async { while tokio::time::timeout(STALL_TIMEOUT, progress.notified()).await.is_ok() {} };
        let (status, headers, body) = tokio::select! {
            response = Self::exchange(client, url, request, &progress) => response?,
            () = stalled => return Err(Failure::Stalled),
        };
        self.was_reached.store(true, Relaxed);
        match request {
            Request::Get(Some(range)) if status.is_success() && body.len() as u64 != range.end - range.start => {
                Err(Failure::Permanent(format!("returned the wrong number of bytes of {}, so that file is damaged", url.path())))
            }
            _ if status.is_success() => Ok(Some(body)),
            Request::Put(_) => Err(explain(status, &headers, &body)),
            _ if status == StatusCode::NOT_FOUND && element(&body, "Code") != "NoSuchBucket" => Ok(None),
            _ => Err(explain(status, &headers, &body)),
        }
    }

    async fn exchange(
        client: &Client,
        url: &Url,
        request: &Request,
        progress: &Arc<Notify>,
    ) -> Result<(StatusCode, HeaderMap, Bytes), Failure> {
        let start = |method| client.request(method, url.clone());
        let request = match request {
            Request::Get(None) => start(Method::GET),
            Request::Get(Some(range)) => start(Method::GET).header(RANGE, format!("bytes={}-{}", range.start, range.end.saturating_sub(1))),
            Request::Head => start(Method::HEAD),
            Request::Delete => start(Method::DELETE),
            Request::Put(parts) => {
                // A bucket with Object Lock accepts no upload without a checksum.
                let checksum = BASE64_STANDARD.encode(parts.iter().fold(Md5::new(), |sum, part| sum.chain_update(part)).finalize());
                let length = parts.iter().map(Bytes::len).sum::<usize>();
                start(Method::PUT).header(CONTENT_LENGTH, length).header("content-md5", checksum).body(body(parts, progress))
            }
        };
        let mut response = request.send().await.map_err(explain_connection)?;
        let mut body =
            Vec::with_capacity(response.content_length().and_then(|length| usize::try_from(length).ok()).unwrap_or(0).min(MAX_FRAME_BYTES));
        while let Some(chunk) = response.chunk().await.map_err(explain_connection)? {
            if body.len() + chunk.len() > MAX_FRAME_BYTES {
                return Err(Failure::Permanent(format!("sent more than the limit of {MAX_FRAME_BYTES} bytes for one request")));
            }
            body.extend_from_slice(&chunk);
            progress.notify_one();
        }
        Ok((response.status(), std::mem::take(response.headers_mut()), body.into()))
    }
}

fn body(parts: &[Bytes], progress: &Arc<Notify>) -> reqwest::Body {
    let pieces: Vec<Bytes> = parts.iter().flat_map(|part| part.chunks(PIECE_BYTES).map(|piece| part.slice_ref(piece))).collect();
    let progress = Arc::clone(progress);
    let pieces = pieces.into_iter().inspect(move |_| progress.notify_one()).map(Ok::<_, std::io::Error>);
    reqwest::Body::wrap_stream(futures::stream::iter(pieces))
}

/// Describes a connection that failed.
fn explain_connection(error: reqwest::Error) -> Failure {
    match cluster_trust::root_cause(&error.without_url()) {
        reason if cluster_trust::is_untrusted(&reason) => {
            Failure::Permanent(format!("has a certificate that is not trusted: name its CA certificate with --ca-file ({reason})"))
        }
        reason => Failure::Temporary(format!("cannot be reached: {reason}"), None),
    }
}

/// Describes an error response.
fn explain(status: StatusCode, headers: &HeaderMap, body: &[u8]) -> Failure {
    let header = |name: &str| headers.get(name).and_then(|value| value.to_str().ok()).filter(|text| text.len() <= MAX_MESSAGE_CHARS);
    let region = header("x-amz-bucket-region").map(|region| format!("expects another region: use --region {region}"));
    let (code, message) = (element(body, "Code"), element(body, "Message"));
    let details = [status.as_str(), &code, &message].into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>().join(" ");
    let mentions = |word: &str| details.to_lowercase().contains(word);
    let meaning = match code.as_str() {
        "NoSuchBucket" => "has no such bucket: create the bucket, or correct its name",
        "RequestTimeTooSkewed" => "rejected the request because of its time: correct the clocks",
        _ if mentions("request has expired") || mentions("not valid yet") => "rejected the request because of its time: correct the clocks",
        _ if ["virtual host", "virtual-host", "secondleveldomain", "pathstyle"].into_iter().any(mentions) => {
            "takes the bucket only from the host name: use an endpoint such as https://{bucket}.s3.example.com"
        }
        _ if status == StatusCode::INSUFFICIENT_STORAGE || mentions("quota") || mentions("storagefull") => {
            "is full: free space or raise the bucket's quota"
        }
        _ if status.is_redirection() || mentions("region") || mentions("scope") => {
            region.as_deref().unwrap_or("expects another region: set AWS_REGION or --region")
        }
        _ if [StatusCode::FORBIDDEN, StatusCode::UNAUTHORIZED].contains(&status) => {
            "denied access: check the access key, the secret key and the key's permissions for the bucket"
        }
        _ if status.is_server_error()
            || [StatusCode::TOO_MANY_REQUESTS, StatusCode::REQUEST_TIMEOUT].contains(&status)
            || code == "RequestTimeout" =>
        {
            let delay = header("retry-after").and_then(|seconds| seconds.parse().ok()).map(Duration::from_secs);
            return Failure::Temporary(format!("failed repeatedly, and may be full or overloaded ({details})"), delay);
        }
        _ => "rejected a request",
    };
    Failure::Permanent(format!("{meaning} ({details})"))
}

/// Returns the text of the first XML element with a name, or an empty string.
fn element(body: &[u8], name: &str) -> String {
    let text = String::from_utf8_lossy(body);
    let inside = text.split_once(&format!("<{name}>")).and_then(|(_, rest)| rest.split_once('<')).map_or("", |(inside, _)| inside);
    inside.chars().filter(|c| !c.is_control()).take(MAX_MESSAGE_CHARS).collect()
}
