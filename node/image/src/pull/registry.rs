//! Speaks the distribution protocol to one registry, for one image.
//!
//! It is careful with the password: it goes to the registry itself and to the token servers that are allowed for it, never to whatever
//! host the registry names, never along a redirect, and never over plain HTTP unless the registry is listed for it or on loopback. Answers are read
//! up to a limit. (The reasons why no library does this: docs/decisions, registry client.)

use std::error::Error as _;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use cluster_types::{DEFAULT_REGISTRY, ImageRef};
use reqwest::header::{ACCEPT, AUTHORIZATION, CONTENT_LENGTH, CONTENT_TYPE, HeaderValue, WWW_AUTHENTICATE};
use reqwest::redirect::{Attempt, Policy};
use reqwest::{Body, Client, RequestBuilder, Response, StatusCode, Url};
use serde::Deserialize;
use tokio::time::{Instant, timeout, timeout_at};

use super::challenge::{self, Challenge};
use super::{Credentials, Logins};
use crate::digest::Digest;
use crate::error::ImageError;
use crate::limits::{CONFIG_BYTES, MANIFEST_BYTES};
use crate::store::Inner;

/// Time to reach a host.
const CONNECT: Duration = Duration::from_secs(10);
/// Longest silence in an answer.
const SILENCE: Duration = Duration::from_secs(30);
/// Redirects in a row.
const REDIRECTS: usize = 5;
/// A token server's answer, in bytes.
const TOKEN_BYTES: u64 = 1 << 20;
/// As much of an error's text as is shown.
const ERROR_BYTES: usize = 300;
/// What rustls says of a server that answers in plain HTTP, and of one that hangs up.
const NO_TLS: [&str; 2] = ["InvalidContentType", "tls handshake eof"];
/// Token servers that are known to belong to a registry under another name.
const TOKEN_SERVERS: [(&str, &str); 2] = [(DEFAULT_REGISTRY, "auth.docker.io"), ("registry.gitlab.com", "gitlab.com")];

/// A registry as seen by one pull.
pub(super) struct Registry {
    client: Client,
    /// `https://host:port`
    base: String,
    /// What is wanted of it.
    scope: &'static str,
    /// The registry that it stands in for.
    mirrored: Option<String>,
    plain: bool,
    /// Hosts that may be sent the password.
    trusted: Vec<String>,
    image: ImageRef,
    credentials: Option<Credentials>,
    /// Who else may know some.
    known: Option<Logins>,
    patience: Duration,
    /// What the registry asked for last.
    login: Mutex<Login>,
}

/// What goes with a request.
#[derive(Clone)]
enum Login {
    /// Nothing.
    Anonymous,
    /// Name and password.
    Password(Credentials),
    /// A token, marked as secret.
    Token(HeaderValue),
}

impl Login {
    fn on(self, request: RequestBuilder) -> RequestBuilder {
        match self {
            Self::Anonymous => request,
            Self::Password((name, password)) => request.basic_auth(name, Some(password)),
            Self::Token(token) => request.header(AUTHORIZATION, token),
        }
    }
}

#[derive(Deserialize)]
struct Token {
    token: Option<String>,
    access_token: Option<String>,
}

/// The HTTP client of a store, made when it is first needed.
fn client(inner: &Inner) -> Result<Client, ImageError> {
    if let Some(client) = inner.client.get() {
        return Ok(client.clone());
    }
    let builder = Client::builder().user_agent(concat!("cluster/", env!("CARGO_PKG_VERSION")));
    let builder = builder.connect_timeout(CONNECT).read_timeout(SILENCE).redirect(Policy::custom(follow));
    // This name may be spoken to without TLS, so no name server has a say in it.
    let builder = builder.resolve_to_addrs("localhost", &[(Ipv4Addr::LOCALHOST, 0).into(), (Ipv6Addr::LOCALHOST, 0).into()]);
    let client = builder.build().map_err(|error| ImageError::io("set up the registry client", std::io::Error::other(error)))?;
    Ok(inner.client.get_or_init(|| client).clone())
}

/// A redirect (to where a registry keeps its content) is followed unless it gives up encryption. The client drops the password.
fn follow(attempt: Attempt<'_>) -> reqwest::redirect::Action {
    let encrypted = attempt.previous().last().is_some_and(|from| from.scheme() == "https");
    if attempt.previous().len() > REDIRECTS {
        return attempt.error("too many redirects");
    }
    if encrypted && attempt.url().scheme() != "https" {
        return attempt.error("a redirect leads from https to plain http");
    }
    attempt.follow()
}

