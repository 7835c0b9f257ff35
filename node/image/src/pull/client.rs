//! Creates and caches the HTTP clients for registries, and chooses between HTTPS and plain HTTP.

use std::collections::HashMap;
use std::error::Error as _;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use ipnet::IpNet;
use reqwest::redirect::Policy;
use reqwest::{ClientBuilder, Method, RequestBuilder, StatusCode, Url};

use super::trust::{self, CertificateFiles, Trust};
use crate::error::ImageError;
use crate::store::{Inner, blocking};

/// The timeout for opening a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout for finding out whether an insecure registry uses TLS.
const TLS_PROBE_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a client is cached. Its replacement reloads the host's root certificates.
const CLIENT_LIFETIME: Duration = Duration::from_secs(60);
/// The rustls error for a server that responds in plain HTTP.
pub(super) const NOT_TLS_ERROR: &str = "InvalidContentType";
/// The error for a server that closes the connection during the TLS handshake.
const HANDSHAKE_EOF_ERROR: &str = "tls handshake eof";

/// An HTTP client that follows no redirects, and uses the environment's proxy except for loopback
/// addresses.
#[derive(Clone)]
pub(super) struct Client {
    proxied: reqwest::Client,
    direct: reqwest::Client,
}

impl Client {
    fn new(trust: Trust, files: &CertificateFiles) -> Result<Self, ImageError> {
        let tls = trust::client_config(trust, files)?;
        let build = |builder: ClientBuilder| {
            let builder = builder.user_agent(concat!("cluster/", env!("CARGO_PKG_VERSION"))).tls_backend_preconfigured(tls.clone());
            // Always resolve `localhost` to the loopback addresses. It may be used without TLS, so
            // a DNS server must not be able to point it elsewhere.
            let builder = builder.resolve_to_addrs("localhost", &[(Ipv4Addr::LOCALHOST, 0).into(), (Ipv6Addr::LOCALHOST, 0).into()]);
            let client = builder.connect_timeout(CONNECT_TIMEOUT).redirect(Policy::none()).build();
            client.map_err(|error| ImageError::io("cannot set up the registry client", io::Error::other(error_chain(error))))
        };
        Ok(Self { proxied: build(ClientBuilder::new())?, direct: build(ClientBuilder::new().no_proxy())? })
    }

    pub(super) fn request(&self, method: Method, url: Url) -> RequestBuilder {
        if is_loopback(&url) { &self.direct } else { &self.proxied }.request(method, url)
    }

    /// Returns whether a registry that is listed as insecure must be used without TLS. `url` is its
    /// HTTPS `/v2/` endpoint.
    pub(super) async fn needs_plain_http(&self, url: Url) -> bool {
        let response = self.request(Method::GET, url).timeout(TLS_PROBE_TIMEOUT).send().await;
        // A 404 means that port 443 serves something other than the registry.
        !response.is_ok_and(|response| response.status() != StatusCode::NOT_FOUND)
    }

    /// Returns whether `url` is a loopback server without TLS. As in Docker, such a registry does
    /// not need to be listed as insecure.
    pub(super) async fn is_plain_loopback(&self, url: Url) -> bool {
        is_loopback(&url) && {
            let response = self.request(Method::HEAD, url).timeout(CONNECT_TIMEOUT).send().await;
            response.map_err(error_chain).is_err_and(|reason| reason.contains(NOT_TLS_ERROR) || reason.contains(HANDSHAKE_EOF_ERROR))
        }
    }
}

struct CachedClient {
    client: Client,
    files: CertificateFiles,
    created: Instant,
}

/// A cache of one client per registry, so that connections are reused.
#[derive(Default)]
pub(crate) struct Clients(Mutex<HashMap<(String, Trust), CachedClient>>);

impl Clients {
    fn current(&self) -> MutexGuard<'_, HashMap<(String, Trust), CachedClient>> {
        let mut clients = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        clients.retain(|_, cached| cached.created.elapsed() < CLIENT_LIFETIME);
        clients
    }
}

/// Returns the client for a registry. Changes in the registry's certificate directory take effect
/// immediately.
pub(super) async fn for_registry(inner: &Inner, registry: &str, trust: Trust) -> Result<Client, ImageError> {
    let (dirs, name) = (inner.config.certificate_dirs.clone(), registry.to_owned());
    let files = match trust {
        Trust::PlainHttp => CertificateFiles::default(),
        Trust::Verified | Trust::Unverified => blocking(move || CertificateFiles::read(&dirs, &name)).await?,
    };
    let key = (registry.to_owned(), trust);
    if let Some(cached) = inner.clients.current().get(&key).filter(|cached| cached.files == files) {
        return Ok(cached.client.clone());
    }
    let cached = blocking(move || Ok(CachedClient { client: Client::new(trust, &files)?, files, created: Instant::now() })).await?;
    let client = cached.client.clone();
    inner.clients.current().insert(key, cached);
    Ok(client)
}

/// Returns whether `list` contains the URL's `host[:port]`, or a subnet that contains its IP
/// address. Host names are never resolved, because a DNS response could then disable certificate
/// verification (CVE-2026-92543).
pub(super) fn is_insecure(list: &[String], url: &Url) -> bool {
    let with_port = format!("{}:{}", url.host_str().unwrap_or_default(), url.port_or_known_default().unwrap_or_default());
    list.iter().any(|entry| match entry.parse::<IpNet>() {
        Ok(subnet) => address(url).is_some_and(|address| subnet.contains(&address)),
        Err(_) => entry.eq_ignore_ascii_case(&authority(url)) || entry.eq_ignore_ascii_case(&with_port),
    })
}

fn is_loopback(url: &Url) -> bool {
    url.host_str() == Some("localhost") || address(url).is_some_and(|address| address.is_loopback())
}

fn address(url: &Url) -> Option<IpAddr> {
    url.host_str()?.trim_matches(['[', ']']).parse().ok()
}

/// Returns the host of a URL, with the port unless it is the default.
pub(super) fn authority(url: &Url) -> String {
    let host = url.host_str().unwrap_or_default();
    url.port().map_or_else(|| host.to_owned(), |port| format!("{host}:{port}"))
}

/// Formats an error with all its causes.
pub(super) fn error_chain(error: reqwest::Error) -> String {
    let error = error.without_url();
    std::iter::successors(error.source(), |cause| (*cause).source()).fold(error.to_string(), |reason, cause| format!("{reason}: {cause}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn insecure_registries_are_listed_by_name_or_subnet() {
        let listed = |entry: &str, url: &str| is_insecure(&[entry.to_owned()], &url.parse().unwrap());
        assert!(listed("a.example:5000", "https://a.example:5000") && listed("a.example:443", "https://a.example"));
        assert!(!listed("a.example", "https://a.example:5000"));
        assert!(listed("10.1.0.0/16", "https://10.1.2.3:5000") && !listed("10.1.0.0/16", "https://10.2.2.3:5000"));
        assert!(!listed("127.0.0.0/8", "https://localhost"), "a name is not resolved");
    }
}
