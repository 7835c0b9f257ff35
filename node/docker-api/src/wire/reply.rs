//! The forms of an answer. The head of a stream is sent at once: clients wait for it before they do the next thing.

use std::io;

use bytes::Bytes;
use futures::{Stream, StreamExt as _};
use http::header::{CONNECTION, CONTENT_TYPE, UPGRADE};
use http::{HeaderValue, Response, StatusCode};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt as _, Full, StreamBody};
use hyper::body::Frame;
use serde_json::{Value, json};

use super::Fault;

pub(crate) const JSON: &str = "application/json";

pub(crate) type Reply = Response<UnsyncBoxBody<Bytes, io::Error>>;

/// What an endpoint gives.
pub(crate) type Answer = Result<Reply, Fault>;

/// A status alone.
pub(crate) fn empty(status: StatusCode) -> Answer {
    let mut reply = Reply::default();
    *reply.status_mut() = status;
    Ok(reply)
}

/// 204.
pub(crate) fn done() -> Answer {
    empty(StatusCode::NO_CONTENT)
}

/// 200 with JSON.
pub(crate) fn json(value: &Value) -> Answer {
    Ok(with(StatusCode::OK, value))
}

/// 201 with JSON.
pub(crate) fn created(value: &Value) -> Answer {
    Ok(with(StatusCode::CREATED, value))
}

/// 200 with a body that is whole.
pub(crate) fn whole(media_type: &'static str, body: Bytes) -> Reply {
    typed(media_type, Response::new(Full::new(body).map_err(|never| match never {}).boxed_unsync()))
}

/// 200 with a body that is made as it is read. It is dropped when the client is gone. An error cuts the connection, so that nobody takes a
/// part for the whole.
pub(crate) fn stream(media_type: &'static str, body: impl Stream<Item = io::Result<Bytes>> + Send + 'static) -> Answer {
    Ok(typed(media_type, Response::new(StreamBody::new(body.map(|piece| piece.map(Frame::data))).boxed_unsync())))
}

/// 200 with one JSON object after another.
pub(crate) fn objects(values: impl Stream<Item = Value> + Send + 'static) -> Answer {
    stream(JSON, values.map(|value| Ok(line(&value))))
}

/// 101: from here on the connection speaks another protocol.
pub(crate) fn switching(protocol: &'static str, media_type: &'static str) -> Answer {
    let mut reply = typed(media_type, empty(StatusCode::SWITCHING_PROTOCOLS)?);
    reply.headers_mut().insert(CONNECTION, HeaderValue::from_static("Upgrade"));
    reply.headers_mut().insert(UPGRADE, HeaderValue::from_static(protocol));
    Ok(reply)
}

pub(super) fn fault(fault: &Fault) -> Reply {
    with(fault.status, &json!({ "message": fault.message }))
}

/// JSON as docker ends it.
pub(crate) fn line(value: &Value) -> Bytes {
    let mut bytes = serde_json::to_vec(value).unwrap_or_default();
    bytes.push(b'\n');
    bytes.into()
}

fn with(status: StatusCode, value: &Value) -> Reply {
    let mut reply = whole(JSON, line(value));
    *reply.status_mut() = status;
    reply
}

fn typed(media_type: &'static str, mut reply: Reply) -> Reply {
    reply.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(media_type));
    reply
}
