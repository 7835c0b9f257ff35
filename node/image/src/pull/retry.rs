//! Decides whether to retry a failed request, and computes the backoff.

use std::time::{Duration, SystemTime};

use reqwest::StatusCode;

use crate::error::ImageError;

/// The maximum number of attempts per request. Docker uses the same number for a layer.
const MAX_ATTEMPTS: u32 = 5;

/// A failed attempt.
#[derive(Debug)]
pub(super) struct Failure {
    pub(super) error: ImageError,
    /// The minimum delay before the next attempt, or `None` if the failure is permanent.
    pub(super) retry_after: Option<Duration>,
}

impl From<ImageError> for Failure {
    fn from(error: ImageError) -> Self {
        Self { error, retry_after: None }
    }
}

impl Failure {
    /// Creates a failure that can be retried.
    pub(super) fn transient(error: ImageError) -> Self {
        Self { error, retry_after: Some(Duration::ZERO) }
    }

    /// Returns the delay after `attempts` failed attempts, which starts at `first` and doubles.
    /// Returns `None` to stop retrying.
    pub(super) fn backoff(&self, attempts: u32, first: Duration) -> Option<Duration> {
        let least = self.retry_after.filter(|_| attempts < MAX_ATTEMPTS)?;
        Some(least.max(first.saturating_mul(1 << attempts.saturating_sub(1))))
    }
}

/// Returns whether a request that failed with this status should be retried.
pub(super) fn is_transient(status: StatusCode) -> bool {
    matches!(status.as_u16(), 408 | 429 | 500 | 502 | 503 | 504)
}

/// Parses a `Retry-After` header: seconds or an HTTP date (RFC 9110 section 10.2.3).
pub(super) fn retry_after(header: &str, now: SystemTime) -> Option<Duration> {
    match header.trim().parse::<u32>() {
        Ok(seconds) => Some(Duration::from_secs(seconds.into())),
        Err(_) => Some(httpdate::parse_http_date(header.trim()).ok()?.duration_since(now).unwrap_or_default()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backoff_doubles_and_respects_retry_after() {
        let pauses = |retry_after: Option<u64>| {
            let failure = Failure { error: ImageError::Missing(String::new()), retry_after: retry_after.map(Duration::from_secs) };
            (1..).map_while(|attempts| failure.backoff(attempts, Duration::from_secs(1))).map(|pause| pause.as_secs()).collect::<Vec<_>>()
        };
        assert_eq!([pauses(Some(0)), pauses(Some(3)), pauses(None)], [vec![1, 2, 4, 8], vec![3, 3, 4, 8], vec![]]);
    }

    #[test]
    fn retry_after_is_seconds_or_a_date() {
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(60);
        let headers = ["7", "Thu, 01 Jan 1970 00:01:30 GMT", "Thu, 01 Jan 1970 00:00:01 GMT", "-1", "soon"];
        assert_eq!(headers.map(|header| retry_after(header, now).map(|pause| pause.as_secs())), [Some(7), Some(30), Some(0), None, None]);
    }
}
