//! Attaches a client to a container's main process. The container keeps running when the client
//! disconnects.

use std::sync::Arc;

use cluster_runtime::{LogOptions, Runtime as _};
use futures::StreamExt as _;
use http::StatusCode;

use super::{exec, find_container, logs};
use crate::engine::Engine;
use crate::wire::hijack::{self, AttachOptions};
use crate::wire::{ApiError, ApiResult, Call, DetachKeys, reply};

pub(super) async fn attach(engine: &Arc<Engine>, mut call: Call) -> ApiResult {
    let (plain, container) = find_container(engine, &call).await?;
    let spec = &container.desired.spec.container;
    let wanted = AttachOptions {
        has_terminal: spec.tty,
        input: call.flag("stdin") && spec.interactive,
        output: call.flag("stdout"),
        errors: call.flag("stderr"),
    };
    let keys = DetachKeys::parse(call.param("detachKeys"))?;
    let attaching = if call.flag("stream") { Some(plain.attach(&container).await?) } else { None };
    let past = if call.flag("logs") { plain.runtime().logs(container.task, LogOptions::default()).await.ok() } else { None };
    hijack::start(&mut call, wanted, async move |mut line| {
        let mut past = futures::stream::iter(past).flatten();
        while let Some(Ok(written)) = past.next().await {
            if !line.send(written.stderr, &logs::format_line(&written, false, false)).await {
                return;
            }
        }
        if let Some(Some(execution)) = futures::future::OptionFuture::from(attaching).await {
            line.attach(execution, keys, wanted.has_terminal).await;
        }
        line.close().await;
    })
}

pub(super) async fn websocket(_: &Arc<Engine>, _: Call) -> ApiResult {
    Err(ApiError::not_implemented("attaching over WebSocket is not supported; use POST /containers/{id}/attach"))
}

pub(super) async fn resize(engine: &Arc<Engine>, call: Call) -> ApiResult {
    let (plain, container) = find_container(engine, &call).await?;
    plain.resize(&container, exec::size(&call)?).await?;
    reply::empty(StatusCode::OK)
}
