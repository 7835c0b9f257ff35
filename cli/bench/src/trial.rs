//! The service that a measurement of real containers makes, and takes away again.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use cluster_api::pb;
use cluster_client::{Client, Failure, answer, request_id};
use cluster_types::{ContainerSpec, RestartPolicy, ServiceMode, ServiceSpec, TaskId, TaskSpec};

use crate::failed;

/// Between two looks for what is left of a service.
const LOOK_AGAIN: Duration = Duration::from_millis(20);

/// Asks for it. A replica that ends is replaced at once.
pub(crate) async fn create(client: &Client, name: &str, image: &str, replicas: u64) -> Result<(), Failure> {
    let task = TaskSpec {
        container: ContainerSpec { image: image.to_owned(), ..ContainerSpec::default() },
        restart: RestartPolicy { delay: Duration::ZERO, ..RestartPolicy::default() },
        ..TaskSpec::default()
    };
    let spec = ServiceSpec { name: name.to_owned(), task, mode: ServiceMode::Replicated { replicas }, ..ServiceSpec::default() };
    let request = pb::CreateServiceRequest { spec: Some((&spec).into()), request_id: request_id(), ..Default::default() };
    answer(client.control().create_service(request)).await.map(drop)
}

/// Until nothing of it is left: what is cleaned up is not the next round's affair. Says how long that took.
pub(crate) async fn remove(client: &Client, name: String, patience: Duration) -> Result<Duration, Failure> {
    let tasks = client.tasks(pb::ListTasksRequest { service: name.clone(), ..Default::default() }).await?;
    let tasks: BTreeSet<TaskId> = tasks.iter().map(|view| view.task.id).collect();
    let begun = Instant::now();
    answer(client.control().remove_service(pb::RemoveServiceRequest { reference: name, request_id: request_id() })).await?;
    while client.tasks(pb::ListTasksRequest::default()).await?.iter().any(|view| tasks.contains(&view.task.id)) {
        if begun.elapsed() > patience {
            return Err(failed(format!("tasks of a removed service are still there after {patience:?}")));
        }
        // A long list must not keep the processors from what it waits for.
        tokio::time::sleep(LOOK_AGAIN * (1 + u32::try_from(tasks.len() / 100).unwrap_or(0))).await;
    }
    Ok(begun.elapsed())
}
