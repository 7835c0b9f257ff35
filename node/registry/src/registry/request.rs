//! Parses the path, query and credentials of a request.

use std::borrow::Cow;

use http::request::Parts;
use http::{HeaderName, Method, StatusCode, header};

use super::error::RegistryError;
use super::login::caller;
use super::unsupported;
use crate::cluster::{Caller, Repository};

/// The maximum length of a mirrored registry's host name.
const MAX_HOST_LEN: usize = 255;

/// A parsed request without its body.
pub(super) struct RequestInfo {
    pub(super) parts: Parts,
    /// The percent-decoded path.
    pub(super) path: String,
    pub(super) caller: Caller,
    query: Vec<(String, String)>,
}

impl RequestInfo {
    pub(super) fn parse(parts: Parts) -> Result<Self, RegistryError> {
        let path = percent_encoding::percent_decode_str(parts.uri.path()).decode_utf8().map(Cow::into_owned);
        let path = path.map_err(|_| RegistryError::new(StatusCode::BAD_REQUEST, "NAME_INVALID", "the path is not valid UTF-8"))?;
        let query = form_urlencoded::parse(parts.uri.query().unwrap_or_default().as_bytes()).into_owned().collect();
        let caller = caller(&parts.headers)?;
        Ok(Self { parts, path, caller, query })
    }

    /// Returns the repository with this name, in the mirrored registry if `ns` is given. Mirrored
    /// repositories are read-only.
    pub(super) fn repository(&self, name: String) -> Result<Repository, RegistryError> {
        let mirrored = self.get("ns").map(str::to_owned);
        let is_host = |host: &String| {
            host.len() <= MAX_HOST_LEN
                && host.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'-' | b':' | b'[' | b']'))
        };
        if mirrored.as_ref().is_some_and(|host| !is_host(host)) {
            return Err(RegistryError::new(StatusCode::BAD_REQUEST, "NAME_INVALID", "query parameter `ns` is not a valid registry host"));
        }
        if mirrored.is_some() {
            self.allow_methods(&[Method::GET, Method::HEAD])?;
        }
        Ok(Repository { mirrored, name })
    }

    /// Returns the first value of a query parameter.
    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.get_all(name).next()
    }

    /// Returns all values of a query parameter.
    pub(super) fn get_all(&self, name: &str) -> impl Iterator<Item = &str> {
        self.query.iter().filter(move |(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    pub(super) fn header(&self, name: HeaderName) -> Option<&str> {
        self.parts.headers.get(name)?.to_str().ok()
    }

    /// Returns the value of the `Content-Length` header.
    pub(super) fn content_length(&self) -> Option<u64> {
        self.header(header::CONTENT_LENGTH)?.parse().ok()
    }

    pub(super) fn allow_methods(&self, methods: &[Method]) -> Result<(), RegistryError> {
        if methods.contains(&self.parts.method) { Ok(()) } else { Err(unsupported()) }
    }
}
