//! Runs health and readiness probes in the background with bounded concurrency, and passes their
//! results to the task state machine.

use std::sync::Arc;
use std::time::Duration;

use cluster_runtime::{ProbeOutcome, Runtime, RuntimeError};
use cluster_task::ProbeResult;
use cluster_types::limits::MAX_PROBE_OUTPUT_BYTES;
use cluster_types::{CheckKind, TaskId};

use super::Worker;
use super::job::{ConcurrencyLimits, catch_panic};

/// How long to wait beyond a probe's own timeout before assuming that the runtime is stuck.
const PROBE_TIMEOUT_MARGIN: Duration = Duration::from_secs(60);

/// The result of a probe, with its task and check.
pub(super) struct FinishedProbe {
    task: TaskId,
    check: CheckKind,
    verdict: ProbeResult,
}

impl Worker {
    /// Starts a probe. The state machine requests the next one only after this one has finished.
    pub(super) fn start_probe(&mut self, task: TaskId, check: CheckKind) {
        let Some(held) = self.held.get(&task) else { return };
        let Some(time) = held.observed.checks.get(check).map(|how| how.timeout) else { return };
        let (runtime, permits) = (Arc::clone(&self.runtime), self.permits.clone());
        self.probes.spawn(async move { FinishedProbe { task, check, verdict: run(runtime, permits, task, check, time).await } });
    }

    /// Passes the result of a probe to the state machine.
    pub(super) fn handle_probe_result(&mut self, probed: Result<FinishedProbe, tokio::task::JoinError>) {
        let FinishedProbe { task, check, verdict } = match probed {
            Ok(probed) => probed,
            // This is unexpected, because probes catch their own panics and are aborted only when
            // the worker stops.
            Err(error) => return tracing::error!(%error, "probe task failed unexpectedly"),
        };
        let now = self.clock.now();
        let Some(held) = self.held.get_mut(&task) else { return };
        held.record_probe(check, &verdict, now);
        if held.memory.is_unhealthy() {
            tracing::info!(%task, "the container is unhealthy; stopping it");
        }
        self.ready.insert(task);
    }
}

async fn run(runtime: Arc<dyn Runtime>, permits: ConcurrencyLimits, task: TaskId, check: CheckKind, time: Duration) -> ProbeResult {
    let _permit = permits.probes().acquire().await;
    let probe = tokio::time::timeout(time.saturating_add(PROBE_TIMEOUT_MARGIN), catch_panic(runtime.probe(task, check)));
    let outcome =
        probe.await.unwrap_or_else(|_| Err(RuntimeError::Failed("timed out waiting for the runtime to finish the probe".to_owned())));
    if let Err(error) = &outcome {
        tracing::warn!(%task, %error, "failed to probe the container");
    }
    to_probe_result(outcome, time)
}

/// Converts the runtime's outcome into a probe result. If a failed probe timed out or produced no
/// output, a final line that states the cause is added.
fn to_probe_result(outcome: Result<ProbeOutcome, RuntimeError>, time: Duration) -> ProbeResult {
    let last = |mut output: String, line: &str| {
        output.truncate(output.floor_char_boundary(MAX_PROBE_OUTPUT_BYTES.saturating_sub(line.len() + 1)));
        let joint = if output.is_empty() || output.ends_with('\n') { "" } else { "\n" };
        format!("{output}{joint}{line}")
    };
    match outcome {
        Ok(ProbeOutcome::Exited { code: 0, output }) => ProbeResult::Passed(output),
        Ok(ProbeOutcome::Exited { code, output }) if output.trim().is_empty() => {
            ProbeResult::Failed(format!("the check exited with code {code}"))
        }
        Ok(ProbeOutcome::Exited { output, .. }) => ProbeResult::Failed(output),
        Ok(ProbeOutcome::TimedOut { output }) => ProbeResult::Failed(last(output, &format!("the check timed out after {time:?}"))),
        Ok(ProbeOutcome::NotRun(reason)) => {
            tracing::debug!(reason, "failed to run a probe");
            ProbeResult::Unknown
        }
        Err(_) => ProbeResult::Unknown,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_probe_reports_the_reason_in_its_last_output_line() {
        let time = Duration::from_secs(2);
        let failed = |outcome| match to_probe_result(Ok(outcome), time) {
            ProbeResult::Failed(text) => text,
            other => panic!("{other:?}"),
        };
        assert_eq!(failed(ProbeOutcome::Exited { code: 3, output: " \n".to_owned() }), "the check exited with code 3");
        assert_eq!(failed(ProbeOutcome::Exited { code: 3, output: "refused\n".to_owned() }), "refused\n");
        assert_eq!(failed(ProbeOutcome::TimedOut { output: String::new() }), "the check timed out after 2s");
        let long = failed(ProbeOutcome::TimedOut { output: "ü".repeat(MAX_PROBE_OUTPUT_BYTES) });
        assert!(long.len() <= MAX_PROBE_OUTPUT_BYTES && long.ends_with("\nthe check timed out after 2s"));
        assert_eq!(to_probe_result(Ok(ProbeOutcome::NotRun("gone".to_owned())), time), ProbeResult::Unknown);
    }
}
