//! Runs what a user asked for inside a container, through the shim.

use std::io;

use cluster_types::{ContainerPhase, TaskId};
use futures::FutureExt as _;

use super::streams::Streams;
use super::{Shared, failed};
use crate::RuntimeError;
use crate::exec::{Exec, Execution};
use crate::record::Started;
use crate::shim::message::{MAX_REQUEST, Reply, Request, Verb};
use cluster_archive::Copy;

/// Starts a process in a container. It holds up no other verb.
pub(super) fn exec(shared: &Shared, task: TaskId, exec: Exec) -> Result<Execution, RuntimeError> {
    let started = running(shared, task)?;
    let streams = match exec.terminal {
        _ if exec.detached => Streams::none(),
        Some(size) => Streams::terminal(started.init, size),
        None => Streams::pipes(),
    };
    put(shared, task, Verb::Exec(exec), streams)
}

/// Starts what copies files.
pub(super) fn copy(shared: &Shared, task: TaskId, copy: Copy) -> Result<Execution, RuntimeError> {
    running(shared, task)?;
    put(shared, task, Verb::Copy(copy), Streams::pipes())
}

/// What is known of a container's process, while it runs.
pub(super) fn running(shared: &Shared, task: TaskId) -> Result<Started, RuntimeError> {
    let container = shared.find(task)?;
    let started = container.started().filter(|_| container.phase() == ContainerPhase::Running);
    started.ok_or_else(|| RuntimeError::Rejected("the container does not run".to_owned()))
}

pub(super) fn put(shared: &Shared, task: TaskId, verb: Verb, streams: io::Result<Streams>) -> Result<Execution, RuntimeError> {
    let Streams { input, output, errors, control, theirs } = streams.map_err(failed("connect the process"))?;
    let request = Request { verb, dir: shared.folder(task).0 };
    check_size(&request)?;
    let reply = shared.spawner.put(&request, &theirs).map_err(failed("reach the shim"))?;
    let ended = reply.map(|reply| match reply.map_err(failed("hear of the process"))? {
        Some(Reply::Executed(code)) => Ok(code),
        Some(Reply::Failed(reason) | Reply::Rejected(reason)) => Err(RuntimeError::Rejected(reason)),
        Some(Reply::Started(_) | Reply::Probed(_)) | None => Err(RuntimeError::Failed("what attends the process was killed".to_owned())),
    });
    Ok(Execution { input, output, errors, control, ended: ended.boxed() })
}

fn check_size(request: &Request) -> Result<(), RuntimeError> {
    let bytes = serde_json::to_vec(request).map_or(usize::MAX, |request| request.len());
    if bytes <= MAX_REQUEST {
        return Ok(());
    }
    let most = MAX_REQUEST >> 10;
    Err(RuntimeError::Rejected(format!("the command and its variables have {bytes} bytes: at most {most} KiB are taken; give it a file")))
}
