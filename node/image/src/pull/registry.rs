//! Sends OCI distribution requests for one image to one registry, and handles authorization,
//! redirects and retries.
//!
//! Credentials are sent only to the origin that requested them, never to another origin after a
//! redirect. Response sizes are limited.

mod auth;

use std::collections::HashMap;
use std::sync::{Mutex, OnceLock};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use cluster_types::{DEFAULT_REGISTRY, ImageRef};
use reqwest::header::{CONTENT_LENGTH, CONTENT_TYPE, HeaderName, LOCATION, RETRY_AFTER};
use reqwest::{Body, Method, RequestBuilder, Response, StatusCode, Url};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::client::{self, Client, NOT_TLS_ERROR, authority, error_chain};
use super::retry::{self, Failure};
use super::trust::Trust;
use super::{Credentials, LoginProvider};
use crate::error::ImageError;
use crate::store::{Inner, StoreConfig};
use auth::Authorization;

/// The maximum number of consecutive redirects.
const MAX_REDIRECTS: usize = 5;
/// The maximum number of bytes read from an error response, and the maximum number of characters
/// shown.
const MAX_ERROR_BYTES: usize = 8 << 10;
const MAX_ERROR_CHARS: usize = 600;

/// The registry client of one pull or push.
pub(super) struct Registry {
    client: Client,
    /// The URL before `/v2/`.
    base: Url,
    /// The registry's `host[:port]`, used in messages and to look up credentials.
    name: String,
    image: ImageRef,
    /// Whether the registry's identity is verified by TLS.
    is_verified: bool,
    is_own: bool,
    is_push: bool,
    /// The upstream registry, if this one acts as a mirror.
    mirrored: Option<String>,
    /// The credentials that the caller passed, and the provider of stored credentials.
    credentials: Option<Credentials>,
    logins: Option<LoginProvider>,
    pub(super) config: StoreConfig,
    /// The time after the first attempt during which a request may be retried.
    retry_window: Duration,
    /// The most recent authorization for each origin.
    authorizations: Mutex<HashMap<String, Authorization>>,
    /// Whether an unknown token server may be accepted, and the server that was accepted.
    may_learn: bool,
    learned: OnceLock<String>,
}

/// A request that can be retried.
pub(super) struct Request {
    method: Method,
    url: Url,
    headers: Vec<(HeaderName, String)>,
    body: Option<Bytes>,
}

impl Request {
    pub(super) fn header(mut self, name: HeaderName, value: impl Into<String>) -> Self {
        self.headers.push((name, value.into()));
        self
    }

    pub(super) fn body(self, body: Bytes) -> Self {
        Self { body: Some(body), ..self }
    }
}

impl Registry {
    /// Creates a client for the external registry in the image's name.
    pub(super) async fn external(inner: &Inner, image: ImageRef, credentials: Option<Credentials>) -> Result<Self, ImageError> {
        let name = image.registry.clone();
        let host = if name == DEFAULT_REGISTRY { "registry-1.docker.io" } else { name.as_str() };
        let mut registry = Self { credentials, ..Self::at(inner, parse(&format!("https://{host}"), &name)?, name.clone(), image).await? };
        let (client, ping) = (&registry.client, registry.url(""));
        if if registry.is_verified { client.is_plain_loopback(ping).await } else { client.needs_plain_http(ping).await } {
            (registry.base, registry.is_verified) = (parse(&format!("http://{host}"), &name)?, false);
        }
        Ok(registry)
    }

    /// Creates a client for a mirror of the image's registry. A mirror only receives credentials
    /// that are stored under its own name.
    pub(super) async fn mirror(inner: &Inner, url: &Url, image: ImageRef) -> Result<Self, ImageError> {
        let mirrored = Some(image.registry.clone());
        Ok(Self { mirrored, ..Self::at(inner, url.clone(), authority(url), image).await? })
    }

