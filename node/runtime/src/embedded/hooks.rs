//! Runs a container's lifecycle hooks, one after the other.

use std::sync::Arc;
use std::time::Duration;

use cluster_types::{Cause, ContainerPhase, Hook};
use tokio::time::timeout;

use super::container::Container;
use super::{Shared, exec, stop};
use crate::OutputMask;
use crate::exec::{Exec, Execution, last_output};

/// How much of a failed hook's output is reported.
const OUTPUT_BYTES: usize = 512;
/// How long to read output after a hook has exited. Its children may keep the pipes open.
const OUTPUT_TIMEOUT: Duration = Duration::from_millis(100);

/// Why a hook has failed. Its output is separate, because notifications include it only on request.
struct HookFailure {
    reason: String,
    output: String,
}

impl HookFailure {
    fn without_output(reason: impl std::fmt::Display) -> Self {
        Self { reason: reason.to_string(), output: String::new() }
    }
}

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
            Err(HookFailure { reason, output }) => {
                container.set_hook_output(output);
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
    if let Err(HookFailure { reason, output }) = result.unwrap_or_else(|_| Err(HookFailure::without_output("timed out"))) {
        tracing::warn!(name = config.name, output, "the pre_stop hook {reason}");
    }
}

async fn run_all(shared: &Shared, container: &Container, hooks: &[Hook]) -> Result<(), HookFailure> {
    for Hook { command, env, dir, user } in hooks.iter().cloned() {
        // The arguments are left out of messages, because they may contain secrets.
        let program = command.first().cloned().unwrap_or_default();
        let request = Exec { command, env, dir, user, spares: true, ..Exec::default() };
        let result = match exec::exec(shared, container.record.config.task, request) {
            Ok(execution) => wait(execution, &container.output_mask()).await,
            Err(error) => Err(HookFailure::without_output(error)),
        };
        result.map_err(|failure| HookFailure { reason: format!("`{program}` failed: {}", failure.reason), ..failure })?;
    }
    Ok(())
}

async fn wait(Execution { input, output, errors, ended, .. }: Execution, mask: &Arc<OutputMask>) -> Result<(), HookFailure> {
    drop(input);
    // The readers outlive the hook, so that a process that it left running can still write.
    let readers = [output, errors].map(|stream| {
        let mask = Arc::clone(mask);
        cluster_async::spawn(async move { last_output(stream, OUTPUT_BYTES, &mask).await })
    });
    let code = ended.await.map_err(HookFailure::without_output)?;
    if code == 0 {
        return Ok(());
    }
    let mut texts = Vec::new();
    for reader in readers {
        let text = timeout(OUTPUT_TIMEOUT, reader).await.ok().and_then(Result::ok).unwrap_or_default();
        texts.extend(Some(text.trim().to_owned()).filter(|text| !text.is_empty()));
    }
    Err(HookFailure { reason: format!("exit code {code}"), output: texts.join("\n") })
}
