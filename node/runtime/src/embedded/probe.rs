//! Runs a health or readiness check inside a container, through the shim.

use cluster_types::limits::MAX_PROBE_OUTPUT_BYTES;
use cluster_types::{CheckKind, ContainerPhase, TaskId};

use super::{EmbeddedRuntime, Shared, failed};
use crate::shim::message::{Reply, Request, ShimOperation};
use crate::usage::now_ns;
use crate::{Cut, OutputMask, ProbeOutcome, RuntimeError};

/// The number of results that are kept for a slow subscriber.
pub(super) const CHANNEL_CAPACITY: usize = 256;

/// The result of one run of a task's health check.
#[derive(Debug, Clone)]
pub struct HealthProbe {
    /// The task.
    pub task: TaskId,
    /// The start in nanoseconds since the epoch.
    pub began_ns: u64,
    /// The result.
    pub outcome: ProbeOutcome,
}

impl EmbeddedRuntime {
    /// Subscribes to the results of the health checks of tasks.
    #[must_use]
    pub fn health_probes(&self) -> tokio::sync::broadcast::Receiver<HealthProbe> {
        self.shared.health_probes.subscribe()
    }
}

/// Runs one of a container's checks. It does not block other operations, so the container can be
/// stopped or removed during the probe.
pub(super) async fn probe(shared: &Shared, task: TaskId, check: CheckKind) -> Result<ProbeOutcome, RuntimeError> {
    let container = shared.find(task)?;
    if container.record.checks.get(check).is_none() {
        return Err(RuntimeError::Rejected(format!("the requested probe is not configured for container {task}")));
    }
    let _one = tokio::select! {
        turn = container.probing.lock() => turn,
        () = container.sleep.wait_until_asleep() => return Ok(ProbeOutcome::NotRun("the container is asleep".to_owned())),
    };
    if container.phase() != ContainerPhase::Running {
        return Ok(ProbeOutcome::NotRun("the container is not running".to_owned()));
    }
    if !crate::fence::Fence::of(&container.record).allows_writes() {
        return Ok(ProbeOutcome::NotRun("the container is frozen, because its node has no lease on a volume".to_owned()));
    }
    let began_ns = now_ns();
    let request = Request { verb: ShimOperation::Probe(check), dir: container.directory.0.clone() };
    Ok(match shared.spawner.call(&request, &[]).await.map_err(failed("contact the shim"))? {
        Some(Reply::Probed(outcome)) => {
            let outcome = masked(outcome, &container.output_mask());
            container.sleep.record_probe(check, matches!(outcome, ProbeOutcome::Exited { code: 0, .. }));
            if check == CheckKind::Health && !container.is_standalone() {
                // There may be no subscriber.
                let _ = shared.health_probes.send(HealthProbe { task, began_ns, outcome: outcome.clone() });
            }
            outcome
        }
        Some(Reply::Failed(reason) | Reply::Rejected(reason)) => ProbeOutcome::NotRun(reason),
        Some(Reply::Started(_) | Reply::Executed(_) | Reply::Caused(..)) | None => {
            ProbeOutcome::NotRun("the process that ran the probe was killed".to_owned())
        }
    })
}

fn masked(outcome: ProbeOutcome, mask: &OutputMask) -> ProbeOutcome {
    // The prober cuts at the last complete character within the limit.
    let cut = |output: &str| if output.len() + char::MAX.len_utf8() > MAX_PROBE_OUTPUT_BYTES { Cut::AtEnd } else { Cut::Nowhere };
    match outcome {
        ProbeOutcome::Exited { code, output } => ProbeOutcome::Exited { code, output: mask.apply(&output, cut(&output)) },
        ProbeOutcome::TimedOut { output } => ProbeOutcome::TimedOut { output: mask.apply(&output, cut(&output)) },
        ProbeOutcome::NotRun(reason) => ProbeOutcome::NotRun(reason),
    }
}