    /// Creates a client for this host's registry, which uses plain HTTP and receives no stored
    /// credentials.
    pub(super) async fn local(inner: &Inner, image: ImageRef, credentials: Option<Credentials>) -> Result<Self, ImageError> {
        let (base, name) = (parse(&format!("http://{}", image.registry), &image.registry)?, image.registry.clone());
        let client = client::for_registry(inner, &name, Trust::PlainHttp).await?;
        Ok(Self { is_own: true, credentials, logins: None, ..Self::new(inner, client, base, name, image) })
    }

    async fn at(inner: &Inner, base: Url, name: String, image: ImageRef) -> Result<Self, ImageError> {
        let is_insecure = inner.config.insecure.contains(&name) || client::is_insecure(&inner.config.insecure, &base);
        let client = client::for_registry(inner, &name, if is_insecure { Trust::Unverified } else { Trust::Verified }).await?;
        Ok(Self { is_verified: !is_insecure && base.scheme() == "https", ..Self::new(inner, client, base, name, image) })
    }

    fn new(inner: &Inner, client: Client, base: Url, name: String, image: ImageRef) -> Self {
        Self {
            client,
            base,
            name,
            image,
            is_verified: false,
            is_own: false,
            is_push: false,
            mirrored: None,
            credentials: None,
            logins: inner.logins.get().cloned(),
            config: inner.config.clone(),
            retry_window: Duration::ZERO,
            authorizations: Mutex::default(),
            may_learn: false,
            learned: OnceLock::new(),
        }
    }

    pub(super) fn for_push(self) -> Self {
        Self { is_push: true, ..self }
    }

    /// Uses this registry as a mirror of `registry`.
    pub(super) fn in_place_of(self, registry: &str) -> Self {
        Self { mirrored: Some(registry.to_owned()), ..self }
    }

    /// Retries failed requests for this long. By default, each request is sent once.
    pub(super) fn retrying_for(self, retry_window: Duration) -> Self {
        Self { retry_window, ..self }
    }

    pub(super) fn is_local(&self) -> bool {
        self.is_own
    }

    pub(super) fn image(&self) -> &ImageRef {
        &self.image
    }

    fn url(&self, path: &str) -> Url {
        let mut url = self.base.clone();
        url.set_path(&format!("{}/v2/{path}", self.base.path().trim_end_matches('/')));
        url
    }

    /// Creates a request for `path` within the image's repository.
    pub(super) fn request(&self, method: Method, path: &str) -> Request {
        let mut url = self.url(&format!("{}/{path}", self.image.repository));
        url.set_query(self.mirrored.as_ref().map(|registry| format!("ns={registry}")).as_deref());
        Request { method, url, headers: Vec::new(), body: None }
    }

    /// Checks the credentials. Returns the token server if it was only accepted because of
    /// `may_learn`.
    pub(super) async fn check_login(mut self, may_learn: bool) -> Result<Option<String>, ImageError> {
        self.may_learn = may_learn;
        let request = Request { method: Method::GET, url: self.url(""), headers: Vec::new(), body: None };
        self.call(&request).await?;
        Ok(self.learned.into_inner())
    }

    /// Sends a request, with retries.
    pub(super) async fn call(&self, request: &Request) -> Result<Response, ImageError> {
        self.retry(|| self.attempt(request)).await
    }

    /// Sends a request, with retries, and reads a response body of at most `limit` bytes. `what`
    /// describes the body in errors.
    pub(super) async fn read(&self, request: &Request, what: &str, limit: u64) -> Result<Vec<u8>, ImageError> {
        self.retry(|| self.read_once(request, what, limit)).await
    }

    pub(super) async fn read_once(&self, request: &Request, what: &str, limit: u64) -> Result<Vec<u8>, Failure> {
        self.body(self.attempt(request).await?, what, limit).await
    }

