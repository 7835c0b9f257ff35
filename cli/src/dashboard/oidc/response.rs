//! Reads the responses of an identity provider, and repeats its reasons for a failure.

use std::fmt::Display;

use cluster_client::Failure;
use cluster_trust::reason::{in_body, without_secrets};
use reqwest::{RequestBuilder, StatusCode, Url};
use serde::de::DeserializeOwned;
use serde_json::Value;

const MAX_RESPONSE_BYTES: usize = 1 << 20;
const MAX_REASON_CHARACTERS: usize = 300;

/// A complete response.
pub(super) struct Response {
    url: Url,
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
        let reason = match serde_json::from_slice(&self.body) {
            _ if !self.status.is_success() || self.json().get("error").is_some() => in_body(&String::from_utf8_lossy(&self.body)),
            Ok(parsed) => return Ok(parsed),
            // Any other body with the status 200 may hold tokens.
            Err(_) if ["message", "msg"].iter().any(|key| self.json()[key].is_string()) => in_body(&String::from_utf8_lossy(&self.body)),
            Err(error) => Some(format!("this is not the expected JSON: {error}")),
        };
        let reason = reason.map(|reason| format!(": {}", without_secrets(&reason, secrets.iter().copied()))).unwrap_or_default();
        let Self { url, status, .. } = self;
        Err(unusable(format!("{url} responded with {status}{:.MAX_REASON_CHARACTERS$}", reason.replace(char::is_control, " "))))
    }

    fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_default()
    }
}

pub(super) async fn receive(request: RequestBuilder) -> Result<Response, Failure> {
    let failed = |error: reqwest::Error| {
        let place = error.url().map(|url| format!("{url}: ")).unwrap_or_default();
        unusable(place + &cluster_trust::root_cause(&error))
    };
    let (mut response, mut body) = (request.send().await.map_err(failed)?, Vec::new());
    while let Some(chunk) = response.chunk().await.map_err(failed)? {
        body.extend(chunk);
        if body.len() > MAX_RESPONSE_BYTES {
            return Err(unusable("its response is larger than 1 MiB"));
        }
    }
    Ok(Response { url: response.url().clone(), status: response.status(), body })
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
        let mut response = Response { url: "https://a.test/token".parse().unwrap(), status: StatusCode::OK, body };
        assert!(response.refuses_client());
        for status in [StatusCode::BAD_REQUEST, StatusCode::OK] {
            response.status = status;
            let what = response.parse::<Value>(&["hunter2"]).unwrap_err().what.clone();
            assert!(what.ends_with(&format!("/token responded with {status}: invalid_client: *** has expired.  Trace: 1")), "{what}");
        }
        response.body = br#"{"message":"quota exceeded","access_token":"private"}"#.to_vec();
        assert!(response.parse::<Vec<String>>(&[]).unwrap_err().what.ends_with("200 OK: quota exceeded"));
    }
}
