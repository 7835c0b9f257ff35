//! Lists and inspects tasks, each with the spec that it was created from.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use cluster_api::pb;
use cluster_client::{Client, NetworkView, NodeView, Resource, ServiceView, TaskView};
use cluster_types::{DesiredState, Service, ServiceId, ServiceMode, ServiceSpec, Task, TaskSpec, TaskState, Version};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use serde_json::{Value, json};

use super::cache::{self, Snapshot};
use super::spec::DockerSpec;
use super::{networks, task_status};
use crate::engine::Engine;
use crate::wire::{ApiError, ApiResult, Call, Filters, reply};

const FILTERS: [&str; 8] = ["id", "name", "label", "service", "node", "desired-state", "runtime", UP_TO_DATE];
/// The filter with which the Docker CLI requests the tasks for its progress display.
const UP_TO_DATE: &str = "_up-to-date";
/// The maximum number of specs that are fetched concurrently.
const MAX_CONCURRENT_FETCHES: usize = 16;

pub(super) async fn list(engine: &Arc<Engine>, call: Call) -> ApiResult {
    let question = format!("tasks {}", call.param("filters"));
    cache::cached_response(engine, question, |moment| async move { Box::pin(list_json(&moment, &call.filters(&FILTERS)?)).await }).await
}

async fn list_json(moment: &Snapshot, filters: &Filters) -> Result<Bytes, ApiError> {
    let is_progress = filters.flag(UP_TO_DATE)? == Some(true);
    let mut services: Vec<ServiceView> = find_all(&moment.client, filters.values("service")).await?;
    let nodes: Vec<NodeView> = find_all(&moment.client, filters.values("node")).await?;
    let mut request = pb::ListTasksRequest::default();
    if let [only] = &services[..] {
        request.service = only.service.id.to_string();
    }
    if let [only] = &nodes[..] {
        request.node = only.node.id.to_string();
    }
    let mut tasks = moment.client.tasks(request).await?;
    tasks.retain(|view| services.is_empty() || services.iter().any(|of| of.service.id == view.task.service));
    tasks.retain(|view| nodes.is_empty() || nodes.iter().any(|of| Some(of.node.id) == view.task.node));
    let around = TaskContext::fetch(moment, &tasks).await?;
    tasks.retain(|view| !services.is_empty() || !around.spec(&view.task).is_some_and(ServiceSpec::is_internal));
    tasks.retain(|view| matches_filters(view, around.spec(&view.task), filters));
    if is_progress {
        services = if services.is_empty() { moment.client.all().await? } else { services };
        let by_id: BTreeMap<ServiceId, &Service> = services.iter().map(|view| (view.service.id, &view.service)).collect();
        tasks.retain(|view| {
            by_id.get(&view.task.service).is_some_and(|service| is_up_to_date(&view.task, around.spec(&view.task), service))
        });
    }
    if !is_progress {
        return Ok(cache::json_array(tasks.iter().map(|view| around.to_json(view))));
    }
    let forgotten = services.iter().flat_map(|service| completed_placeholders(service, &tasks));
    Ok(cache::json_array(tasks.iter().map(|view| with_zero_based_slot(around.to_json(view), &view.task)).chain(forgotten)))
}

/// Converts a job task's slot to zero-based, because the Docker CLI numbers job slots from 0.
fn with_zero_based_slot(mut shown: Value, task: &Task) -> Value {
    if task.iteration > 0 && task.slot > 0 {
        shown["Slot"] = json!(task.slot - 1);
    }
    shown
}

async fn find_all<N: Resource>(client: &Client, references: &[String]) -> Result<Vec<N>, ApiError> {
    let mut found = Vec::new();
    for reference in references {
        found.push(cache::find_one(client, reference).await?);
    }
    Ok(found)
}

/// Returns whether a task matches the filters. Label filters use the service's labels, which is how
/// a stack's tasks are found.
fn matches_filters(view: &TaskView, spec: Option<&ServiceSpec>, filters: &Filters) -> bool {
    let task = &view.task;
    filters.allows("id", |id| task.id.to_string().starts_with(id))
        && filters.allows("name", |name| format!("{}.{}", view.name(), task.id).starts_with(name))
        && filters.allows("desired-state", |state| state.eq_ignore_ascii_case(task_status::desired(task).as_str()))
        && filters.allows("runtime", |runtime| runtime == "container")
        && filters.allows_labels(spec.map_or(&BTreeMap::new(), |spec| &spec.labels))
}

/// Returns whether the task is up to date, meaning that no update will replace it. Changed
/// constraints are not evaluated here. The managers do that, so a task that still exists after the
/// update has completed is assumed to satisfy them.
fn is_up_to_date(task: &Task, made_from: Option<&ServiceSpec>, service: &Service) -> bool {
    let (new, is_current) = (&*service.spec, task.spec_version == service.spec_version);
    let Some(old) = made_from.filter(|_| !is_current) else { return is_current };
    let is_under_way = service.update.as_ref().is_some_and(|update| !update.state.is_completed());
    let TaskSpec { container, reservation, limits, generic, network, force_update, placement, .. } = &new.task;
    (container, reservation, limits) == (&old.task.container, &old.task.reservation, &old.task.limits)
        && (generic, network, force_update) == (&old.task.generic, &old.task.network, &old.task.force_update)
        && new.task.network_ids().eq(old.task.network_ids())
        && new.host_ports().eq(old.host_ports())
        && (placement.constraints == old.task.placement.constraints || !is_under_way)
}

