//! Adds and removes silences.

use std::time::Duration;

use cluster_api::status::code;
use cluster_api::{ApiError, ApiErrorKind, FieldError, pb};
use cluster_decide::base::stack_objects::belongs_to;
use cluster_state::View;
use cluster_types::alert::Silence;
use cluster_types::{NamedContent, NamedId, NamedKind, limits};

use crate::control::caller::Requester;
use crate::control::{named, reference};
use crate::core::{Core, Freshness};
use crate::request::IdempotencyKey;

const MAX_SILENCES: usize = 200;

pub(super) async fn add(core: &Core, key: IdempotencyKey, by: &Requester, request: pb::AddSilenceRequest) -> Result<pb::Named, ApiError> {
    let (view, duration) = (core.read_current().await?, Duration::from_millis(request.duration_ms));
    if duration.is_zero() || duration > limits::MAX_DURATION {
        return Err(FieldError::new("duration", "must be greater than 0 and at most 1 year").into());
    }
    let rule = Some(request.rule).filter(|rule| !rule.is_empty()).map(|rule| rule.parse()).transpose();
    let rule = rule.map_err(|reason: String| FieldError::new("rule", reason))?;
    check_target(&view, by, &request.target)?;
    if view.named_of(NamedKind::Silence, "").count() >= MAX_SILENCES {
        let what = format!("the limit of {MAX_SILENCES} silences has been reached");
        return Err(ApiError::new(ApiErrorKind::Full, code::LIMIT, what).hint("remove one: cluster alerts unsilence ID"));
    }
    let silence =
        Silence { target: Some(request.target).filter(|target| !target.is_empty()), rule, until: core.clock.now().plus(duration) };
    let id: NamedId = key.object_id();
    named::create(core, key, &id.short(), by.author(request.message)?, NamedContent::Silence(silence)).await
}

/// Rejects a target that would silence nothing, or more than the caller manages.
fn check_target(view: &View, by: &Requester, target: &str) -> Result<(), ApiError> {
    let is_application = view.services().any(|service| service.spec.name == target || belongs_to(service, target));
    let kinds = [NamedKind::Volume, NamedKind::BackupTarget, NamedKind::Certificate];
    let is_other = target.is_empty()
        || view.nodes_by_hostname(target).next().is_some()
        || kinds.iter().any(|kind| view.named_by_name(*kind, target).is_some());
    if !is_application && !is_other || !crate::scope::of(view).has_service_or_stack(target) {
        return Err(ApiError::not_found("service, stack, node, volume, backup target or certificate", target)
            .hint("use a name from: cluster alerts"));
    }
    if is_other && !by.is_operator() {
        return Err(ApiError::denied("silencing anything other than a service or a stack requires the operator role"));
    }
    Ok(())
}

/// Removes a silence that the caller could have created. The target of the caller's own silence may
/// be gone.
pub(super) async fn remove(
    core: &Core,
    key: IdempotencyKey,
    by: &Requester,
    request: pb::RemoveNamedRequest,
) -> Result<pb::RemoveNamedResponse, ApiError> {
    let view = core.read_current().await?;
    if let Ok(named) = reference::named(&view, NamedKind::Silence, &request.reference)
        && let NamedContent::Silence(silence) = &named.content
        && !by.is_operator()
    {
        match check_target(&view, by, silence.target.as_deref().unwrap_or_default()) {
            Err(error) if error.kind == ApiErrorKind::NotFound && named.author.by == by.name() => {}
            checked => checked.map_err(|_| {
                ApiError::denied("ending the silence of anything other than a service or a stack requires the operator role")
            })?,
        }
    }
    named::remove(core, key, NamedKind::Silence, request).await
}

pub(super) async fn list(core: &Core, request: pb::ListNamedRequest) -> Result<(pb::ListNamedResponse, Freshness), ApiError> {
    named::list(core, NamedKind::Silence, request).await
}
