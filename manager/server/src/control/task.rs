//! The control method that lists tasks, optionally filtered by service, node or reference.

use std::sync::Arc;

use cluster_api::{ApiError, pb};
use cluster_state::View;
use cluster_types::{NodeId, ServiceId, Task, TaskId};

use super::{page, reference};
use crate::core::{Core, Freshness};

/// Lists the tasks that match all given filters, ordered by id.
pub(super) async fn list(core: &Core, request: pb::ListTasksRequest) -> Result<(pb::ListTasksResponse, Freshness), ApiError> {
    let after = page::parse_token::<TaskId>(&request.page_token)?;
    let (view, freshness) = core.read().await;
    let service = resolve_if_set(&request.service, |text| reference::service(&view, text).map(|service| service.id))?;
    let node = resolve_if_set(&request.node, |text| reference::node(&view, text).map(|node| node.id))?;
    let mut tasks = match resolve_if_set(&request.reference, |text| reference::task(&view, text))? {
        Some(task) => vec![task],
        None => candidate_tasks(&view, service, node),
    };
    tasks.retain(|task| service.is_none_or(|id| task.service == id) && node.is_none_or(|id| task.node == Some(id)));
    let own = crate::scope::of(&view);
    tasks.retain(|task| after.is_none_or(|after| task.id > after) && own.has_task(task));
    let page = page::first_page(tasks.into_iter().map(|task| (task.id, task_message(&view, &view.with_pending_reason(task)))));
    Ok((pb::ListTasksResponse { tasks: page.items, next_page_token: page.next }, freshness))
}

/// Returns the tasks to filter, ordered by id, using the narrowest index.
fn candidate_tasks(view: &View, service: Option<ServiceId>, node: Option<NodeId>) -> Vec<&Arc<Task>> {
    match (service, node) {
        (Some(service), _) => {
            let mut tasks: Vec<_> = view.tasks_of_service(service).collect();
            tasks.sort_by_key(|task| task.id);
            tasks
        }
        (None, Some(node)) => view.tasks_on_node(node).collect(),
        (None, None) => view.tasks().collect(),
    }
}

fn resolve_if_set<T>(reference: &str, resolve: impl FnOnce(&str) -> Result<T, ApiError>) -> Result<Option<T>, ApiError> {
    if reference.is_empty() { Ok(None) } else { resolve(reference).map(Some) }
}

/// Builds the API message for a task, with its service name, hostname, image and ports.
fn task_message(view: &View, task: &Task) -> pb::Task {
    let spec = view.spec_of(task);
    let open: Vec<pb::PublishedPort> =
        task.status.container.iter().flat_map(|container| &container.ports).map(|bound| (&bound.port).into()).collect();
    let asked = || spec.iter().flat_map(|spec| spec.host_ports()).map(Into::into).collect();
    pb::Task {
        service_name: spec.map(|spec| spec.name.clone()).unwrap_or_default(),
        node_hostname: task.node.and_then(|node| view.node(node)).map(|node| node.description.hostname.clone()).unwrap_or_default(),
        image: spec.map(|spec| spec.task.container.image.clone()).unwrap_or_default(),
        ports: if open.is_empty() { asked() } else { open },
        ..task.into()
    }
}