    /// Runs `attempt` with retries. If a retry gets no response, the earlier error is kept, so that
    /// an error response is not reported as "cannot be reached".
    async fn retry<T, F: Future<Output = Result<T, Failure>>>(&self, attempt: impl Fn() -> F) -> Result<T, ImageError> {
        let started = Instant::now();
        let mut failure = match timeout(self.config.stall_timeout, attempt()).await.map_err(|_| self.stall_error())? {
            Ok(done) => return Ok(done),
            Err(failure) => failure,
        };
        for attempts in 1.. {
            let pause = failure.backoff(attempts, self.config.retry_pause);
            let Some(pause) = pause.filter(|pause| started.elapsed().saturating_add(*pause) < self.retry_window) else { break };
            tracing::debug!(error = %failure.error, ?pause, "retrying a registry request");
            sleep(pause).await;
            match timeout_at(started + 2 * self.retry_window, attempt()).await {
                Ok(Ok(done)) => return Ok(done),
                Ok(Err(next)) if next.error.is_unreachable() => failure.retry_after = next.retry_after,
                Ok(Err(next)) => failure = next,
                Err(_) => break,
            }
        }
        Err(failure.error)
    }

    /// Sends a request once, following redirects.
    async fn attempt(&self, request: &Request) -> Result<Response, Failure> {
        let mut url = request.url.clone();
        for _ in 0..=MAX_REDIRECTS {
            let response = self.send_authorized(request, &url).await?;
            match self.redirect(&request.method, &response)? {
                Some(next) => url = next,
                None => return self.check(response).await,
            }
        }
        Err(self.failed(format!("it redirected more than {MAX_REDIRECTS} times")).into())
    }

    /// Sends a request to `url`, and repeats it with authorization if the server responds with 401.
    async fn send_authorized(&self, request: &Request, url: &Url) -> Result<Response, Failure> {
        let build = || {
            let builder = self.authorized(request.method.clone(), url.clone());
            let builder = request.headers.iter().fold(builder, |builder, (name, value)| builder.header(name, value));
            request.body.iter().fold(builder, |builder, body| builder.header(CONTENT_LENGTH, body.len()).body(body.clone()))
        };
        let response = self.send(build()).await?;
        if response.status() != StatusCode::UNAUTHORIZED {
            return Ok(response);
        }
        self.authorize(url, response.headers()).await?;
        self.send(build()).await
    }

    async fn send(&self, request: RequestBuilder) -> Result<Response, Failure> {
        request.send().await.map_err(|error| self.connection_failure(error))
    }

    /// Returns the redirect target, if any. Fails on a redirect from HTTPS to HTTP.
    fn redirect(&self, method: &Method, response: &Response) -> Result<Option<Url>, ImageError> {
        let is_read = matches!(*method, Method::GET | Method::HEAD);
        if !matches!((response.status().as_u16(), is_read), (307 | 308, _) | (301..=303, true)) {
            return Ok(None);
        }
        self.location(response).map(Some)
    }

    /// Returns the URL in a response's `Location` header.
    pub(super) fn location(&self, response: &Response) -> Result<Url, ImageError> {
        let url = response.headers().get(LOCATION).and_then(|location| response.url().join(location.to_str().ok()?).ok());
        let url = url.ok_or_else(|| self.failed(format!("it returned {} without a valid Location header", response.status())))?;
        if response.url().scheme() == "https" && url.scheme() != "https" {
            return Err(self.failed("it redirected from HTTPS to plain HTTP; if it is behind a proxy, set X-Forwarded-Proto".to_owned()));
        }
        Ok(url)
    }

    /// Uploads a streaming body, which cannot be retried. The caller sets the timeout.
    pub(super) async fn put(&self, url: Url, body: Body, length: u64) -> Result<(), Failure> {
        let request = self.authorized(Method::PUT, url).header(CONTENT_LENGTH, length).header(CONTENT_TYPE, "application/octet-stream");
        self.check(self.send(request.body(body)).await?).await.map(drop)
    }

    /// Converts an error status into an error that includes the registry's message.
    async fn check(&self, response: Response) -> Result<Response, Failure> {
        match response.status() {
            status if status.is_success() => Ok(response),
            StatusCode::NOT_FOUND => Err(ImageError::NotFound { reference: self.image.to_string() }.into()),
            _ => Err(self.failure("it", response).await),
        }
    }

