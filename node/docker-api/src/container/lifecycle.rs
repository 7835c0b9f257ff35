//! The container lifecycle endpoints: start, stop, restart, kill, pause, rename, remove and wait.

use std::sync::Arc;
use std::time::Duration;

use cluster_runtime::EmbeddedRuntime;
use cluster_standalone::{StopOptions, WaitCondition};
use futures::FutureExt as _;
use http::StatusCode;
use serde_json::json;

use super::find_container;
use crate::engine::Engine;
use crate::wire::{ApiError, ApiResult, Call, reply};

pub(super) async fn start(engine: &Arc<Engine>, call: Call) -> ApiResult {
    let (plain, container) = find_container(engine, &call).await?;
    changed(plain.start(&container).await?)
}

pub(super) async fn stop(engine: &Arc<Engine>, call: Call) -> ApiResult {
    let (plain, container) = find_container(engine, &call).await?;
    changed(plain.stop(&container, stop_options(&call)?).await?)
}

pub(super) async fn restart(engine: &Arc<Engine>, call: Call) -> ApiResult {
    let (plain, container) = find_container(engine, &call).await?;
    plain.restart(&container, stop_options(&call)?).await?;
    reply::no_content()
}

pub(super) async fn kill(engine: &Arc<Engine>, call: Call) -> ApiResult {
    let cannot = |fault: ApiError| ApiError::new(fault.status, format!("cannot kill container: {}: {}", call.object, fault.message));
    let (plain, container) = find_container(engine, &call).await.map_err(cannot)?;
    plain.kill(&container, signal(call.param("signal"))?).await.map_err(|error| cannot(error.into()))?;
    reply::no_content()
}

pub(super) async fn pause(engine: &Arc<Engine>, call: Call) -> ApiResult {
    let (plain, container) = find_container(engine, &call).await?;
    plain.pause(&container).await?;
    reply::no_content()
}

pub(super) async fn unpause(engine: &Arc<Engine>, call: Call) -> ApiResult {
    let (plain, container) = find_container(engine, &call).await?;
    plain.unpause(&container).await?;
    reply::no_content()
}

pub(super) async fn rename(engine: &Arc<Engine>, call: Call) -> ApiResult {
    let (plain, container) = find_container(engine, &call).await?;
    plain.rename(&container, call.param("name").trim_start_matches('/')).await?;
    reply::no_content()
}

pub(super) async fn remove(engine: &Arc<Engine>, call: Call) -> ApiResult {
    if call.flag("link") {
        let default_name = || ApiError::conflict("Conflict, cannot remove the default link name of the container");
        let ((name, alias), plain) = (call.object.split_once('/').ok_or_else(default_name)?, engine.standalone()?);
        plain.remove_link(&*plain.find(name).await?, alias).await?;
        return reply::no_content();
    }
    let (plain, container) = find_container(engine, &call).await?;
    plain.remove(&container, call.flag("force"), call.flag("v")).await?;
    reply::no_content()
}

/// Waits for a container to exit or be removed. The response headers are sent as soon as the wait
/// is registered, because `docker run` starts the container only after receiving them.
pub(super) async fn wait(engine: &Arc<Engine>, call: Call) -> ApiResult {
    let until = match call.param("condition") {
        "" | "not-running" => WaitCondition::NotRunning,
        "next-exit" => WaitCondition::NextExit,
        "removed" => WaitCondition::Removed,
        other => return Err(ApiError::bad_request(format!("invalid condition: {other:?}"))),
    };
    let (plain, container) = find_container(engine, &call).await?;
    reply::json_stream(plain.wait(&container, until).map(|code| json!({ "StatusCode": code })).into_stream())
}

fn changed(is_changed: bool) -> ApiResult {
    reply::empty(if is_changed { StatusCode::NO_CONTENT } else { StatusCode::NOT_MODIFIED })
}

fn stop_options(call: &Call) -> Result<StopOptions, ApiError> {
    Ok(StopOptions { signal: signal(call.param("signal"))?, grace: call.number("t")?.map(stop_timeout) })
}

/// Converts a stop timeout in seconds. A negative value means no limit.
pub(super) fn stop_timeout(seconds: i64) -> Duration {
    Duration::from_secs(u32::try_from(seconds).unwrap_or(u32::MAX).into())
}

pub(super) fn signal(name: &str) -> Result<Option<i32>, ApiError> {
    let number = |name| EmbeddedRuntime::signal_number(name).ok_or_else(|| ApiError::bad_request(format!("invalid signal: {name}")));
    Some(name).filter(|name| !name.is_empty()).map(number).transpose()
}
