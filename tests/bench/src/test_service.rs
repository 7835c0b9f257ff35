//! Creates and removes the service for benchmarks that run real containers.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use cluster_api::pb;
use cluster_client::{Client, Failure, call_with_timeout, request_id};
use cluster_types::{ContainerSpec, RestartPolicy, ServiceMode, ServiceSpec, TaskId, TaskSpec};

use crate::bench_failure;

/// The base interval between checks for remaining tasks.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Creates the service. Replicas that exit are replaced without a delay.
pub(crate) async fn create(client: &Client, name: &str, image: &str, replicas: u64) -> Result<(), Failure> {
    let task = TaskSpec {
        container: ContainerSpec { image: image.to_owned(), ..ContainerSpec::default() },
        restart: RestartPolicy { delay: Duration::ZERO, ..RestartPolicy::default() },
        ..TaskSpec::default()
    };
    let spec = ServiceSpec { name: name.to_owned(), task, mode: ServiceMode::Replicated { replicas }, ..ServiceSpec::default() };
    let request = pb::CreateServiceRequest { spec: Some((&spec).into()), request_id: request_id(), ..Default::default() };
    call_with_timeout(client.control().create_service(request)).await.map(drop)
}

/// Removes the service and waits until all its tasks are gone, so that the cleanup does not affect
/// the next round. Returns the elapsed time.
pub(crate) async fn remove(client: &Client, name: String, timeout: Duration) -> Result<Duration, Failure> {
    let tasks = client.tasks(pb::ListTasksRequest { service: name.clone(), ..Default::default() }).await?;
    let tasks: BTreeSet<TaskId> = tasks.iter().map(|view| view.task.id).collect();
    let begun = Instant::now();
    call_with_timeout(client.control().remove_service(pb::RemoveServiceRequest { reference: name, request_id: request_id() })).await?;
    while client.tasks(pb::ListTasksRequest::default()).await?.iter().any(|view| tasks.contains(&view.task.id)) {
        if begun.elapsed() > timeout {
            return Err(bench_failure(format!("tasks of the removed service still exist after {timeout:?}")));
        }
        // Poll less often for long lists, so that listing does not take CPU time from the cleanup.
        tokio::time::sleep(POLL_INTERVAL * (1 + u32::try_from(tasks.len() / 100).unwrap_or(0))).await;
    }
    Ok(begun.elapsed())
}
