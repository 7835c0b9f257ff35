//! Response builders. The headers of a streaming response are sent immediately, because clients
//! wait for them before their next request.

use std::io;

use bytes::Bytes;
use futures::{Stream, StreamExt as _};
use http::header::{CONNECTION, CONTENT_TYPE, UPGRADE};
use http::{HeaderValue, Response, StatusCode};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt as _, Full, StreamBody};
use hyper::body::Frame;
use serde_json::{Value, json};

use super::ApiError;

pub(crate) const JSON: &str = "application/json";

pub(crate) type Reply = Response<UnsyncBoxBody<Bytes, io::Error>>;

/// The result of an endpoint.
pub(crate) type ApiResult = Result<Reply, ApiError>;

/// Returns a response with a status and no body.
pub(crate) fn empty(status: StatusCode) -> ApiResult {
    let mut reply = Reply::default();
    *reply.status_mut() = status;
    Ok(reply)
}

/// Returns 204 No Content.
pub(crate) fn no_content() -> ApiResult {
    empty(StatusCode::NO_CONTENT)
}

/// Returns 200 with a JSON body.
pub(crate) fn json(value: &Value) -> ApiResult {
    Ok(with(StatusCode::OK, value))
}

/// Returns 201 with a JSON body.
pub(crate) fn created(value: &Value) -> ApiResult {
    Ok(with(StatusCode::CREATED, value))
}

/// Returns 200 with a complete body.
pub(crate) fn full_body(media_type: &'static str, body: Bytes) -> Reply {
    typed(media_type, Response::new(Full::new(body).map_err(|never| match never {}).boxed_unsync()))
}

/// Returns 200 with a streaming body, which is dropped when the client disconnects. A stream error
/// aborts the connection, so that the client does not mistake a partial body for a complete one.
pub(crate) fn stream(media_type: &'static str, body: impl Stream<Item = io::Result<Bytes>> + Send + 'static) -> ApiResult {
    Ok(typed(media_type, Response::new(StreamBody::new(body.map(|piece| piece.map(Frame::data))).boxed_unsync())))
}

/// Returns 200 with a stream of newline-delimited JSON objects.
pub(crate) fn json_stream(values: impl Stream<Item = Value> + Send + 'static) -> ApiResult {
    stream(JSON, values.map(|value| Ok(line(&value))))
}

/// Returns 101 Switching Protocols.
pub(crate) fn switching(protocol: &'static str, media_type: &'static str) -> ApiResult {
    let mut reply = typed(media_type, empty(StatusCode::SWITCHING_PROTOCOLS)?);
    reply.headers_mut().insert(CONNECTION, HeaderValue::from_static("Upgrade"));
    reply.headers_mut().insert(UPGRADE, HeaderValue::from_static(protocol));
    Ok(reply)
}

pub(crate) fn error_response(fault: &ApiError) -> Reply {
    with(fault.status, &json!({ "message": fault.message }))
}

/// Serializes JSON with a trailing newline, as Docker does.
pub(crate) fn line(value: &Value) -> Bytes {
    let mut bytes = serde_json::to_vec(value).unwrap_or_default();
    bytes.push(b'\n');
    bytes.into()
}

fn with(status: StatusCode, value: &Value) -> Reply {
    let mut reply = full_body(JSON, line(value));
    *reply.status_mut() = status;
    reply
}

fn typed(media_type: &'static str, mut reply: Reply) -> Reply {
    reply.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(media_type));
    reply
}