async fn lacks_tls_on_loopback(client: &Client, registry: &str) -> bool {
    let is_loopback =
        |host: &str| host == "localhost" || host.trim_matches(['[', ']']).parse().is_ok_and(|address: IpAddr| address.is_loopback());
    let Some(url) = Url::parse(&format!("https://{registry}/v2/")).ok().filter(|url| url.host_str().is_some_and(is_loopback)) else {
        return false;
    };
    client.head(url).send().await.map_err(causes).is_err_and(|reason| NO_TLS.iter().any(|words| reason.contains(words)))
}

/// An error with all that led to it.
fn causes(error: reqwest::Error) -> String {
    let error = error.without_url();
    std::iter::successors(error.source(), |cause| (*cause).source()).fold(error.to_string(), |reason, cause| format!("{reason}: {cause}"))
}

impl Registry {
    /// One outside the cluster. On loopback it may lack TLS without being listed, as with docker: nobody is on the way.
    ///
    /// # Errors
    /// When there can be no client.
    pub(super) async fn outside(inner: &Inner, image: ImageRef, credentials: Option<Credentials>) -> Result<Self, ImageError> {
        let plain = inner.config.plain_http.contains(&image.registry) || lacks_tls_on_loopback(&client(inner)?, &image.registry).await;
        Self::new(inner, image, credentials, plain)
    }

    /// That of this host, which needs no encryption and gets no login that is kept.
    ///
    /// # Errors
    /// When there can be no client.
    pub(super) fn own(inner: &Inner, image: ImageRef, credentials: Option<Credentials>) -> Result<Self, ImageError> {
        Ok(Self { known: None, ..Self::new(inner, image, credentials, true)? })
    }

    fn new(inner: &Inner, image: ImageRef, credentials: Option<Credentials>, plain: bool) -> Result<Self, ImageError> {
        let (client, config) = (client(inner)?, &inner.config);
        let host = if image.registry == DEFAULT_REGISTRY { "registry-1.docker.io" } else { image.registry.as_str() };
        let base = format!("{}://{host}", if plain { "http" } else { "https" });
        let known = TOKEN_SERVERS.iter().filter(|(registry, _)| *registry == image.registry).map(|(_, server)| (*server).to_owned());
        let listed = config.token_servers.get(&image.registry).into_iter().flatten().cloned();
        let trusted = [host.to_owned()].into_iter().chain(known).chain(listed).collect();
        let patience = config.patience;
        let login = Mutex::new(Login::Anonymous);
        let known = inner.logins.get().cloned();
        Ok(Self { client, base, scope: "pull", mirrored: None, plain, trusted, image, credentials, known, patience, login })
    }

    /// The same for who wants to write there.
    pub(super) fn for_writing(self) -> Self {
        Self { scope: "pull,push", ..self }
    }

    /// Asks it for what another registry has.
    pub(super) fn in_place_of(self, registry: &str) -> Self {
        Self { mirrored: Some(registry.to_owned()), ..self }
    }

    pub(super) fn url(&self, kind: &str, wanted: &str) -> String {
        let mirrored = self.mirrored.as_ref().map(|registry| format!("?ns={registry}")).unwrap_or_default();
        format!("{}/v2/{}/{kind}/{wanted}{mirrored}", self.base, self.image.repository)
    }

    /// A manifest or an index, by tag or digest.
    pub(super) async fn manifest(&self, wanted: &str, accepted: &[&str]) -> Result<Vec<u8>, ImageError> {
        let url = self.url("manifests", wanted);
        let read = async {
            let response = self.get(&url, &accepted.join(", ")).await?;
            self.body(response, MANIFEST_BYTES).await
        };
        let bytes = timeout(self.patience, read).await.map_err(|_| self.slow())??;
        bytes.ok_or_else(|| self.failed(format!("its manifest is larger than {MANIFEST_BYTES} bytes")))
    }

    /// Whether it lets us in at all.
    pub(super) async fn enter(&self) -> Result<(), ImageError> {
        let url = format!("{}/v2/", self.base);
        let answer = timeout(self.patience, self.call(|client| client.get(&url))).await.map_err(|_| self.slow())??;
        self.check(answer).await.map(drop)
    }

    /// The beginning of a blob's download.
    pub(super) async fn blob(&self, digest: &Digest) -> Result<Response, ImageError> {
        let url = self.url("blobs", digest.as_str());
        timeout(self.patience, self.get(&url, "*/*")).await.map_err(|_| self.slow())?
    }

