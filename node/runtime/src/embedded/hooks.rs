//! Runs a container's lifecycle hooks, one after the other.

use std::sync::Arc;
use std::time::Duration;

use cluster_types::{Cause, ContainerPhase, Hook};
use tokio::io::{AsyncRead, AsyncReadExt as _};
use tokio::time::timeout;

use super::container::Container;
use super::{Shared, exec, stop};
use crate::exec::{Exec, Execution};

/// How much of a failed hook's output is reported.
const OUTPUT_BYTES: usize = 512;
/// How long to read output after a hook has exited. Its children may keep the pipes open.
const OUTPUT_TIMEOUT: Duration = Duration::from_millis(100);

/// Starts the `post_start` hooks in the background, unless they have already succeeded. If one
/// fails, the container is stopped and reports that failure.
pub(super) fn post_start(shared: &Arc<Shared>, container: &Arc<Container>) {
    if !container.observed().awaits_hooks {
        return;
    }
    let (shared, container) = (Arc::clone(shared), Arc::clone(container));
    cluster_async::spawn(async move {
        let config = &container.record.config;
        let hooks = config.spec.container.compose.as_ref().map_or(&[][..], |options| &options.post_start);
        match run_all(&shared, &container, hooks).await {
            Ok(()) => {
                if let Err(error) = std::fs::write(container.directory.hooks_done(), "") {
                    tracing::warn!(%error, task = %config.task, "failed to record that the post_start hooks have run");
                }
                container.set_hooks_done();
                shared.notify(config.task);
            }
            // A hook is killed when its container exits, and that exit is the better explanation.
            Err(_) if container.phase() != ContainerPhase::Running || container.started().is_none_or(|it| !it.init.is_alive()) => {}
            Err(reason) => {
                container.set_exit_error(Cause::Hook, &format!("the post_start hook {reason}"));
                // This fails only if the container has been removed.
                let _ = stop::stop(&shared, config.task);
            }
        }
    });
}

/// Runs the `pre_stop` hooks. No failure prevents the stop.
pub(super) async fn pre_stop(shared: &Shared, container: &Container) {
    let config = &container.record.config;
    let hooks = config.spec.container.compose.as_ref().map_or(&[][..], |options| &options.pre_stop);
    let result = timeout(config.spec.container.pre_stop_timeout(), run_all(shared, container, hooks)).await;
    if let Err(reason) = result.unwrap_or_else(|_| Err("timed out".to_owned())) {
        tracing::warn!(name = config.name, "the pre_stop hook {reason}");
    }
}

async fn run_all(shared: &Shared, container: &Container, hooks: &[Hook]) -> Result<(), String> {
    for Hook { command, env, dir, user } in hooks.iter().cloned() {
        // The arguments are left out of messages, because they may contain secrets.
        let program = command.first().cloned().unwrap_or_default();
        let request = Exec { command, env, dir, user, spares: true, ..Exec::default() };
        let execution = exec::exec(shared, container.record.config.task, request).map_err(|error| error.to_string());
        let result = async { wait(execution?).await }.await;
        result.map_err(|reason| format!("`{program}` failed: {reason}"))?;
    }
    Ok(())
}

async fn wait(Execution { input, output, errors, ended, .. }: Execution) -> Result<(), String> {
    drop(input);
    // The readers outlive the hook, so that a process that it left running can still write.
    let readers = [errors, output].map(|stream| cluster_async::spawn(tail(stream)));
    let code = ended.await.map_err(|error| error.to_string())?;
    if code == 0 {
        return Ok(());
    }
    let mut reason = format!("exit code {code}");
    for reader in readers {
        let text = timeout(OUTPUT_TIMEOUT, reader).await.ok().and_then(Result::ok).unwrap_or_default();
        if !text.trim().is_empty() {
            reason = format!("{reason}: {}", text.trim());
        }
    }
    Err(reason)
}

/// Reads a stream to its end, and returns its last bytes.
async fn tail(mut stream: Box<dyn AsyncRead + Send + Unpin>) -> String {
    let (mut last, mut chunk) = (Vec::new(), [0; 4096]);
    while let Ok(count @ 1..) = stream.read(&mut chunk).await {
        last.extend(&chunk[..count]);
        last.drain(..last.len().saturating_sub(OUTPUT_BYTES));
    }
    String::from_utf8_lossy(&last).into_owned()
}
