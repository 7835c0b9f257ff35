//! A parsed API request, with accessors for its parameters and body.

use std::io;
use std::str::FromStr;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt as _, TryStreamExt as _};
use http::request::Parts;
use http::{HeaderMap, header};
use http_body_util::BodyExt as _;
use hyper::upgrade::OnUpgrade;
use serde::de::DeserializeOwned;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::drain_body::DrainOnDrop;
use super::{Access, ApiError, Filters, Version};

/// The maximum size of a JSON body. A config can be one megabyte, plus a third for base64.
const MAX_JSON_BYTES: usize = 4 << 20;
/// The maximum gap between chunks of a JSON body, and the timeout for the whole body.
const JSON_IDLE_TIMEOUT: Duration = Duration::from_millis(900);
const JSON_TIMEOUT: Duration = Duration::from_secs(30);

/// One API request.
pub(crate) struct Call {
    pub(crate) version: Version,
    /// The ID or name from the path.
    pub(crate) object: String,
    /// The caller's access level.
    pub(crate) access: Access,
    pub(crate) headers: HeaderMap,
    /// Canceled when the client closes its connection. A half-close does not cancel it.
    pub(crate) gone: CancellationToken,
    query: Vec<(String, String)>,
    body: DrainOnDrop,
    upgrade: Option<OnUpgrade>,
}

impl Call {
    pub(crate) fn new(
        (mut head, body): (Parts, DrainOnDrop),
        version: Version,
        object: &str,
        access: Access,
        gone: CancellationToken,
    ) -> Self {
        let query = form_urlencoded::parse(head.uri.query().unwrap_or_default().as_bytes()).into_owned().collect();
        let upgrade = head.extensions.remove::<OnUpgrade>().filter(|_| head.headers.contains_key(header::UPGRADE));
        Self { version, object: object.to_owned(), access, headers: head.headers, gone, query, body, upgrade }
    }

    /// Returns a query parameter, or an empty string if it is missing.
    pub(crate) fn param(&self, key: &str) -> &str {
        self.query.iter().find(|(name, _)| name == key).map_or("", |(_, value)| value)
    }

    /// Returns all values of a repeated query parameter.
    pub(crate) fn params(&self, key: &str) -> Vec<String> {
        self.query.iter().filter(|(name, _)| name == key).map(|(_, value)| value.clone()).collect()
    }

    /// Returns a boolean parameter. As in Docker, every value is true except an empty string, `0`,
    /// `no`, `false` and `none`.
    pub(crate) fn flag(&self, key: &str) -> bool {
        !["", "0", "no", "false", "none"].iter().any(|no| self.param(key).trim().eq_ignore_ascii_case(no))
    }

    /// Returns a numeric parameter, if present.
    pub(crate) fn number<T: FromStr>(&self, key: &str) -> Result<Option<T>, ApiError> {
        let given = Some(self.param(key)).filter(|text| !text.is_empty());
        given
            .map(|text| text.parse().map_err(|_| ApiError::bad_request(format!("invalid value for {key}: {text:?} is not a number"))))
            .transpose()
    }

    /// Returns a `SECONDS[.FRACTION]` parameter in nanoseconds since the epoch. Zero is treated as
    /// missing.
    pub(crate) fn timestamp(&self, key: &str) -> Result<Option<u64>, ApiError> {
        let given = Some(self.param(key)).filter(|text| !text.is_empty());
        let read =
            |text| nanoseconds(text).ok_or_else(|| ApiError::bad_request(format!("invalid value for {key}: {text:?} is not a time")));
        Ok(given.map(read).transpose()?.filter(|moment| *moment > 0))
    }

    /// Parses the `filters` parameter, allowing only the keys in `known`.
    pub(crate) fn filters(&self, known: &[&str]) -> Result<Filters, ApiError> {
        Filters::parse(self.param("filters"), known)
    }

    pub(crate) fn header(&self, name: &str) -> &str {
        self.headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
    }

    /// Reads the JSON body. An empty body is treated as an empty object.
    pub(crate) async fn json<T: DeserializeOwned>(&mut self) -> Result<T, ApiError> {
        let large = || ApiError::bad_request(format!("the JSON request body exceeds the limit of {} MiB", MAX_JSON_BYTES >> 20));
        if self.header("content-length").parse().is_ok_and(|length: usize| length > MAX_JSON_BYTES) {
            return Err(large());
        }
        let stalled = |_| ApiError::bad_request("timed out reading the request body");
        let (mut pieces, mut bytes) = (self.body(), Vec::new());
        let read = async {
            while let Some(piece) = timeout(JSON_IDLE_TIMEOUT, pieces.try_next()).await.map_err(stalled)?.map_err(ApiError::bad_request)? {
                bytes.extend_from_slice(&piece);
                if bytes.len() > MAX_JSON_BYTES {
                    return Err(large());
                }
            }
            Ok(())
        };
        timeout(JSON_TIMEOUT, read).await.map_err(stalled)??;
        let text = if matches!(bytes.trim_ascii(), b"" | b"null") { b"{}" } else { bytes.as_slice() };
        serde_json::from_slice(text).map_err(|error| ApiError::bad_request(format!("invalid JSON: {error}")))
    }

    /// Returns the body as a stream, without a size limit.
    pub(crate) fn body(&mut self) -> BoxStream<'static, io::Result<Bytes>> {
        futures::stream::iter(self.body.0.take()).flat_map(|body| body.into_data_stream()).map_err(io::Error::other).boxed()
    }

    /// Returns a future for the raw connection, which resolves once `reply::switching` is sent.
    /// Returns `None` if the client did not request an upgrade.
    pub(crate) fn upgrade(&mut self) -> Option<OnUpgrade> {
        self.upgrade.take()
    }
}

/// Parses `SECONDS[.FRACTION]` into nanoseconds.
pub(crate) fn nanoseconds(text: &str) -> Option<u64> {
    let (seconds, fraction) = text.split_once('.').unwrap_or((text, ""));
    let fraction: u64 = format!("{fraction:0<9.9}").parse().ok()?;
    // Clamp negative values to zero. Clients may send Go's zero time, which is long before the
    // epoch.
    let seconds = u64::try_from(seconds.parse::<i64>().ok()?).unwrap_or_default();
    Some(seconds.saturating_mul(1_000_000_000).saturating_add(fraction))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timestamp_has_seconds_and_an_optional_fraction() {
        assert_eq!(
            ["7", "7.5", "7.000000001", "-62135596800"].map(nanoseconds),
            [7_000_000_000, 7_500_000_000, 7_000_000_001, 0].map(Some)
        );
        assert_eq!(["", "x", "7.x"].map(nanoseconds), [None; 3]);
    }
}
