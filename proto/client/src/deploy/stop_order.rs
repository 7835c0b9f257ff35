//! Removes the services of a stack in the reverse order of their dependencies, so that a service
//! can still use its database while it shuts down.

use std::time::Duration;

use cluster_api::pb;
use cluster_types::{NodeState, ServiceSpec, TaskId, stack_of};
use tokio::time::Instant;

use crate::{Client, Exit, Failure, NodeView, ServiceView, one_off};

/// How long a container may take to stop beyond its own timeout.
const STOP_MARGIN: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Removes the services that depend on others, and waits for their containers to stop. The
/// remaining services can then be removed together.
pub(super) async fn remove_dependents(client: &Client, stack: &str) -> Result<(), Failure> {
    let mut remaining = client.all::<ServiceView>().await?;
    remaining.retain(|view| stack_of(&view.spec().labels) == Some(stack));
    loop {
        let names = next_to_stop(&remaining.iter().map(|view| &**view.spec()).collect::<Vec<_>>());
        let next: Vec<ServiceView> = remaining.extract_if(.., |view| names.iter().any(|name| name == view.name())).collect();
        let Some(timeout) = next.iter().map(|view| view.spec().task.container.stop_timeout()).max() else { return Ok(()) };
        let tasks = running_tasks(client, &next).await?;
        for view in &next {
            one_off::remove(client, &view.service.id.to_string()).await?;
        }
        let started = Instant::now();
        for task in tasks {
            while started.elapsed() < timeout.saturating_add(STOP_MARGIN) && is_running(client, task).await? {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        }
    }
}

/// Returns the services that depend on one of `specs`, and on which none of them depends.
fn next_to_stop(specs: &[&ServiceSpec]) -> Vec<String> {
    let needs = |spec: &ServiceSpec, other: &ServiceSpec| {
        spec.depends_on.iter().any(|dependency| dependency.service == other.name) || spec.task.parent() == Some(&other.name)
    };
    let is_next = |spec: &&&ServiceSpec| specs.iter().any(|other| needs(spec, other)) && !specs.iter().any(|other| needs(other, spec));
    specs.iter().filter(is_next).map(|spec| spec.name.clone()).collect()
}

/// Returns the unfinished tasks on the nodes that can report their exit.
async fn running_tasks(client: &Client, services: &[ServiceView]) -> Result<Vec<TaskId>, Failure> {
    let nodes = client.all::<NodeView>().await?;
    let is_ready = |id| nodes.iter().any(|view| view.node.id == id && view.node.status.state == NodeState::Ready);
    let mut running = Vec::new();
    for service in services {
        let tasks = client.tasks_of(service).await?.into_iter().map(|view| view.task);
        running.extend(tasks.filter(|task| !task.status.state.is_terminal() && task.node.is_some_and(is_ready)).map(|task| task.id));
    }
    Ok(running)
}

async fn is_running(client: &Client, task: TaskId) -> Result<bool, Failure> {
    match client.tasks(pb::ListTasksRequest { reference: task.to_string(), ..Default::default() }).await {
        Err(failure) if failure.exit == Exit::NotFound => Ok(false),
        tasks => Ok(tasks?.iter().any(|view| !view.task.status.state.is_terminal())),
    }
}

#[cfg(test)]
mod tests {
    use cluster_types::{Dependency, DependencyCondition};

    use super::*;

    #[test]
    fn a_service_stops_before_the_services_that_it_depends_on() {
        let spec = |(name, needs): (&str, &[&str])| {
            let dependency = |service: &&str| Dependency { service: (*service).to_owned(), condition: DependencyCondition::Started };
            ServiceSpec { name: name.to_owned(), depends_on: needs.iter().map(dependency).collect(), ..ServiceSpec::default() }
        };
        let mut specs =
            [("db", &[][..]), ("api", &["db"]), ("proxy", &["api"]), ("cron", &["db"]), ("cache", &["gone"])].map(spec).to_vec();
        for expected in [&["proxy", "cron"][..], &["api"], &[]] {
            let next = next_to_stop(&specs.iter().collect::<Vec<_>>());
            assert_eq!(next, expected);
            specs.retain(|spec| !next.contains(&spec.name));
        }
    }
}
