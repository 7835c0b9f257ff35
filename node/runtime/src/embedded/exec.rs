//! Runs commands and file copies inside a container, through the shim.

use std::io;

use cluster_types::{ContainerPhase, TaskId};
use futures::FutureExt as _;

use super::streams::Streams;
use super::{Shared, failed};
use crate::RuntimeError;
use crate::exec::{Exec, Execution};
use crate::record::StartRecord;
use crate::shim::message::{MAX_REQUEST_BYTES, Reply, Request, ShimOperation};
use cluster_archive::CopyOperation;

/// Starts a process in a container. It does not block other operations on the container.
pub(super) fn exec(shared: &Shared, task: TaskId, exec: Exec) -> Result<Execution, RuntimeError> {
    let started = running(shared, task)?;
    let streams = match exec.terminal {
        _ if exec.detached => Streams::none(),
        Some(size) => Streams::terminal(started.init, size),
        None => Streams::pipes(),
    };
    submit(shared, task, ShimOperation::Exec(exec), streams)
}

/// Starts a file copy in a running container.
pub(super) fn copy(shared: &Shared, task: TaskId, copy: CopyOperation) -> Result<Execution, RuntimeError> {
    running(shared, task)?;
    submit(shared, task, ShimOperation::Copy(copy), Streams::pipes())
}

/// Returns the container's processes, or an error if it is not running.
pub(super) fn running(shared: &Shared, task: TaskId) -> Result<StartRecord, RuntimeError> {
    let container = shared.find(task)?;
    let started = container.started().filter(|_| container.phase() == ContainerPhase::Running);
    started.ok_or_else(|| RuntimeError::Rejected("the container is not running".to_owned()))
}

pub(super) fn submit(shared: &Shared, task: TaskId, verb: ShimOperation, streams: io::Result<Streams>) -> Result<Execution, RuntimeError> {
    let Streams { input, output, errors, control, theirs } = streams.map_err(failed("create the streams of the process"))?;
    let request = Request { verb, dir: shared.container_dir(task).0 };
    check_size(&request)?;
    let awake = shared.find(task).ok().map(|container| container.sleep.keep_awake());
    let reply = shared.spawner.submit(&request, &theirs).map_err(failed("contact the shim"))?;
    let ended = reply.map(|reply| match reply.map_err(failed("get the exit status of the process"))? {
        Some(Reply::Executed(code)) => Ok(code),
        Some(Reply::Failed(reason) | Reply::Rejected(reason)) => Err(RuntimeError::Rejected(reason)),
        Some(Reply::Started(_) | Reply::Probed(_) | Reply::Caused(..)) | None => {
            Err(RuntimeError::Failed("the shim process that supervised the command was killed".to_owned()))
        }
    });
    Ok(Execution { input, output, errors, control, ended: ended.inspect(move |_| drop(awake)).boxed() })
}

fn check_size(request: &Request) -> Result<(), RuntimeError> {
    let bytes = serde_json::to_vec(request).map_or(usize::MAX, |request| request.len());
    if bytes <= MAX_REQUEST_BYTES {
        return Ok(());
    }
    let most = MAX_REQUEST_BYTES >> 10;
    Err(RuntimeError::Rejected(format!(
        "the command and its environment are too large ({bytes} bytes; the limit is {most} KiB): pass the data in a file"
    )))
}
