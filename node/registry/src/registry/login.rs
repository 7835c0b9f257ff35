//! Authentication. Clients send a password only after a challenge, and the oldest clients cannot
//! pull anonymously unless the registry uses token authentication. The registry therefore has a
//! token endpoint: a client with valid credentials gets a token that encodes them, and a client
//! without credentials gets an anonymous token.

use axum::response::Response;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use http::request::Parts;
use http::uri::Scheme;
use http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use serde_json::json;

use super::Registry;
use super::content::json;
use super::error::RegistryError;
use super::request::RequestInfo;
use crate::cluster::{Action, Caller};

/// The path of the token endpoint. It cannot collide with a repository, because repository names
/// cannot start with an underscore.
pub(super) const TOKEN_PATH: &str = "/v2/_token";
/// How long a client may cache a token. The credentials in it are checked on every request
/// regardless.
const TOKEN_LIFETIME_SECONDS: u64 = 300;

impl Registry {
    pub(super) async fn token(&self, call: &RequestInfo) -> Result<Response, RegistryError> {
        call.allow_methods(&[Method::GET])?;
        let secret = match &call.caller {
            Caller::Anonymous => ":".to_owned(),
            Caller::Login { name, password } => {
                self.cluster.authorize(&call.caller, None, Action::Login).await?;
                format!("{name}:{password}")
            }
        };
        let token = BASE64_STANDARD.encode(secret);
        Ok(json(&json!({ "token": token, "access_token": token, "expires_in": TOKEN_LIFETIME_SECONDS })))
    }
}

/// Extracts the caller from basic credentials or from a token issued for them.
pub(super) fn caller(headers: &HeaderMap) -> Result<Caller, RegistryError> {
    let Some(header) = headers.get(header::AUTHORIZATION) else { return Ok(Caller::Anonymous) };
    let read = || {
        let (scheme, secret) = header.to_str().ok()?.split_once(' ')?;
        let known = ["basic", "bearer"].iter().any(|known| scheme.eq_ignore_ascii_case(known));
        let secret = BASE64_STANDARD.decode(secret.trim()).ok().filter(|_| known)?;
        let (name, password) = std::str::from_utf8(&secret).ok()?.split_once(':')?;
        Some((name.to_owned(), password.to_owned()))
    };
    let wrong = || {
        RegistryError::new(
            StatusCode::BAD_REQUEST,
            "UNAUTHORIZED",
            "invalid Authorization header: this registry expects a user name and password",
        )
    };
    Ok(match read().ok_or_else(wrong)? {
        // Podman and Skopeo send an empty name and password when they have no credentials.
        (name, password) if name.is_empty() && password.is_empty() => Caller::Anonymous,
        (name, password) => Caller::Login { name, password },
    })
}

/// Returns the `WWW-Authenticate` challenge: a bearer challenge that points to the token endpoint
/// on the requested host, or else a basic challenge.
pub(super) fn challenge(request: &Parts, scheme: &Scheme) -> HeaderValue {
    let basic = HeaderValue::from_static("Basic realm=\"cluster\"");
    let own = request.uri.authority().map(|host| host.as_str());
    let Some(host) = own.or_else(|| request.headers.get(header::HOST)?.to_str().ok()) else { return basic };
    let is_plain = host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_:[]".contains(&byte));
    if request.uri.path() == TOKEN_PATH || !is_plain {
        return basic;
    }
    // A reverse proxy may have terminated TLS.
    let is_covered = request.headers.get("x-forwarded-proto").is_some_and(|proto| proto == "https");
    let scheme = if is_covered { "https" } else { scheme.as_str() };
    HeaderValue::try_from(format!("Bearer realm=\"{scheme}://{host}{TOKEN_PATH}\",service=\"cluster\"")).unwrap_or(basic)
}
