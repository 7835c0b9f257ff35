//! The endpoints that create, update, roll back and remove services.

use std::sync::Arc;
use std::time::Duration;

use cluster_api::pb;
use cluster_client::{Client, ServiceView, answer, answered, request_id};
use cluster_types::{PublishMode, Service};
use http::StatusCode;
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use super::login;
use crate::engine::Engine;
use crate::swarm::{cluster, memory, spec};
use crate::wire::{Answer, Call, Fault, reply};

/// How long to wait for the leader to act on a new spec, and the polling interval.
const NOTICE: Duration = Duration::from_secs(2);
const AGAIN: Duration = Duration::from_millis(10);

pub(in crate::swarm) async fn create(engine: &Arc<Engine>, mut call: Call) -> Answer {
    let (client, body) = (&engine.client, call.json().await?);
    let (mut spec, mut warnings) = spec::read(&body, None, memory::now(engine).await?.networks().await?)?;
    if spec.name.is_empty() {
        spec.name = format!("service-{}", &request_id()[17..]);
    }
    warnings.extend(login::keep(client, call.header("x-registry-auth"), &spec.task.container.image).await);
    if spec.schedule.is_some() && call.header("user-agent").starts_with("Docker-Client") {
        warnings.push("the job only runs on its schedule, so without --detach the docker command waits indefinitely".to_owned());
    }
    let request = pb::CreateServiceRequest { spec: Some((&spec).into()), request_id: request_id(), ..Default::default() };
    let made = answer(client.control().create_service(request)).await?;
    let service = answered(made.service)?.service;
    noticed(client, &service).await;
    reply::created(&json!({ "ID": service.id.to_string(), "Warnings": listed(warnings, made.warnings) }))
}

pub(in crate::swarm) async fn update(engine: &Arc<Engine>, mut call: Call) -> Answer {
    let (seen, body) = (cluster::version(&call)?, call.json().await?);
    let service = memory::one::<ServiceView>(&engine.client, &call.object).await?.service;
    // Accept any version since the spec last changed. Later status changes, such as update
    // progress, are not conflicts.
    if !(service.spec_version.0..=service.meta.version.0).contains(&seen) {
        return Err(Fault::out_of_sequence());
    }
    let warnings = match call.text("rollback") {
        "" | "none" => replace(engine, &service, &body, call.header("x-registry-auth")).await?,
        "previous" => roll_back(&engine.client, &service).await?,
        other => return Err(Fault::bad(format!("unrecognized rollback option {other}"))),
    };
    reply::json(&json!({ "Warnings": warnings }))
}

async fn replace(engine: &Engine, service: &Service, body: &Value, credentials: &str) -> Result<Value, Fault> {
    let client = &engine.client;
    let (spec, mut warnings) = spec::read(body, Some(&service.spec), memory::now(engine).await?.networks().await?)?;
    warnings.extend(login::keep(client, credentials, &spec.task.container.image).await);
    let (reference, expect, spec) = (service.id.to_string(), service.meta.version.0, Some((&spec).into()));
    let request = pb::UpdateServiceRequest { reference, expect, spec, request_id: request_id(), ..Default::default() };
    let changed = answer(client.control().update_service(request)).await?;
    noticed(client, &answered(changed.service)?.service).await;
    Ok(listed(warnings, changed.warnings))
}

async fn roll_back(client: &Client, service: &Service) -> Result<Value, Fault> {
    if service.history.len() < 2 {
        return Err(Fault::bad(format!("service {} does not have a previous spec", service.spec.name)));
    }
    let request = pb::RollBackServiceRequest { reference: service.id.to_string(), request_id: request_id(), ..Default::default() };
    noticed(client, &answered(answer(client.control().roll_back_service(request)).await?.service)?.service).await;
    Ok(Value::Null)
}

/// Briefly waits until the job run has started and the ports are allocated, because clients read
/// these immediately and only once.
async fn noticed(client: &Client, written: &Service) {
    let wait = async {
        let mut is_done = is_noticed(written);
        while !is_done {
            sleep(AGAIN).await;
            is_done = memory::one::<ServiceView>(client, &written.id.to_string()).await.ok().is_none_or(|view| is_noticed(&view.service));
        }
    };
    // The change has been applied even if this times out.
    drop(timeout(NOTICE, wait).await);
}

fn is_noticed(service: &Service) -> bool {
    let ports = service.spec.ports.iter().filter(|port| port.mode == PublishMode::Ingress).count();
    let has_run = !service.spec.mode.is_job() || service.job.as_ref().is_some_and(|job| job.cause >= service.spec_version.0);
    has_run && (service.endpoint.ports.len() == ports || service.endpoint.error.is_some())
}

fn listed(ours: Vec<String>, managers: Vec<String>) -> Value {
    json!(Some([ours, managers].concat()).filter(|all| !all.is_empty()))
}

pub(in crate::swarm) async fn remove(engine: &Arc<Engine>, call: Call) -> Answer {
    let reference = memory::one::<ServiceView>(&engine.client, &call.object).await?.service.id.to_string();
    answer(engine.client.control().remove_service(pb::RemoveServiceRequest { reference, request_id: request_id() })).await?;
    reply::empty(StatusCode::OK)
}
