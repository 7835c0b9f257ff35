//! Waits until all services of a stack are healthy on the deployed version, including those that
//! the deploy did not change.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use cluster_compose::stack::Stack;
use cluster_diagnosis::FindingKind;
use cluster_types::{ServiceState, TaskId, TaskState, Timestamp};

use super::aftermath;
use crate::wait::progress::{BACKGROUND_PERIOD, WaitGoal};
use crate::wait::{WaitEvent, WaitObserver, removed, wait};
use crate::{Client, Exit, Failure, ServiceView, TaskView};

/// How long the replacement for a failed task must run before it counts as healthy.
const PROBATION: Duration = Duration::from_secs(10);

/// The services that a deploy changed, each with the tasks that had already exited before the
/// deploy.
pub(crate) type Changed = BTreeMap<String, BTreeSet<TaskId>>;

/// Waits for the services that the deploy changed or that are unhealthy. Then waits for any other
/// services that became unhealthy in the meantime.
///
/// A service with tasks on a node that has a network failure is unhealthy, even though its tasks
/// are running. One that another change has given other containers, routes or ports meanwhile fails the deploy.
pub(super) async fn await_healthy(
    client: &Client,
    stack: &Stack,
    changed: Changed,
    timeout: Option<Duration>,
    observer: WaitObserver<'_>,
) -> Result<(), Failure> {
    let deployed = services_of(client, stack).await?;
    await_tasks(client, stack, changed, timeout, observer).await?;
    let current = services_of(client, stack).await?;
    let is_replaced =
        |view: &&ServiceView| deployed.iter().any(|old| old.name() == view.name() && old.spec().is_other_release(view.spec()));
    if let Some(name) = current.iter().find(is_replaced).map(ServiceView::name) {
        let failure =
            Failure::new("E0305", format!("{name} does not run this release, because a rollback or another change has replaced it"));
        return Err(failure.exit(Exit::RolledBack).fix(format!("see who changed it: cluster service history {name}")));
    }
    let Some(view) = current.iter().find(|view| view.has_failing_node) else { return Ok(()) };
    let failure = Failure::new("E0301", format!("{} is deployed, but has tasks on a node with a network failure", view.name()));
    Err(view.warnings().fold(failure, Failure::cause).exit(Exit::Tasks).fix("find the cause: cluster doctor NODE"))
}

async fn services_of(client: &Client, stack: &Stack) -> Result<Vec<ServiceView>, Failure> {
    let mut views = client.all::<ServiceView>().await?;
    views.retain(|view| stack.services.iter().any(|service| service.spec.name == view.name()));
    Ok(views)
}

async fn await_tasks(
    client: &Client,
    stack: &Stack,
    changed: Changed,
    timeout: Option<Duration>,
    observer: WaitObserver<'_>,
) -> Result<(), Failure> {
    let first = goals(client, stack, changed, &BTreeSet::new()).await?;
    if first.is_empty() {
        return Ok(());
    }
    let awaited: BTreeSet<String> = first.iter().map(|goal| goal.name.clone()).collect();
    wait_and_explain(client, first, timeout, observer).await?;
    let mut second = goals(client, stack, Changed::new(), &awaited).await?;
    // Do not wait out the probation period again for services that the first wait already covered.
    second.retain(|goal| !awaited.contains(&goal.name) || goal.settle.is_zero());
    if second.is_empty() { Ok(()) } else { wait_and_explain(client, second, timeout, observer).await }
}

/// Waits for the goals. If that fails, adds the state of the failed services to the error.
async fn wait_and_explain(
    client: &Client,
    goals: Vec<WaitGoal>,
    timeout: Option<Duration>,
    observer: WaitObserver<'_>,
) -> Result<(), Failure> {
    let failed = Mutex::new(Vec::new());
    let record = |event: WaitEvent<'_>| {
        if let WaitEvent::Failed(name, _) = event {
            failed.lock().unwrap_or_else(PoisonError::into_inner).extend(goals.iter().find(|goal| goal.name == name).cloned());
        }
        observer(event);
    };
    let Err(failure) = wait(client, goals.clone(), timeout, &record).await else { return Ok(()) };
    let failed = failed.into_inner().unwrap_or_else(PoisonError::into_inner);
    Err(aftermath::explain(client, failure, &failed).await)
}

