//! Reads the responses of an identity provider, and repeats its reasons for a failure.

use std::fmt::Display;

use cluster_client::Failure;
use reqwest::{RequestBuilder, StatusCode};
use serde::de::DeserializeOwned;
use serde_json::Value;

const MAX_RESPONSE_BYTES: usize = 1 << 20;
const MAX_REASON_CHARACTERS: usize = 300;

/// A complete response.
pub(super) struct Response {
    status: StatusCode,
    body: Vec<u8>,
}

impl Response {
    /// Returns whether a token endpoint has not accepted the client's credentials (RFC 6749, 5.2).
    pub(super) fn refuses_client(&self) -> bool {
        self.status == StatusCode::UNAUTHORIZED || matches!(self.json()["error"].as_str(), Some("invalid_client" | "unauthorized_client"))
    }

    /// Parses a successful response. The error for any other has the provider's reason, without `secrets`.
    pub(super) fn parse<T: DeserializeOwned>(&self, secrets: &[&str]) -> Result<T, Failure> {
        if self.status.is_success() {
            return serde_json::from_slice(&self.body).map_err(unusable);
        }
        let json = self.json();
        let reason =
            ["error", "error_description"].iter().filter_map(|key| json[key].as_str()).fold(String::new(), |all, it| all + ": " + it);
        let reason = secrets.iter().filter(|secret| !secret.is_empty()).fold(reason, |reason, secret| reason.replace(secret, "***"));
        Err(unusable(format!("it responded with {}{:.MAX_REASON_CHARACTERS$}", self.status, reason.replace(char::is_control, " "))))
    }

    fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_default()
    }
}

pub(super) async fn receive(request: RequestBuilder) -> Result<Response, Failure> {
    let failed = |error: reqwest::Error| unusable(cluster_trust::root_cause(&error));
    let (mut response, mut body) = (request.send().await.map_err(failed)?, Vec::new());
    while let Some(chunk) = response.chunk().await.map_err(failed)? {
        body.extend(chunk);
        if body.len() > MAX_RESPONSE_BYTES {
            return Err(unusable("its response is larger than 1 MiB"));
        }
    }
    Ok(Response { status: response.status(), body })
}

pub(super) async fn fetch<T: DeserializeOwned>(request: RequestBuilder) -> Result<T, Failure> {
    receive(request).await?.parse(&[])
}

pub(super) fn unusable(reason: impl Display) -> Failure {
    Failure::usage(format!("the identity provider cannot be used: {reason}"))
        .fix("check its https:// URL, its certificate, and the client ID and secret")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reason_of_the_provider_is_shown_without_the_secret() {
        let body = br#"{"error":"invalid_client","error_description":"hunter2 has expired.\r\nTrace: 1"}"#.to_vec();
        let response = Response { status: StatusCode::BAD_REQUEST, body };
        assert!(response.refuses_client());
        let what = response.parse::<Value>(&["hunter2"]).unwrap_err().what.clone();
        assert!(what.ends_with("400 Bad Request: invalid_client: *** has expired.  Trace: 1"), "{what}");
    }
}