    async fn failure(&self, subject: &str, mut response: Response) -> Failure {
        let status = response.status();
        let header = response.headers().get(RETRY_AFTER).and_then(|header| header.to_str().ok());
        let wait = header.and_then(|header| retry::retry_after(header, SystemTime::now()));
        let mut bytes = Vec::new();
        while bytes.len() < MAX_ERROR_BYTES
            && let Ok(Some(chunk)) = response.chunk().await
        {
            bytes.extend(chunk);
        }
        let text = error_message(&bytes);
        let mut reason = format!("{subject} returned {status}{}{text}", if text.is_empty() { "" } else { ": " });
        reason.extend(wait.map(|wait| format!(" (retry after {} s)", wait.as_secs())));
        let error = match status {
            StatusCode::UNAUTHORIZED => {
                self.unauthorized(format!("{reason}; check the image name, or log in again: cluster login {}", self.name))
            }
            StatusCode::FORBIDDEN => self.unauthorized(reason),
            _ => self.failed(reason),
        };
        Failure { error, retry_after: retry::is_transient(status).then(|| wait.unwrap_or_default()) }
    }

    async fn body(&self, mut response: Response, what: &str, limit: u64) -> Result<Vec<u8>, Failure> {
        let mut bytes = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(|error| self.connection_failure(error))? {
            if (bytes.len() + chunk.len()) as u64 > limit {
                return Err(self.failed(format!("{what} is larger than {limit} bytes")).into());
            }
            bytes.extend_from_slice(&chunk);
        }
        Ok(bytes)
    }

    /// Converts a transport error. A dropped connection is retried, but a failure to connect is
    /// not, because many clusters have no internet access.
    pub(super) fn connection_failure(&self, error: reqwest::Error) -> Failure {
        let retry_after = (!error.is_connect()).then_some(Duration::ZERO);
        let mut reason = error_chain(error);
        if reason.contains(NOT_TLS_ERROR) {
            reason = "it does not support TLS; to allow plain HTTP, use `cluster daemon --insecure-registry` \
             or set insecure-registry in /etc/cluster/config.toml on each host"
                .to_owned();
        } else if let Some(dir) = self.config.certificate_dirs.first()
            && cluster_trust::is_untrusted(&reason)
        {
            reason += &format!("; to trust its CA, save the CA certificate as {}/{}/ca.crt on each host", dir.display(), self.name);
        }
        Failure { error: self.unreachable(reason), retry_after }
    }

    pub(super) fn stall_error(&self) -> ImageError {
        self.unreachable(format!("the transfer is too slow: less than 64 KiB in {} s", self.config.stall_timeout.as_secs_f32()))
    }

    pub(super) fn unreachable(&self, reason: String) -> ImageError {
        ImageError::Unreachable { registry: self.name.clone(), reason }
    }

    fn unauthorized(&self, reason: String) -> ImageError {
        ImageError::NotAuthorized { action: if self.is_push { "push" } else { "pull" }, reference: self.image.to_string(), reason }
    }

    pub(super) fn failed(&self, reason: String) -> ImageError {
        ImageError::Registry { registry: self.name.clone(), reason }
    }
}

fn parse(url: &str, registry: &str) -> Result<Url, ImageError> {
    Url::parse(url)
        .map_err(|error| ImageError::Registry { registry: registry.to_owned(), reason: format!("its address is invalid: {error}") })
}

/// Returns the messages of a distribution error response, or else the start of the body, without
/// control characters.
fn error_message(body: &[u8]) -> String {
    let json: serde_json::Value = serde_json::from_slice(body).unwrap_or_default();
    let errors = json["errors"].as_array().into_iter().flatten();
    let messages: Vec<&str> = errors.filter_map(|error| error["message"].as_str().or_else(|| error["code"].as_str())).collect();
    let text = if messages.is_empty() { String::from_utf8_lossy(body).into_owned() } else { messages.join("; ") };
    text.trim().chars().take(MAX_ERROR_CHARS).map(|char| if char.is_control() { ' ' } else { char }).collect()
}