    /// An image's configuration, whole.
    pub(super) async fn configuration(&self, digest: &Digest) -> Result<Vec<u8>, ImageError> {
        let read = async { self.body(self.blob(digest).await?, CONFIG_BYTES).await };
        let bytes = timeout(self.patience, read).await.map_err(|_| self.slow())??;
        bytes.ok_or_else(|| self.failed(format!("the image's configuration is larger than {CONFIG_BYTES} bytes")))
    }

    /// What comes next of a download, if it comes in time.
    pub(super) async fn in_time<T>(&self, until: Instant, next: impl Future<Output = reqwest::Result<T>>) -> Result<T, ImageError> {
        timeout_at(until, next).await.map_err(|_| self.slow())?.map_err(|error| self.broken(error))
    }

    fn slow(&self) -> ImageError {
        let reason = format!("it sends too little: less than 64 KiB in {} s", self.patience.as_secs_f32());
        ImageError::Unreachable { registry: self.image.registry.clone(), reason }
    }

    async fn get(&self, url: &str, accepted: &str) -> Result<Response, ImageError> {
        let response = self.call(|client| client.get(url).header(ACCEPT, accepted)).await?;
        self.check(response).await
    }

    /// Asks, and asks again with credentials when the registry wants them. What it answers is not judged.
    pub(super) async fn call(&self, request: impl Fn(&Client) -> RequestBuilder) -> Result<Response, ImageError> {
        let response = self.send(request(&self.client)).await?;
        if response.status() != StatusCode::UNAUTHORIZED {
            return Ok(response);
        }
        let login = self.answer(&response).await?;
        *self.login.lock().unwrap_or_else(PoisonError::into_inner) = login;
        self.send(request(&self.client)).await
    }

    /// Asks once, with what the registry wanted last.
    async fn send(&self, request: RequestBuilder) -> Result<Response, ImageError> {
        let login = self.login.lock().unwrap_or_else(PoisonError::into_inner).clone();
        login.on(request).send().await.map_err(|error| self.broken(error))
    }

    /// Sends a body, which can be done once. Where the registry wants it on another host, its password does not go along.
    pub(super) async fn put(&self, url: Url, body: Body, length: u64) -> Result<Response, ImageError> {
        let is_here = authority(&url) == authority(&self.root()?);
        let request = self.client.put(url).header(CONTENT_LENGTH, length).header(CONTENT_TYPE, "application/octet-stream").body(body);
        let response = if is_here { self.send(request).await? } else { request.send().await.map_err(|error| self.broken(error))? };
        self.check(response).await
    }

    /// Where it is.
    pub(super) fn root(&self) -> Result<Url, ImageError> {
        Url::parse(&self.base).map_err(|error| self.failed(error.to_string()))
    }

    /// Turns a refusal into its true cause.
    pub(super) async fn check(&self, response: Response) -> Result<Response, ImageError> {
        let status = response.status();
        if status.is_success() {
            return Ok(response);
        }
        let text = self.body_start(response).await;
        let reason = format!("it answered {status}{}{text}", if text.is_empty() { "" } else { ": " });
        match status {
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => Err(self.refused(reason)),
            StatusCode::NOT_FOUND => Err(ImageError::NotFound { reference: self.image.to_string() }),
            _ => Err(self.failed(reason)),
        }
    }

    /// What a challenge asks for.
    async fn answer(&self, response: &Response) -> Result<Login, ImageError> {
        let headers = response.headers().get_all(WWW_AUTHENTICATE).iter();
        let challenges: Vec<_> = headers.filter_map(|header| challenge::parse(header.to_str().ok()?)).collect();
        let bearer = challenges.iter().find_map(|challenge| match challenge {
            Challenge::Bearer { realm, service } => Some((realm, service.as_deref())),
            Challenge::Basic => None,
        });
        if let Some((realm, service)) = bearer {
            return self.token(realm, service).await;
        }
        if challenges.is_empty() {
            return Err(self.refused("it answered 401 Unauthorized and does not say how to log in".to_owned()));
        }
        let wanted = || {
            let registry = &self.image.registry;
            self.refused(format!("it wants a name and a password, and none are known: cluster login {registry}"))
        };
        self.credentials().await.map(Login::Password).ok_or_else(wanted)
    }