/// Returns placeholders for a job's completed tasks that are no longer stored. The Docker CLI
/// computes a job's progress by counting task objects, but the managers keep only a count and the
/// most recent tasks.
fn completed_placeholders(view: &ServiceView, tasks: &[TaskView]) -> impl Iterator<Item = Value> + use<> {
    let service = &view.service;
    let run = service.job.as_ref().filter(|_| matches!(service.spec.mode, ServiceMode::ReplicatedJob { .. })).map(|job| job.iteration);
    let is_of_run = |task: &&Task| task.service == service.id && Some(task.iteration) == run && task.desired != DesiredState::Remove;
    let kept = || tasks.iter().map(|view| &view.task).filter(is_of_run);
    let slots = |is_taken: fn(&&Task) -> bool| kept().filter(is_taken).map(|task| task.slot).collect::<BTreeSet<u64>>();
    let (taken, completed) = (slots(|_| true), slots(|task| task.status.state == TaskState::Complete));
    let count = usize::try_from(run.map_or(0, |_| view.completions.0)).unwrap_or_default().saturating_sub(completed.len());
    let (service, status) = (service.id.to_string(), json!({ "State": TaskState::Complete }));
    (1..).filter(move |slot| !taken.contains(slot)).take(count).map(move |slot| {
        json!({ "ServiceID": service, "Slot": slot - 1, "JobIteration": { "Index": run }, "DesiredState": "complete", "Status": status })
    })
}

pub(super) async fn inspect(engine: &Arc<Engine>, call: Call) -> ApiResult {
    cache::cached_response(engine, format!("task {}", call.object), |moment| async move {
        let view = find_task(&moment.client, &call.object).await?;
        Ok(reply::line(&TaskContext::fetch(&moment, std::slice::from_ref(&view)).await?.to_json(&view)))
    })
    .await
}

/// Fetches the task that a reference identifies.
pub(super) async fn find_task(client: &Client, reference: &str) -> Result<TaskView, ApiError> {
    let missing = || ApiError::not_found(format!("task {reference:.128} not found"));
    match client.tasks(pb::ListTasksRequest { reference: reference.to_owned(), ..Default::default() }).await.map_err(ApiError::from) {
        Err(fault) if fault.status == 404 => Err(missing()),
        found => found?.pop().ok_or_else(missing),
    }
}

/// The specs and networks that Docker embeds in a task but the cluster stores separately.
struct TaskContext<'a> {
    specs: BTreeMap<(ServiceId, Version), Option<Arc<DockerSpec>>>,
    networks: &'a [NetworkView],
}

impl<'a> TaskContext<'a> {
    async fn fetch(moment: &'a Snapshot, tasks: &[TaskView]) -> Result<Self, ApiError> {
        let keys: BTreeSet<_> = tasks.iter().map(|view| (view.task.service, view.task.spec_version)).collect();
        let fetches: Vec<_> = keys.iter().map(|(service, version)| moment.spec(*service, *version)).collect();
        let specs: Vec<_> = stream::iter(fetches).buffered(MAX_CONCURRENT_FETCHES).boxed().try_collect().await?;
        Ok(Self { specs: keys.into_iter().zip(specs).collect(), networks: moment.networks().await? })
    }

    fn docker_spec(&self, task: &Task) -> Option<&DockerSpec> {
        self.specs.get(&(task.service, task.spec_version))?.as_deref()
    }

    fn spec(&self, task: &Task) -> Option<&ServiceSpec> {
        self.docker_spec(task).map(|written| &*written.spec)
    }

    fn to_json(&self, view: &TaskView) -> Value {
        let (mut shown, task) = (view.inspect(), &view.task);
        let image_alone = || json!({ "ContainerSpec": { "Image": view.image } });
        shown["Spec"] = self.docker_spec(task).map_or_else(image_alone, |written| written.json["TaskTemplate"].clone());
        shown["Labels"] = json!({});
        shown["DesiredState"] = json!(task_status::desired(task));
        shown["Status"]["Message"] = json!(task_status::message(task));
        if let Some(error) = task_status::error(task, &view.image) {
            shown["Status"]["Err"] = json!(error);
        }
        // Omit the task name, because clients build it themselves. Docker's form of the name also
        // differs from ours by including the task ID.
        shown.as_object_mut().and_then(|shown| shown.remove("Name"));
        if let Some(granted) = shown.as_object_mut().and_then(|shown| shown.remove("AssignedGenericResources")) {
            shown["GenericResources"] = granted;
        }
        if task.status.container.is_some() {
            let container = &mut shown["Status"]["ContainerStatus"];
            container["ContainerID"] = json!(cluster_standalone::container_id(task.id));
            container["ExitCode"] = json!(container["ExitCode"].as_i64().unwrap_or_default());
        }
        for (at, has) in task.addresses.iter().enumerate() {
            if let Some(network) = self.networks.iter().find(|view| view.network.id == has.network) {
                shown["NetworksAttachments"][at]["Network"] = networks::task_network_json(network);
            }
        }
        shown
    }
}
