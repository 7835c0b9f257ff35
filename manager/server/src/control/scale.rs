//! The control method that sets the number of replicas of a service.

use std::sync::Arc;

use cluster_api::pb;
use cluster_api::status::{ApiError, ApiErrorKind};
use cluster_decide::planning::influence::Target;
use cluster_decide::planning::second_writers;
use cluster_decide::storage::volume::rollbacks::removal_warnings;
use cluster_types::{Change, Object, Service, ServiceSpec, Version};

use super::caller::Requester;
use super::reference;
use super::service::{check_spec, current_message};
use super::stack::outcome::refused;
use crate::core::Core;
use crate::request::IdempotencyKey;

/// The maximum number of attempts when concurrent requests change the spec.
const MAX_ATTEMPTS: u32 = 8;
/// The error code for an attempt to scale a global service.
const NOT_SCALABLE: &str = "E0202";

/// Scales a service. Unless the request expects a version, a concurrent change to the spec is kept
/// and the scaling is applied on top of it.
pub(super) async fn scale(
    core: &Core,
    key: IdempotencyKey,
    by: &Requester,
    request: pb::ScaleServiceRequest,
) -> Result<pb::ScaleServiceResponse, ApiError> {
    for attempt in 0..MAX_ATTEMPTS - 1 {
        match scale_once(core, key.for_attempt(attempt), by, &request).await {
            Err(error) if error.kind == ApiErrorKind::Conflict && request.expect == 0 => {}
            response => return response,
        }
    }
    scale_once(core, key.for_attempt(MAX_ATTEMPTS - 1), by, &request).await
}

async fn scale_once(
    core: &Core,
    key: IdempotencyKey,
    by: &Requester,
    request: &pb::ScaleServiceRequest,
) -> Result<pb::ScaleServiceResponse, ApiError> {
    let view = core.read_current().await?;
    let service = reference::service(&view, &request.reference)?;
    if let Some(policy) = service.spec.autoscale().filter(|policy| policy.clamp(request.replicas) != request.replicas) {
        let (name, min, max) = (&service.spec.name, policy.min, policy.max);
        let error = ApiError::precondition(format!("{name} is autoscaled between {min} and {max} replicas"));
        return Err(error.hint(format!("change the range, or turn autoscaling off: cluster service update --autoscale off {name}")));
    }
    let (spec, warnings) = scaled_spec(&view, service, request.replicas)?;
    // As in an update, check the spec for host access only if more than the replica count changes.
    if (ServiceSpec { mode: service.spec.mode, ..spec.clone() }) != *service.spec {
        by.authorize(&view, [Target::Service(&spec)])?;
    }
    let expect = if request.expect == 0 { service.meta.version } else { Version(request.expect) };
    let object = Object::Service(Arc::new(Service::new(service.id, spec, by.author(request.message.clone())?)));
    let after = core.propose(key, vec![Change::Update { object, expect }]).await?;
    let previous_replicas = service.spec.mode.tasks().unwrap_or_default();
    Ok(pb::ScaleServiceResponse {
        service: Some(current_message(&after, service.id)?),
        previous_replicas,
        warnings,
        index: view.index().0 + 1,
    })
}

/// Returns the validated spec with another number of replicas, and its warnings.
pub(super) fn scaled_spec(view: &cluster_state::View, service: &Service, replicas: u64) -> Result<(ServiceSpec, Vec<String>), ApiError> {
    let mode = service.spec.mode.scaled(replicas).ok_or_else(|| not_scalable(&service.spec.name))?;
    let mut spec = ServiceSpec { mode, ..ServiceSpec::clone(&service.spec) };
    let mut warnings = check_spec(view, &mut spec, Some(service))?;
    second_writers::check_service(view, &spec).map_err(refused)?;
    warnings.extend(removal_warnings(view, Some(service), &spec));
    Ok((spec, warnings))
}

fn not_scalable(name: &str) -> ApiError {
    let message = format!("cannot scale {name}: it is a global service, which runs one task per node");
    ApiError::new(ApiErrorKind::Precondition, NOT_SCALABLE, message).hint("select its nodes with labels and --constraint-add instead")
}