    /// What this call was given, or what is kept for the registry.
    async fn credentials(&self) -> Option<Credentials> {
        match (&self.credentials, &self.known) {
            (None, Some(known)) => known(self.image.registry.clone()).await,
            (given, _) => given.clone(),
        }
    }

    async fn token(&self, realm: &str, service: Option<&str>) -> Result<Login, ImageError> {
        let credentials = self.credentials().await;
        let url = self.token_server(realm, credentials.is_some())?;
        let mut request = self.client.get(url);
        // Who only logs in wants nothing yet.
        if !self.image.repository.is_empty() {
            request = request.query(&[("scope", format!("repository:{}:{}", self.image.repository, self.scope))]);
        }
        if let Some(service) = service {
            request = request.query(&[("service", service)]);
        }
        let login = credentials.map_or(Login::Anonymous, Login::Password);
        let response = login.on(request).send().await.map_err(|error| self.broken(error))?;
        if matches!(response.status(), StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN) {
            return Err(self.refused(format!("its token server answered {}", response.status())));
        }
        if !response.status().is_success() {
            return Err(self.failed(format!("its token server answered {}", response.status())));
        }
        let bytes = self.body(response, TOKEN_BYTES).await?.unwrap_or_default();
        let token = serde_json::from_slice::<Token>(&bytes).ok().and_then(|token| token.token.or(token.access_token));
        let token = token.ok_or_else(|| self.failed("its token server answered without a token".to_owned()))?;
        let header = HeaderValue::from_str(&format!("Bearer {token}"));
        let mut header = header.map_err(|_| self.failed("its token is no text for a header".to_owned()))?;
        header.set_sensitive(true);
        Ok(Login::Token(header))
    }

    /// Where a token may be fetched: encrypted, and with a password only from a trusted host.
    fn token_server(&self, realm: &str, has_password: bool) -> Result<Url, ImageError> {
        let shown: String = realm.chars().take(200).collect::<String>().escape_debug().to_string();
        let url = Url::parse(realm).map_err(|_| self.failed(format!("it names `{shown}` as its token server, which is no URL")))?;
        let host = authority(&url);
        let is_registry = self.base.strip_prefix("http://").is_some_and(|own| own == host);
        if url.scheme() != "https" && !(self.plain && is_registry && url.scheme() == "http") {
            return Err(self.refused(format!("its token server `{shown}` is not encrypted")));
        }
        if has_password && !self.trusted.contains(&host) {
            let advice = format!("list `{host}` as a token server of {} if that is right", self.image.registry);
            return Err(self.refused(format!("it wants the password sent to another host, `{shown}`: {advice}")));
        }
        Ok(url)
    }

    /// A body up to a limit; none when it is longer.
    async fn body(&self, mut response: Response, limit: u64) -> Result<Option<Vec<u8>>, ImageError> {
        let mut bytes = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(|error| self.broken(error))? {
            if (bytes.len() + chunk.len()) as u64 > limit {
                return Ok(None);
            }
            bytes.extend_from_slice(&chunk);
        }
        Ok(Some(bytes))
    }

    /// What an error says, as far as it can be shown.
    async fn body_start(&self, mut response: Response) -> String {
        let mut bytes = Vec::new();
        while let Ok(Some(chunk)) = response.chunk().await {
            bytes.extend(chunk);
            if bytes.len() > ERROR_BYTES {
                break;
            }
        }
        let text: String = String::from_utf8_lossy(&bytes).chars().take(ERROR_BYTES).collect();
        text.trim().escape_debug().to_string()
    }

    /// The connection failed, or broke.
    pub(super) fn broken(&self, error: reqwest::Error) -> ImageError {
        let mut reason = causes(error);
        if reason.contains(NO_TLS[0]) {
            reason = "it does not speak TLS; if that is as it should be, allow it on each host: `cluster daemon --insecure-registry`, \
                or insecure-registry in /etc/cluster/config.toml"
                .to_owned();
        }
        ImageError::Unreachable { registry: self.image.registry.clone(), reason }
    }

    fn refused(&self, reason: String) -> ImageError {
        ImageError::NotAuthorised { reference: self.image.to_string(), reason }
    }

    pub(super) fn failed(&self, reason: String) -> ImageError {
        ImageError::Registry { registry: self.image.registry.clone(), reason }
    }
}

/// Host, with its port where the URL names one.
fn authority(url: &Url) -> String {
    let host = url.host_str().unwrap_or_default();
    url.port().map_or_else(|| host.to_owned(), |port| format!("{host}:{port}"))
}
