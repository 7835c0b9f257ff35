//! Logs of stacks, services and tasks: which tasks, and what of them. The broker brings the lines.

use std::sync::Arc;

use cluster_api::{ApiError, pb};
use cluster_decide::stack::is_of;
use cluster_state::View;
use cluster_types::{Service, Task, TaskId};
use tonic::Status;

use super::reference::{self, Meant};
use crate::core::Core;
use crate::logs::{Broker, Followed, Read, Wanted, has_container};

/// The lines of all tasks of services and stacks, or of single tasks.
pub(super) async fn open(core: &Arc<Core>, broker: &Arc<Broker>, request: &pb::LogsRequest) -> Result<Read, Status> {
    let term = core.term().ok_or_else(|| core.not_leading())?;
    let view = core.read_current().await?;
    let (mut of, mut tasks) = (Vec::new(), Vec::new());
    for text in std::iter::once(&request.reference).chain(&request.more) {
        let found = meant(&view, text)?;
        of.extend(found.0);
        tasks.extend(found.1);
    }
    let routed = if request.requests { routed(&view, &of, &request.reference)? } else { Vec::new() };
    broker.read(core, term, Wanted { tasks, of, routed, follow: request.follow, tail: request.tail, since_ms: request.since_ms })
}

/// The names of those services that have routes.
fn routed(view: &View, of: &[Followed], text: &str) -> Result<Vec<String>, ApiError> {
    let services = of.iter().filter(|of| of.place.is_none()).filter_map(|of| view.service(of.service));
    let names: Vec<String> = services.filter(|service| !service.spec.routes.is_empty()).map(|service| service.spec.name.clone()).collect();
    if names.is_empty() {
        return Err(ApiError::precondition(format!("{text} is no service or stack with a route")).hint("see all: cluster route ls"));
    }
    Ok(names)
}

/// A name is a service's before it is a stack's, and a stack's before it is the beginning of an id.
fn meant(view: &View, text: &str) -> Result<(Vec<Followed>, Vec<TaskId>), ApiError> {
    let stack: Vec<&Arc<Service>> = view.services().filter(|service| is_of(service, text)).collect();
    if !stack.is_empty() && view.service_by_name(text).is_none() {
        return Ok(all(view, &stack));
    }
    match reference::service_or_task(view, text)? {
        Meant::Service(service) => Ok(all(view, &[service])),
        Meant::Task(task) => one(view, task, text),
    }
}

fn all(view: &View, services: &[&Arc<Service>]) -> (Vec<Followed>, Vec<TaskId>) {
    let of = services.iter().map(|service| Followed { service: service.id, place: None }).collect();
    (of, services.iter().flat_map(|service| view.tasks_of_service(service.id)).map(|task| task.id).collect())
}

/// The task that is named. Of a place (`web.3`) it is the newest that has run, as one that waits for its start has nothing to read; who
/// follows a place goes on with the next task in it.
fn one<'v>(view: &'v View, mut task: &'v Arc<Task>, text: &str) -> Result<(Vec<Followed>, Vec<TaskId>), ApiError> {
    let is_place = text.matches('.').count() == 1;
    let of = Followed { service: task.service, place: Some((task.slot, task.node)) };
    if is_place && !has_container(task) {
        let ran = view.tasks_of_slot(task.service, task.slot).filter(|other| of.has(other) && has_container(other));
        task = ran.max_by_key(|other| other.meta.created).unwrap_or(task);
    }
    match task.node {
        Some(_) => Ok((is_place.then_some(of).into_iter().collect(), vec![task.id])),
        None => Err(ApiError::precondition(format!("the task {text} has not run yet, so it has no log"))
            .hint(format!("see what it waits for: cluster why {text}"))),
    }
}
