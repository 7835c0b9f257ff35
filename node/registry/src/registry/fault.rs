//! Error responses, with the error codes of the distribution specification and a human-readable
//! message.

use axum::response::{IntoResponse, Response};
use http::{HeaderName, HeaderValue, StatusCode, header};
use serde_json::json;

use crate::cluster::Refusal;
use crate::depot::DepotError;

/// An error response.
#[derive(Debug)]
pub(crate) struct Fault {
    status: StatusCode,
    code: &'static str,
    message: String,
    headers: Vec<(HeaderName, String)>,
}

impl Fault {
    pub(crate) fn new(status: StatusCode, code: &'static str, message: impl ToString) -> Self {
        Self { status, code, message: message.to_string(), headers: Vec::new() }
    }

    pub(crate) fn with(mut self, name: HeaderName, value: impl ToString) -> Self {
        self.headers.push((name, value.to_string()));
        self
    }
}

impl IntoResponse for Fault {
    fn into_response(self) -> Response {
        let body = json!({ "errors": [{ "code": self.code, "message": self.message, "detail": null }] });
        let mut response = (self.status, [(header::CONTENT_TYPE, "application/json")], body.to_string()).into_response();
        for (name, value) in self.headers {
            if let Ok(value) = HeaderValue::try_from(value) {
                response.headers_mut().insert(name, value);
            }
        }
        response
    }
}

impl From<Refusal> for Fault {
    fn from(refusal: Refusal) -> Self {
        let (status, code) = match refusal {
            Refusal::Login => (StatusCode::UNAUTHORIZED, "UNAUTHORIZED"),
            Refusal::Denied(_) => (StatusCode::FORBIDDEN, "DENIED"),
            Refusal::Unavailable(_) => (StatusCode::SERVICE_UNAVAILABLE, "UNAVAILABLE"),
        };
        Self::new(status, code, refusal)
    }
}

impl From<DepotError> for Fault {
    fn from(error: DepotError) -> Self {
        let (status, code) = match error {
            DepotError::Mismatch { .. } => (StatusCode::BAD_REQUEST, "DIGEST_INVALID"),
            DepotError::Size { .. } => (StatusCode::BAD_REQUEST, "SIZE_INVALID"),
            DepotError::NoUpload => (StatusCode::NOT_FOUND, "BLOB_UPLOAD_UNKNOWN"),
            DepotError::Offset { .. } => (StatusCode::RANGE_NOT_SATISFIABLE, "BLOB_UPLOAD_INVALID"),
            DepotError::Busy => (StatusCode::CONFLICT, "BLOB_UPLOAD_INVALID"),
            DepotError::Source(_) => (StatusCode::BAD_REQUEST, "BLOB_UPLOAD_INVALID"),
            DepotError::Crowded => (StatusCode::TOO_MANY_REQUESTS, "TOOMANYREQUESTS"),
            DepotError::Full => (StatusCode::INSUFFICIENT_STORAGE, "DENIED"),
            DepotError::Io { .. } => {
                tracing::error!(%error, "disk error in the registry's blob store");
                (StatusCode::INTERNAL_SERVER_ERROR, "UNKNOWN")
            }
        };
        Self::new(status, code, error)
    }
}
