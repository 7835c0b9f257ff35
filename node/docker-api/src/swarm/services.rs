//! Lists and inspects services in Docker's format.

pub(super) mod change;
mod login;

use std::sync::Arc;

use cluster_client::ServiceView;
use cluster_types::{Service, UpdateState, UpdateStatus};
use serde_json::{Value, json};

use super::cache::{self, Snapshot};
use super::ingress;
use super::spec::DockerSpec;
use crate::engine::Engine;
use crate::wire::{ApiError, ApiResult, Call, Filters, reply};

pub(super) async fn list(engine: &Arc<Engine>, call: Call) -> ApiResult {
    let with_status = call.flag("status");
    cache::cached_response(engine, format!("services {with_status} {}", call.param("filters")), |moment| async move {
        let filters = call.filters(&["id", "name", "label", "mode", "runtime"])?;
        let mut all = Vec::new();
        for view in moment.client.all::<ServiceView>().await? {
            if !view.spec().is_internal() && matches_filters(&view.service, &filters) {
                all.push((previous(&moment, &view.service).await?, view));
            }
        }
        let ingress = ingress::id(&moment).await?;
        let shown = all.iter().map(|(previous, view)| (to_json(view, previous.as_deref(), with_status, false), &view.service));
        Ok(cache::json_array(shown.map(|(shown, service)| ingress::with_address(shown, service, ingress.as_deref()))))
    })
    .await
}

fn matches_filters(service: &Service, filters: &Filters) -> bool {
    filters.allows("id", |id| service.id.to_string().starts_with(id))
        && filters.allows("name", |name| service.spec.name.starts_with(name))
        && filters.allows("mode", |mode| mode == service.spec.mode.as_str())
        && filters.allows("runtime", |runtime| runtime == "container")
        && filters.allows_labels(&service.spec.labels)
}

pub(super) async fn inspect(engine: &Arc<Engine>, call: Call) -> ApiResult {
    let with_defaults = call.flag("insertDefaults");
    cache::cached_response(engine, format!("service {with_defaults} {}", call.object), |moment| async move {
        let view: ServiceView = cache::find_one(&moment.client, &call.object).await?;
        let previous = previous(&moment, &view.service).await?;
        let shown = to_json(&view, previous.as_deref(), false, with_defaults);
        Ok(reply::line(&ingress::with_address(shown, &view.service, ingress::id(&moment).await?.as_deref())))
    })
    .await
}

/// Returns the spec from before the last request. Scaling and an unchanged spec add no revision.
async fn previous(moment: &Snapshot, service: &Service) -> Result<Option<Arc<DockerSpec>>, ApiError> {
    let is_unchanged = service.update.as_ref().is_some_and(|update| update.target == service.spec_version && is_resubmitted(update));
    match &service.history[..] {
        [.., last] if is_unchanged || last.scaled.is_some() => moment.spec(service.id, service.spec_version).await,
        [.., before, _] => moment.spec(service.id, before.spec_version).await,
        _ => Ok(None),
    }
}

/// Gives the ports of an endpoint the names that they have in its spec.
fn name_ports(endpoint: &mut Value) {
    let requested = endpoint["Spec"]["Ports"].as_array().cloned().unwrap_or_default();
    for port in endpoint.get_mut("Ports").and_then(Value::as_array_mut).into_iter().flatten() {
        let is_same =
            |other: &&Value| ["TargetPort", "Protocol", "PublishedPort"].iter().all(|key| other[key].is_null() || other[key] == port[key]);
        if let Some(name) = requested.iter().find(is_same).and_then(|other| other.get("Name")) {
            port["Name"] = name.clone();
        }
    }
}

fn to_json(view: &ServiceView, previous: Option<&DockerSpec>, with_status: bool, with_defaults: bool) -> Value {
    let (mut shown, service) = (view.inspect(), &view.service);
    shown["Spec"] = DockerSpec::new(Arc::clone(&service.spec)).to_json(with_defaults);
    shown["Endpoint"]["Spec"] = shown["Spec"]["EndpointSpec"].clone();
    name_ports(&mut shown["Endpoint"]);
    shown["ServiceStatus"]["CompletedTasks"] = json!(view.completions.0);
    if let Some(previous) = previous {
        shown["PreviousSpec"] = previous.to_json(with_defaults);
    }
    if service.spec.mode.is_job() && service.job.is_none() {
        shown["JobStatus"] = json!({ "JobIteration": { "Index": 0 } });
    }
    let update = service.update.as_ref().filter(|update| is_of_last_change(update, service));
    if update.is_some_and(|update| update.state == UpdateState::Canary) {
        // Docker has no canary state, so report an update that is waiting for the user as paused.
        shown["UpdateStatus"]["State"] = json!(UpdateState::Paused.as_str());
    }
    for (key, is_shown) in [("History", false), ("ServiceStatus", with_status), ("UpdateStatus", update.is_some())] {
        if !is_shown {
            shown.as_object_mut().and_then(|shown| shown.remove(key));
        }
    }
    shown
}

/// Returns whether an update belongs to the service's latest change. Only such an update is shown.
/// Docker clears the update status on each change, so the Docker CLI would mistake an older
/// completed update for the one that it just started.
fn is_of_last_change(update: &UpdateStatus, service: &Service) -> bool {
    let scaled = service.history.last().and_then(|revision| revision.scaled.as_ref());
    let is_scaled_since = scaled.zip(update.completed).is_some_and(|(scaled, completed)| scaled.at >= completed);
    update.target == service.spec_version && !(update.state.is_completed() && (is_scaled_since || is_resubmitted(update)))
}

/// The managers record that the same spec was submitted again as progress after completion.
fn is_resubmitted(update: &UpdateStatus) -> bool {
    update.completed.is_some_and(|completed| update.progressed > completed)
}
