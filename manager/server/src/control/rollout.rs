//! The control method that reports the outcome of a change to a service.

use cluster_api::pb;
use cluster_api::status::ApiError;
use cluster_decide::planning::rollout_report;
use cluster_types::RolloutScope;

use super::reference;
use super::service::current_message;
use crate::core::{Core, Freshness};

/// Returns a service and the outcome of the requested change, both from the same state.
pub(super) async fn get(core: &Core, request: pb::GetRolloutRequest) -> Result<(pb::GetRolloutResponse, Freshness), ApiError> {
    let scope = request.scope.map(RolloutScope::try_from).transpose().map_err(|error| error.within("scope"))?;
    let (view, freshness) = core.read().await;
    let service = reference::service(&view, &request.reference)?;
    let scope = scope.unwrap_or_else(|| RolloutScope::latest(service, core.clock.now()));
    let message = current_message(&view, service.id)?;
    let (report, _) = rollout_report::of(&view, service, &scope);
    Ok((pb::GetRolloutResponse { service: Some(message), report: Some((&report).into()) }, freshness))
}
