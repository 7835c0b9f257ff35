//! Attaches a caller to the process of a container, through its keeper.

use std::io;
use std::sync::Arc;

use cluster_types::TaskId;
use futures::FutureExt as _;

use super::container::Container;
use super::exec::running;
use super::streams::Streams;
use super::{Shared, failed};
use crate::exec::{Control, Execution, TerminalSize};
use crate::shim::call_keeper;
use crate::{RuntimeError, signal};

/// What a container writes from now on, and the way to its input. The container goes on without its caller.
pub(super) fn attach(shared: &Shared, task: TaskId) -> Result<Execution, RuntimeError> {
    let (container, _) = (shared.find(task)?, running(shared, task)?);
    let streams = Streams::pipes().map_err(failed("connect the caller"))?;
    call_keeper(&container.folder, TerminalSize::default(), &streams.theirs).map_err(|error| refused(&error))?;
    Ok(execution(container, streams))
}

/// A container as somebody holds it whose streams its keeper has.
pub(super) fn execution(container: Arc<Container>, Streams { input, output, errors, .. }: Streams) -> Execution {
    let reads = container.record.config.spec.container.interactive;
    let input = if reads { input } else { Box::new(tokio::io::sink()) };
    let ended = Arc::clone(&container);
    let control = move |control| match control {
        Control::Size(size) => drop(call_keeper(&container.folder, size, &[])),
        Control::Signal(name) => {
            if let (Some(number), Some(started)) = (signal::number(&name), container.started()) {
                started.init.signal(number);
            }
        }
    };
    Execution { input, output, errors, control: Box::new(control), ended: end(ended).boxed() }
}

async fn end(container: Arc<Container>) -> Result<i32, RuntimeError> {
    container.ended().await;
    Ok(container.observed().container.exit_code.unwrap_or_default())
}

fn refused(error: &io::Error) -> RuntimeError {
    match error.kind() {
        io::ErrorKind::NotFound => RuntimeError::Rejected(
            "the container was started by an older version of cluster: restart the service to attach to it".to_owned(),
        ),
        _ => RuntimeError::Failed(format!("cannot reach the container's keeper: {error}")),
    }
}
