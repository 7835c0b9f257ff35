//! The container lifecycle endpoints: start, stop, restart, kill, pause, rename, remove and wait.

use std::sync::Arc;
use std::time::Duration;

use cluster_runtime::EmbeddedRuntime;
use cluster_standalone::{Stop, Until};
use futures::FutureExt as _;
use http::StatusCode;
use serde_json::json;

use super::named;
use crate::engine::Engine;
use crate::wire::{Answer, Call, Fault, reply};

pub(super) async fn start(engine: &Arc<Engine>, call: Call) -> Answer {
    let (plain, container) = named(engine, &call).await?;
    changed(plain.start(&container).await?)
}

pub(super) async fn stop(engine: &Arc<Engine>, call: Call) -> Answer {
    let (plain, container) = named(engine, &call).await?;
    changed(plain.stop(&container, how(&call)?).await?)
}

pub(super) async fn restart(engine: &Arc<Engine>, call: Call) -> Answer {
    let (plain, container) = named(engine, &call).await?;
    plain.restart(&container, how(&call)?).await?;
    reply::done()
}

pub(super) async fn kill(engine: &Arc<Engine>, call: Call) -> Answer {
    let cannot = |fault: Fault| Fault::new(fault.status, format!("cannot kill container: {}: {}", call.object, fault.message));
    let (plain, container) = named(engine, &call).await.map_err(cannot)?;
    plain.kill(&container, signal(call.text("signal"))?).await.map_err(|error| cannot(error.into()))?;
    reply::done()
}

pub(super) async fn pause(engine: &Arc<Engine>, call: Call) -> Answer {
    let (plain, container) = named(engine, &call).await?;
    plain.pause(&container).await?;
    reply::done()
}

pub(super) async fn unpause(engine: &Arc<Engine>, call: Call) -> Answer {
    let (plain, container) = named(engine, &call).await?;
    plain.unpause(&container).await?;
    reply::done()
}

pub(super) async fn rename(engine: &Arc<Engine>, call: Call) -> Answer {
    let (plain, container) = named(engine, &call).await?;
    plain.rename(&container, call.text("name").trim_start_matches('/')).await?;
    reply::done()
}

pub(super) async fn remove(engine: &Arc<Engine>, call: Call) -> Answer {
    if call.flag("link") {
        return Err(Fault::refused("removing a link is not supported; recreate the container without it"));
    }
    let (plain, container) = named(engine, &call).await?;
    plain.remove(&container, call.flag("force"), call.flag("v")).await?;
    reply::done()
}

/// Sends the response headers once the wait is registered, because `docker run` only starts the
/// container after receiving them.
pub(super) async fn wait(engine: &Arc<Engine>, call: Call) -> Answer {
    let until = match call.text("condition") {
        "" | "not-running" => Until::NotRunning,
        "next-exit" => Until::NextExit,
        "removed" => Until::Removed,
        other => return Err(Fault::bad(format!("invalid condition: {other:?}"))),
    };
    let (plain, container) = named(engine, &call).await?;
    reply::objects(plain.wait(&container, until).map(|code| json!({ "StatusCode": code })).into_stream())
}

fn changed(is_changed: bool) -> Answer {
    reply::empty(if is_changed { StatusCode::NO_CONTENT } else { StatusCode::NOT_MODIFIED })
}

fn how(call: &Call) -> Result<Stop, Fault> {
    Ok(Stop { signal: signal(call.text("signal"))?, grace: call.number("t")?.map(grace) })
}

/// Converts a stop timeout in seconds. A negative value means no limit.
pub(super) fn grace(seconds: i64) -> Duration {
    Duration::from_secs(u32::try_from(seconds).unwrap_or(u32::MAX).into())
}

pub(super) fn signal(name: &str) -> Result<Option<i32>, Fault> {
    let number = |name| EmbeddedRuntime::signal_number(name).ok_or_else(|| Fault::bad(format!("invalid signal: {name}")));
    Some(name).filter(|name| !name.is_empty()).map(number).transpose()
}