async fn goals(client: &Client, stack: &Stack, mut changed: Changed, awaited: &BTreeSet<String>) -> Result<Vec<WaitGoal>, Failure> {
    let mut goals = Vec::new();
    let mut views: BTreeMap<String, ServiceView> =
        client.all::<ServiceView>().await?.into_iter().map(|view| (view.name().to_owned(), view)).collect();
    let suspects = suspects(client).await;
    for service in &stack.services {
        let (name, background) = (service.spec.name.clone(), service.is_background_job);
        let view = match views.remove(&name) {
            Some(view) => view,
            None => client.one(&name).await.map_err(|failure| if failure.exit == Exit::NotFound { removed(&name) } else { failure })?,
        };
        let version = view.service.spec_version;
        if let Some(ended) = changed.remove(&name) {
            goals.push(WaitGoal { name, version, floor: Some(version), ended, background, ..WaitGoal::default() });
            continue;
        }
        if awaited.contains(&name) && view.state() == ServiceState::Canary {
            continue;
        }
        if background && view.running > 0 {
            let started = view.service.job.as_ref().map(|job| job.started).unwrap_or_default();
            if awaited.contains(&name) || now().since(started) >= BACKGROUND_PERIOD {
                continue;
            }
        }
        let tasks = if view.spec().mode.is_job() { Vec::new() } else { client.tasks_of(&view).await? };
        let is_on_probation = tasks.iter().any(|task| is_on_probation(task, now()));
        if is_on_probation || !is_healthy(&view) || !awaited.contains(&name) && suspects.contains(&name) {
            // This deploy did not change the service, so we judge it by its last update. Failures
            // from before the deploy count too, so that a crash loop is reported without waiting
            // for another restart.
            let update = view.service.update.as_ref();
            let (floor, rollback) = (update.map(|update| update.target), update.is_some_and(|update| update.state.is_rollback()));
            let settle = if is_on_probation { PROBATION } else { Duration::ZERO };
            goals.push(WaitGoal { name, version, floor, rollback, settle, background, checks_requests: true, ..WaitGoal::default() });
        }
    }
    Ok(goals)
}

/// Returns the services whose first finding is a closed target port, a crash or a failing route, which can hold
/// while all replicas are running. Their wait decides whether that matters.
async fn suspects(client: &Client) -> BTreeSet<String> {
    use FindingKind::{Crashing, OutOfMemory, PortClosed, RequestsFailing, RouteBlocked};
    let views = client.for_supplementary_reads().all::<ServiceView>().await.unwrap_or_default();
    let is_suspect = |view: &&ServiceView| {
        let cause = view.health.as_ref().map(|it| FindingKind::named(&it.cause));
        matches!(cause, Some(PortClosed | Crashing | OutOfMemory | RequestsFailing | RouteBlocked)) && !view.spec().mode.is_job()
    };
    views.iter().filter(is_suspect).map(|view| view.name().to_owned()).collect()
}

/// Returns true if a job has completed, or if all replicas of a service run its current spec and
/// receive traffic or have completed.
fn is_healthy(view: &ServiceView) -> bool {
    if view.spec().mode.is_job() {
        let (completed, wanted) = view.completions;
        return view.spec().schedule.is_some() || completed >= wanted && view.service.job.as_ref().is_some_and(|job| job.ended.is_some());
    }
    let missing = view.desired_tasks().saturating_sub(view.completions.0);
    let is_rolled_out = view.service.update.as_ref().is_none_or(|update| update.state.is_completed() || view.updated >= missing);
    is_rolled_out && view.running >= missing
}

/// Returns true if a task replaces a failed one and has not run for long. Such a task does not
/// prove that the service is healthy, because each task in a crash loop also runs briefly.
fn is_on_probation(view: &TaskView, now: Timestamp) -> bool {
    let is_active = view.task.should_run() && view.task.status.state != TaskState::Complete;
    is_active && view.task.failures > 0 && view.task.life.ran.is_none_or(|ran| now.since(ran) < PROBATION)
}

pub(crate) fn now() -> Timestamp {
    Timestamp::default().plus(SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default())
}
