//! Error responses, with the error codes of the distribution specification and a human-readable
//! message.

use axum::response::{IntoResponse, Response};
use http::{HeaderName, HeaderValue, StatusCode, header};
use serde_json::json;

use crate::blob_store::BlobStoreError;
use crate::cluster::ClusterError;

/// An error response.
#[derive(Debug)]
pub(crate) struct RegistryError {
    status: StatusCode,
    code: &'static str,
    message: String,
    headers: Vec<(HeaderName, String)>,
}

impl RegistryError {
    pub(crate) fn new(status: StatusCode, code: &'static str, message: impl ToString) -> Self {
        Self { status, code, message: message.to_string(), headers: Vec::new() }
    }

    pub(crate) fn with_header(mut self, name: HeaderName, value: impl ToString) -> Self {
        self.headers.push((name, value.to_string()));
        self
    }
}

impl IntoResponse for RegistryError {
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

impl From<ClusterError> for RegistryError {
    fn from(refusal: ClusterError) -> Self {
        let (status, code) = match refusal {
            ClusterError::Unauthenticated => (StatusCode::UNAUTHORIZED, "UNAUTHORIZED"),
            ClusterError::Denied(_) => (StatusCode::FORBIDDEN, "DENIED"),
            ClusterError::Unavailable(_) => (StatusCode::SERVICE_UNAVAILABLE, "UNAVAILABLE"),
        };
        Self::new(status, code, refusal)
    }
}

impl From<BlobStoreError> for RegistryError {
    fn from(error: BlobStoreError) -> Self {
        let (status, code) = match error {
            BlobStoreError::Mismatch { .. } => (StatusCode::BAD_REQUEST, "DIGEST_INVALID"),
            BlobStoreError::Size { .. } => (StatusCode::BAD_REQUEST, "SIZE_INVALID"),
            BlobStoreError::UnknownUpload => (StatusCode::NOT_FOUND, "BLOB_UPLOAD_UNKNOWN"),
            BlobStoreError::Offset { .. } => (StatusCode::RANGE_NOT_SATISFIABLE, "BLOB_UPLOAD_INVALID"),
            BlobStoreError::Busy => (StatusCode::CONFLICT, "BLOB_UPLOAD_INVALID"),
            BlobStoreError::Source(_) => (StatusCode::BAD_REQUEST, "BLOB_UPLOAD_INVALID"),
            BlobStoreError::TooManyUploads => (StatusCode::TOO_MANY_REQUESTS, "TOOMANYREQUESTS"),
            BlobStoreError::Full => (StatusCode::INSUFFICIENT_STORAGE, "DENIED"),
            BlobStoreError::Io { .. } => {
                tracing::error!(%error, "disk error in the registry's blob store");
                (StatusCode::INTERNAL_SERVER_ERROR, "UNKNOWN")
            }
        };
        Self::new(status, code, error)
    }
}
