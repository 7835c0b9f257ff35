//! Resolves a log request for stacks, services or tasks into the tasks to read. The log broker
//! delivers the lines.

mod quote;

use std::collections::BTreeSet;
use std::sync::Arc;

use cluster_api::{ApiError, ApiErrorKind, pb};
use cluster_decide::base::stack_objects::belongs_to;
use cluster_state::View;
use cluster_types::limits::MAX_NAME_LENGTH;
use cluster_types::{Service, Task, TaskId, Timestamp};
use tonic::Status;

use super::reference::{self, ServiceOrTask};
use crate::core::Core;
use crate::history;
use crate::logs::{LogBroker, LogQuery, LogStream, TaskSelector, has_container};
use crate::scope;

/// The longest name, such as `db`, with which some ID is likely to start.
const MAX_ACCIDENTAL_PREFIX: usize = 4;

/// Opens a log stream for all tasks of services and stacks, or for individual tasks.
pub(super) async fn open(core: &Arc<Core>, broker: &Arc<LogBroker>, request: &pb::LogsRequest) -> Result<LogStream, Status> {
    let term = core.term().ok_or_else(|| core.not_leader_error())?;
    let view = core.read_current().await?;
    let pb::LogsRequest { follow, tail, since_ms, until_ms, .. } = *request;
    let removed = removed_services(core, &view, request).await;
    let query = LogQuery { follow, tail, since_ms, until_ms, pattern: request.pattern.clone(), ..sources(&view, request, &removed)? };
    if !request.masks_secrets {
        return broker.read(core, term, query);
    }
    let mask = quote::mask_for(&view, &query);
    Ok(quote::masked(broker.read(core, term, query)?, mask))
}

fn asks_for_archives(request: &pb::LogsRequest) -> bool {
    request.archives && !request.follow && !request.requests
}

/// Returns the references that match an ID by chance, and name a service that was removed.
async fn removed_services(core: &Core, view: &View, request: &pb::LogsRequest) -> BTreeSet<String> {
    let is_prefix = |text: &&String| {
        text.len() <= MAX_ACCIDENTAL_PREFIX
            && !view.services().any(|service| service.spec.name == **text || belongs_to(service, text))
            && !reference::service_or_task(view, text).is_err_and(|error| error.kind == ApiErrorKind::NotFound)
    };
    let prefixes = Vec::from_iter(std::iter::once(&request.reference).chain(&request.more).filter(is_prefix).cloned());
    let Some(stored) = core.history.as_ref().filter(|_| asks_for_archives(request) && !prefixes.is_empty()) else { return BTreeSet::new() };
    let since = Timestamp(request.since_ms.unwrap_or_default());
    let found = history::access(stored, move |stored| {
        let mut names = BTreeSet::new();
        stored.scan_events(since, |events| {
            names.extend(
                events.into_iter().filter(|event| event.r#type == "service" && prefixes.contains(&event.name)).map(|event| event.name),
            );
            Ok(())
        })?;
        Ok(names)
    });
    found.await.unwrap_or_default()
}

/// Returns a query for the tasks, access logs or archives that a request refers to.
fn sources(view: &View, request: &pb::LogsRequest, removed: &BTreeSet<String>) -> Result<LogQuery, ApiError> {
    let (mut query, mut first_unknown) = (LogQuery::default(), None);
    let mut reads_archives = asks_for_archives(request);
    for text in std::iter::once(&request.reference).chain(&request.more) {
        let target = if removed.contains(text) { Err(ApiError::not_found("service", text)) } else { resolve_target(view, text) };
        match target {
            Ok((of, tasks)) => {
                reads_archives &= !of.is_empty() && of.iter().all(|of| of.place.is_none());
                query.archives.extend(of.iter().filter_map(|of| view.service(of.service)).map(|service| service.spec.name.clone()));
                query.of.extend(of);
                query.tasks.extend(tasks);
            }
            Err(error)
                if error.kind == ApiErrorKind::NotFound
                    && text.len() <= MAX_NAME_LENGTH
                    && !text.contains('.')
                    && scope::of(view).has_service_or_stack(text) =>
            {
                query.archives.push(text.clone());
                first_unknown.get_or_insert(error);
            }
            Err(error) => return Err(error),
        }
    }
    if reads_archives {
        return Ok(LogQuery { on_all_nodes: true, ..query });
    }
    first_unknown.map_or(Ok(()), Err)?;
    let routed = if request.requests { routed_services(view, &query.of, &request.reference)? } else { Vec::new() };
    Ok(LogQuery { routed, archives: Vec::new(), ..query })
}

/// Returns the names of the selected services that have routes.
fn routed_services(view: &View, of: &[TaskSelector], text: &str) -> Result<Vec<String>, ApiError> {
    let services = of.iter().filter(|of| of.place.is_none()).filter_map(|of| view.service(of.service));
    let names: Vec<String> = services.filter(|service| !service.spec.routes.is_empty()).map(|service| service.spec.name.clone()).collect();
    if names.is_empty() {
        return Err(
            ApiError::precondition(format!("{text} is not a service or stack with a route")).hint("list the routes: cluster route ls")
        );
    }
    Ok(names)
}

/// Resolves a reference. A service name takes precedence over a stack name, and a stack name over
/// an id prefix.
fn resolve_target(view: &View, text: &str) -> Result<(Vec<TaskSelector>, Vec<TaskId>), ApiError> {
    let stack: Vec<&Arc<Service>> = view.services().filter(|service| belongs_to(service, text)).collect();
    if !stack.is_empty() && view.service_by_name(text).is_none() && scope::of(view).has_stack(text) {
        return Ok(service_targets(view, &stack));
    }
    match reference::service_or_task(view, text)? {
        ServiceOrTask::Service(service) => Ok(service_targets(view, &[service])),
        ServiceOrTask::Task(task) => task_target(view, task, text),
    }
}

fn service_targets(view: &View, services: &[&Arc<Service>]) -> (Vec<TaskSelector>, Vec<TaskId>) {
    let of = services.iter().map(|service| TaskSelector { service: service.id, place: None }).collect();
    (of, services.iter().flat_map(|service| view.tasks_of_service(service.id)).map(|task| task.id).collect())
}

/// Resolves a task reference. For a slot such as `web.3`, selects the newest task that has run,
/// because a task that has not started has no logs. When the logs of a slot are followed, the
/// stream continues with the slot's next task.
fn task_target<'v>(view: &'v View, mut task: &'v Arc<Task>, text: &str) -> Result<(Vec<TaskSelector>, Vec<TaskId>), ApiError> {
    let is_place = text.matches('.').count() == 1;
    let of = TaskSelector { service: task.service, place: Some((task.slot, task.node)) };
    if is_place && !has_container(task) {
        let ran = view.tasks_of_slot(task.service, task.slot).filter(|other| of.matches(other) && has_container(other));
        task = ran.max_by_key(|other| other.meta.created).unwrap_or(task);
    }
    match task.node {
        Some(_) => Ok((is_place.then_some(of).into_iter().collect(), vec![task.id])),
        None => Err(ApiError::precondition(format!("task {text} has no logs because it has not started yet"))
            .hint(format!("see why it is waiting: cluster why {text}"))),
    }
}
