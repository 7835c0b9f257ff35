//! Tests a backup by restoring it on another host and starting its service on the restored data.

use cluster_api::ApiError;
use cluster_decide::storage::backup::{SelectedBackup, TestPlan, plan_test};
use cluster_state::View;
use cluster_types::backup::{Operation, RepositoryStep, Verification};
use cluster_types::{NodeState, Task};

use super::repository::Location;
use super::run::Run;
use super::trial::RunningTrial;
use super::{failed, scratch, stall};
use crate::control::explain::hostname;
use crate::control::volume::inventory;

/// Tests a backup, and records the outcome.
pub(super) async fn verify(run: &Run, selected: &SelectedBackup) -> Result<(), ApiError> {
    let location = Location::from(selected);
    let outcome = async {
        let spare = inventory::spare_bytes(&run.control.core).await;
        let planned = run.view();
        let plan = plan_test(&planned, run.control.core.clock.now(), selected, &spare).map_err(failed)?;
        let filled = scratch::fill(run, plan.node, &plan.backups).await?;
        let proved = exercise(run, &planned, &plan, &filled).await;
        // The failure of a command that the user has replaced says nothing about the backup.
        if proved.is_err() && !stall::is_corrected(run, &planned, selected.key()) {
            record_rejection(run, &plan, &filled).await;
        }
        let summary = format!("restored on {}; {}", hostname(&run.view(), plan.node), proved?);
        let test = Verification { at: run.control.core.clock.now(), summary: summary.clone() };
        for other in plan.backups.iter().skip(1).filter(|other| other.backup.has_failed_test && plan.service.is_ok()) {
            Location::from(other).step(run, RepositoryStep::Verified(other.backup.id.clone(), test.clone())).await?;
        }
        location.step(run, RepositoryStep::Verified(selected.backup.id.clone(), test)).await?;
        run.outcome(format!("Backup {} of {} passed its test: {summary}.", selected.backup.short_id(), selected.subject)).await;
        Ok(())
    };
    location.record_failure(run, Operation::Verify, outcome.await).await
}

/// Records that the service did not work on the backups. That says nothing about them if its node was
/// lost, or if its container never ran, as when the image is unavailable.
async fn record_rejection(run: &Run, plan: &TestPlan, filled: &[scratch::Scratch]) {
    let view = run.view();
    let is_ready = view.node(plan.node).is_some_and(|node| node.status.state == NodeState::Ready);
    let has_run = |task: &Task| task.status.container.is_some() && filled.iter().any(|it| task.volumes.contains(&it.volume.id));
    let is_rejected = is_ready && view.tasks_on_node(plan.node).any(|task| has_run(task));
    for selected in plan.backups.iter().filter(|other| is_rejected && other.backup.at == plan.backups[0].backup.at) {
        // The next test tries again.
        let _ = Location::from(selected).step(run, RepositoryStep::FailedTest(selected.backup.id.clone())).await;
    }
}

/// Runs the service on the restored data, and returns a description of what that proved.
async fn exercise(run: &Run, planned: &View, plan: &TestPlan, filled: &[scratch::Scratch]) -> Result<String, ApiError> {
    let service = match &plan.service {
        Ok(service) => service,
        Err(reason) => return Ok(format!("no container was started, because {reason}")),
    };
    let scratch =
        plan.backups.iter().zip(filled).map(|(selected, filled)| (selected.name().to_owned(), filled.volume.name.clone())).collect();
    let advice = |error: ApiError| error.hint("if the service cannot run without a network, set `verify_start: false` in `x-backup`");
    let trial = RunningTrial::start(run, service, plan.node, &scratch).await.map_err(advice)?;
    let mut proved = format!("{} passed its health check", service.spec.name);
    if !trial.has_health_check {
        trial.settle().await.map_err(advice)?;
        proved = format!("{} started and kept running", service.spec.name);
    }
    match &plan.command {
        Some(Ok(command)) => {
            let executed = stall::watch(run, planned, (plan.backups[0].key(), "verify_command"), trial.execute(command.clone(), &[])).await;
            executed.map_err(|error| failed(format!("`verify_command` failed: {}", error.message)).output(&error.output))?;
            proved.push_str(", and `verify_command` succeeded");
        }
        Some(Err(reason)) => proved = format!("{proved}, but `verify_command` was not run, because {reason}"),
        None => {}
    }
    Ok(proved)
}
