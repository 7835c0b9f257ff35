//! Sends a failure to the browser.

use axum::Json;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use cluster_client::{Exit, Failure};
use serde_json::{Value, json};

/// The result of a request.
pub(super) type JsonResult = Result<Json<Value>, HttpError>;

/// A failure with its HTTP status.
pub(crate) struct HttpError(pub(super) StatusCode, pub(super) Failure);

impl From<Failure> for HttpError {
    fn from(failure: Failure) -> Self {
        let status = match failure.exit {
            Exit::Denied => StatusCode::FORBIDDEN,
            Exit::NotFound => StatusCode::NOT_FOUND,
            Exit::Unavailable | Exit::Timeout => StatusCode::SERVICE_UNAVAILABLE,
            _ => StatusCode::BAD_REQUEST,
        };
        Self(status, failure)
    }
}

impl IntoResponse for HttpError {
    fn into_response(self) -> Response {
        (self.0, Json(failure_json(&self.1))).into_response()
    }
}

pub(super) fn denied(what: impl Into<String>) -> Failure {
    Failure::usage(what).exit(Exit::Denied)
}

pub(super) fn failure_json(failure: &Failure) -> Value {
    let (message, causes) = crate::render::error::message_and_causes(failure);
    json!({ "Failure": { "Message": message, "Details": ([causes, failure.fixes.clone()].concat()) } })
}
