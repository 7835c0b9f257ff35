//! The endpoints that create, update, roll back and remove services.

use std::sync::Arc;
use std::time::Duration;

use cluster_api::pb;
use cluster_client::{Client, Failure, ServiceView, call_with_timeout, request_id, service_from_response};
use cluster_types::{PublishMode, Service, ServiceSpec};
use http::StatusCode;
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use super::login;
use crate::engine::Engine;
use crate::swarm::{cache, cluster, phrases, spec};
use crate::wire::{ApiError, ApiResult, Call, reply, wording};

/// How long to wait for the leader to act on a new spec, and the polling interval.
const RECONCILE_TIMEOUT: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

pub(in crate::swarm) async fn create(engine: &Arc<Engine>, mut call: Call) -> ApiResult {
    let (client, body) = (&engine.client, call.json().await?);
    let (mut spec, mut warnings) = spec::read(&body, None, cache::snapshot(engine).await?.networks().await?)?;
    if spec.name.is_empty() {
        spec.name = format!("service-{}", &request_id()[17..]);
    }
    warnings.extend(login::store_credentials(client, call.header("x-registry-auth"), &spec.task.container.image).await);
    if spec.schedule.is_some() && call.header("user-agent").starts_with("Docker-Client") {
        warnings.push("the job only runs on its schedule, so without --detach the docker command waits indefinitely".to_owned());
    }
    let request =
        pb::CreateServiceRequest { spec: Some((&spec).into()), request_id: request_id(), resolve: resolve(&spec), ..Default::default() };
    let made = with_phrase(client, call_with_timeout(client.control().create_service(request)).await, &spec, None).await?;
    let service = service_from_response(made.service)?.service;
    wait_until_reconciled(client, &service).await;
    reply::created(&json!({ "ID": service.id.to_string(), "Warnings": warnings_json(&warnings, &made.warnings) }))
}

pub(in crate::swarm) async fn update(engine: &Arc<Engine>, mut call: Call) -> ApiResult {
    let (seen, body) = (cluster::version(&call)?, call.json().await?);
    let service = cache::find_one::<ServiceView>(&engine.client, &call.object).await?.service;
    // Accept any version since the spec last changed. Later status changes, such as update
    // progress, are not conflicts.
    if !(service.spec_version.0..=service.meta.version.0).contains(&seen) {
        return Err(ApiError::out_of_sequence());
    }
    let warnings = match call.param("rollback") {
        "" | "none" => replace(engine, &service, &body, call.header("x-registry-auth")).await?,
        "previous" => roll_back(&engine.client, &service).await?,
        other => return Err(ApiError::bad_request(format!("unrecognized rollback option {other}"))),
    };
    reply::json(&json!({ "Warnings": warnings }))
}

async fn replace(engine: &Engine, service: &Service, body: &Value, credentials: &str) -> Result<Value, ApiError> {
    let client = &engine.client;
    let (mut spec, mut warnings) = spec::read(body, Some(&service.spec), cache::snapshot(engine).await?.networks().await?)?;
    spec::keep_canaries(service, &mut spec);
    warnings.extend(login::store_credentials(client, credentials, &spec.task.container.image).await);
    let (reference, expect, request_id) = (service.id.to_string(), service.meta.version.0, request_id());
    let request = pb::UpdateServiceRequest {
        reference,
        expect,
        spec: Some((&spec).into()),
        request_id,
        always_advance: true,
        resolve: resolve(&spec),
        message: String::new(),
    };
    let changed = call_with_timeout(client.control().update_service(request)).await;
    let changed = with_phrase(client, changed, &spec, Some(&service.spec)).await?;
    wait_until_reconciled(client, &service_from_response(changed.service)?.service).await;
    Ok(warnings_json(&warnings, &changed.warnings))
}

/// Docker's clients pin an image themselves. A tag that they leave unpinned must stay so, because its
/// new tasks are meant to run the tag's current image.
fn resolve(spec: &ServiceSpec) -> i32 {
    if spec.task.container.image.contains('@') { pb::Resolve::Changed } else { pb::Resolve::Never }.into()
}

/// Puts Docker's phrase before the error with which the managers rejected a spec.
async fn with_phrase<T>(client: &Client, result: Result<T, Failure>, spec: &ServiceSpec, old: Option<&ServiceSpec>) -> Result<T, ApiError> {
    let failure = match result {
        Ok(response) => return Ok(response),
        Err(failure) => failure,
    };
    // The phrase for a port conflict names the other service.
    let may_conflict = !spec.ports.is_empty() && !failure.causes.is_empty();
    let others = if may_conflict { client.all::<ServiceView>().await.unwrap_or_default() } else { Vec::new() };
    Err(phrases::service(failure, spec, old, &others))
}

async fn roll_back(client: &Client, service: &Service) -> Result<Value, ApiError> {
    if service.history.len() < 2 {
        return Err(ApiError::bad_request(format!("service {} does not have a previous spec", service.spec.name)));
    }
    let request = pb::RollBackServiceRequest { reference: service.id.to_string(), request_id: request_id(), ..Default::default() };
    wait_until_reconciled(
        client,
        &service_from_response(call_with_timeout(client.control().roll_back_service(request)).await?.service)?.service,
    )
    .await;
    Ok(Value::Null)
}

/// Briefly waits until the leader has started the job run (for a job) and allocated the published
/// ports. Clients read both right after the change, and do not retry.
async fn wait_until_reconciled(client: &Client, written: &Service) {
    let wait = async {
        let mut is_done = is_reconciled(written);
        while !is_done {
            sleep(POLL_INTERVAL).await;
            is_done =
                cache::find_one::<ServiceView>(client, &written.id.to_string()).await.ok().is_none_or(|view| is_reconciled(&view.service));
        }
    };
    // Ignore a timeout, because the change has been applied either way.
    drop(timeout(RECONCILE_TIMEOUT, wait).await);
}

fn is_reconciled(service: &Service) -> bool {
    let ports = service.spec.ports.iter().filter(|port| port.mode == PublishMode::Ingress).count();
    let has_run = !service.spec.mode.is_job() || service.job.as_ref().is_some_and(|job| job.cause >= service.spec_version.0);
    has_run && (service.endpoint.ports.len() == ports || service.endpoint.error.is_some())
}

fn warnings_json(ours: &[String], managers: &[String]) -> Value {
    let all: Vec<String> = ours.iter().chain(managers).map(|warning| wording::with_docker_commands(warning)).collect();
    json!(Some(all).filter(|all| !all.is_empty()))
}

pub(in crate::swarm) async fn remove(engine: &Arc<Engine>, call: Call) -> ApiResult {
    let reference = cache::find_one::<ServiceView>(&engine.client, &call.object).await?.service.id.to_string();
    call_with_timeout(engine.client.control().remove_service(pb::RemoveServiceRequest { reference, request_id: request_id() })).await?;
    reply::empty(StatusCode::OK)
}
