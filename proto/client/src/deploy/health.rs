//! Waits until all services of a stack are healthy on the deployed version, including those that
//! the deploy did not change.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use cluster_compose::stack::Stack;
use cluster_types::{RolloutOutcome, ServiceState, TaskId};
use futures::{StreamExt as _, TryStreamExt as _};

use super::aftermath;
use crate::wait::progress::WaitGoal;
use crate::wait::{WaitEvent, WaitObserver, removed, report, wait};
use crate::{Client, Exit, Failure, ServiceView};

/// The most unchanged services whose health is requested at the same time.
const MAX_CONCURRENT_CHECKS: usize = 8;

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
    (deployed, changed): (&[ServiceView], Changed),
    timeout: Option<Duration>,
    observer: WaitObserver<'_>,
) -> Result<(), Failure> {
    await_tasks(client, stack, changed, timeout, observer).await?;
    let current = services_of(client, stack).await?;
    if let Some(name) = first_replaced(deployed, &current) {
        let failure =
            Failure::new("E0305", format!("{name} does not run this release, because a rollback or another change has replaced it"));
        return Err(failure.exit(Exit::RolledBack).fix(format!("see who changed it: cluster service history {name}")));
    }
    let Some(view) = current.iter().find(|view| view.has_failing_node) else { return Ok(()) };
    let failure = Failure::new("E0301", format!("{} is deployed, but has tasks on a node with a network failure", view.name()));
    Err(view.warnings().fold(failure, Failure::cause).exit(Exit::Tasks).fix("find the cause: cluster doctor NODE"))
}

/// Returns a service that has other containers, routes or ports than the deploy has given it.
pub(super) fn first_replaced<'v>(deployed: &[ServiceView], current: &'v [ServiceView]) -> Option<&'v str> {
    let is_replaced =
        |view: &&ServiceView| deployed.iter().any(|old| old.name() == view.name() && old.spec().is_other_release(view.spec()));
    current.iter().find(is_replaced).map(ServiceView::name)
}

pub(super) async fn services_of(client: &Client, stack: &Stack) -> Result<Vec<ServiceView>, Failure> {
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
    let second = goals(client, stack, Changed::new(), &awaited).await?;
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

/// Returns a goal for each changed service, and for each other one that the managers do not call healthy. `awaited` are
/// the services that an earlier wait has covered.
async fn goals(client: &Client, stack: &Stack, mut changed: Changed, awaited: &BTreeSet<String>) -> Result<Vec<WaitGoal>, Failure> {
    let (mut goals, mut unchanged) = (Vec::new(), Vec::new());
    let views = services_of(client, stack).await?;
    for name in stack.services.iter().map(|service| service.spec.name.clone()) {
        let view = match views.iter().find(|view| view.name() == name) {
            Some(view) => view.clone(),
            None => client.one(&name).await.map_err(|failure| if failure.exit == Exit::NotFound { removed(&name) } else { failure })?,
        };
        let version = view.service.spec_version;
        if let Some(ended) = changed.remove(&name) {
            goals.push(WaitGoal { name, version, floor: Some(version), ended, ..WaitGoal::default() });
            continue;
        }
        if awaited.contains(&name) && view.state() == ServiceState::Canary {
            continue;
        }
        // Failures from before the deploy count too, so that a crash loop is reported without waiting for another restart.
        let update = view.service.update.as_ref();
        let (floor, rollback) = (update.map(|update| update.target), update.is_some_and(|update| update.state.is_rollback()));
        unchanged.push(WaitGoal { checks_health: !awaited.contains(&name), name, version, floor, rollback, ..WaitGoal::default() });
    }
    let checks = unchanged.into_iter().map(|goal| unless_healthy(client, goal));
    let unhealthy: Vec<Option<WaitGoal>> =
        futures::stream::iter(Vec::from_iter(checks)).buffered(MAX_CONCURRENT_CHECKS).try_collect().await?;
    Ok(goals.into_iter().chain(unhealthy.into_iter().flatten()).collect())
}

async fn unless_healthy(client: &Client, goal: WaitGoal) -> Result<Option<WaitGoal>, Failure> {
    use RolloutOutcome::{JobCompleted, JobScheduled, Succeeded};

    let report = report(client, &goal, Duration::ZERO).await?.report;
    let is_healthy = report.is_final && matches!(report.outcome, Succeeded | JobCompleted | JobScheduled);
    Ok((!is_healthy).then_some(goal))
}
