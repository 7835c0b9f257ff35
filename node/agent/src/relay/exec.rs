//! Runs a process in a container and relays its standard streams to the client.

use cluster_api::pb;
use cluster_api::pb::from_node::Item as Say;
use cluster_runtime::{Exec, Execution, Runtime, RuntimeError};
use cluster_types::TaskId;
use tokio_util::task::AbortOnDropHandle;
use tonic::Streaming;

use super::input::{Disconnect, receive_input, spawn_input_writer, terminal_size};
use super::{RelaySender, forward_output};

/// Runs a command in a container and returns its exit code.
pub(super) async fn exec(
    runtime: &dyn Runtime,
    task: TaskId,
    wanted: pb::Exec,
    heard: &mut Streaming<pb::ToNode>,
    caller: &RelaySender,
) -> Result<i32, String> {
    relay_streams(runtime.exec(task, exec_options(wanted)).await, heard, caller).await
}

/// Relays the streams of a process until it exits or the client disconnects. Returns the exit code.
pub(super) async fn relay_streams(
    execution: Result<Execution, RuntimeError>,
    heard: &mut Streaming<pb::ToNode>,
    caller: &RelaySender,
) -> Result<i32, String> {
    let Execution { input, output, errors, control, ended } = execution.map_err(|error| error.to_string())?;
    let (input, _fed) = spawn_input_writer(input, caller);
    let caller = caller.clone();
    let mut attended = AbortOnDropHandle::new(cluster_async::spawn(async move {
        let streams = async { tokio::join!(forward_output(output, Say::Output, &caller), forward_output(errors, Say::Errors, &caller)) };
        // All output is sent before the exit code.
        tokio::join!(streams, ended).1
    }));
    tokio::select! {
        code = &mut attended => code.map_err(|error| error.to_string())?.map_err(|error| error.to_string()),
        gone = receive_input(heard, input, control) => match gone {
            Disconnect::Lost => Err("the client disconnected".to_owned()),
            Disconnect::Detached => {
                drop(attended.detach());
                Ok(0)
            }
        }
    }
}

fn exec_options(wanted: pb::Exec) -> Exec {
    let given = |text: String| Some(text).filter(|text| !text.is_empty());
    Exec {
        command: wanted.command,
        env: wanted.env,
        dir: given(wanted.dir),
        user: given(wanted.user),
        terminal: wanted.terminal.map(terminal_size),
        detached: wanted.detached,
        spares: false,
    }
}
