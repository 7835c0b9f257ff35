//! Attaches a client to a container's main process through the container monitor.

use std::io;
use std::sync::Arc;

use cluster_types::TaskId;
use futures::FutureExt as _;

use super::container::Container;
use super::exec::running;
use super::streams::Streams;
use super::{Shared, failed};
use crate::exec::{Control, Execution, TerminalSize};
use crate::shim::call_monitor;
use crate::{RuntimeError, signal};

/// Returns the container's input and its output from now on. The container keeps running when the
/// client detaches.
pub(super) fn attach(shared: &Shared, task: TaskId) -> Result<Execution, RuntimeError> {
    let (container, _) = (shared.find(task)?, running(shared, task)?);
    let streams = Streams::pipes().map_err(failed("create pipes for the client"))?;
    call_monitor(&container.directory, TerminalSize::default(), &streams.theirs).map_err(|error| attach_error(&error))?;
    Ok(execution(container, streams))
}

/// Builds the [`Execution`] for a container whose monitor has received the other ends of the
/// streams.
pub(super) fn execution(container: Arc<Container>, Streams { input, output, errors, .. }: Streams) -> Execution {
    let reads = container.record.config.spec.container.interactive;
    let input = if reads { input } else { Box::new(tokio::io::sink()) };
    let ended = Arc::clone(&container);
    let control = move |control| match control {
        Control::Size(size) => drop(call_monitor(&container.directory, size, &[])),
        Control::Signal(name) => {
            if let (Some(number), Some(started)) = (signal::number(&name), container.started()) {
                started.init.signal(number);
            }
        }
    };
    Execution { input, output, errors, control: Box::new(control), ended: wait_for_exit(ended).boxed() }
}

async fn wait_for_exit(container: Arc<Container>) -> Result<i32, RuntimeError> {
    container.wait_for_exit().await;
    Ok(container.observed().container.exit_code.unwrap_or_default())
}

fn attach_error(error: &io::Error) -> RuntimeError {
    match error.kind() {
        io::ErrorKind::NotFound => RuntimeError::Rejected(
            "the container was started by an older version of cluster: restart the service to attach to it".to_owned(),
        ),
        _ => RuntimeError::Failed(format!("cannot connect to the container monitor: {error}")),
    }
}
