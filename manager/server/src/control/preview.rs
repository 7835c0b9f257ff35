//! Dry runs of service changes. The real decision logic runs on a copy of the state, outside the
//! leader loop.

use std::collections::BTreeSet;

use cluster_api::{ApiError, pb};
use cluster_decide::planning::fields::FieldChange;
use cluster_decide::predictions::preview::{Preview, ProposedChange};
use cluster_state::View;
use cluster_types::NodeId;

use super::explain::hostname;
use super::pin::pin;
use super::reference;
use super::service;
use crate::core::{Core, Freshness};

/// Previews the creation or update of a service.
pub(super) async fn preview(core: &Core, request: pb::PreviewServiceRequest) -> Result<(pb::PreviewServiceResponse, Freshness), ApiError> {
    let (view, freshness) = core.read().await;
    let mut spec = service::parse_spec(&view, request.spec)?;
    let desired = if request.reference.is_empty() {
        service::prepare_spec(&view, &mut spec, None)?;
        pin(core, &mut spec, None, request.resolve).await;
        super::image_volumes::apply(core, &mut spec, None).await;
        ProposedChange::Create(spec)
    } else {
        let old = reference::service(&view, &request.reference)?;
        service::prepare_spec(&view, &mut spec, Some(old))?;
        pin(core, &mut spec, Some(old), request.resolve).await;
        super::image_volumes::apply(core, &mut spec, Some(old)).await;
        ProposedChange::Update(old.id, spec)
    };
    let now = core.clock.now();
    // Run the preview on a blocking thread. It makes several passes, which for a large service
    // would block an executor thread for too long.
    let computed =
        cluster_async::spawn_blocking(move || Preview::of(&view, now, &desired).map(|preview| preview_response(&view, &preview)));
    let answer = computed.await.map_err(|error| ApiError::internal(format!("the preview was aborted: {error}")))?;
    Ok((answer?, freshness))
}

pub(super) fn field_change_message(change: &FieldChange) -> pb::FieldChange {
    pb::FieldChange { field: change.field.clone(), before: change.before.clone(), after: change.after.clone() }
}

fn preview_response(view: &View, preview: &Preview) -> pb::PreviewServiceResponse {
    let nodes: BTreeSet<NodeId> = preview.starts.keys().chain(preview.stops.keys()).copied().collect();
    let node = |node: &NodeId| pb::NodeChange {
        node: node.to_string(),
        hostname: hostname(view, *node),
        starts: preview.starts.get(node).copied().unwrap_or(0),
        stops: preview.stops.get(node).copied().unwrap_or(0),
    };
    pb::PreviewServiceResponse {
        version: preview.version.map_or(0, |version| version.0),
        fields: preview.fields.iter().map(field_change_message).collect(),
        nodes: nodes.iter().map(node).collect(),
        kept: preview.kept,
        waiting: preview.waits.iter().map(|(reason, tasks)| pb::Waiting { reason: reason.clone(), tasks: *tasks }).collect(),
        never: preview.never.clone().unwrap_or_default(),
        settles: preview.settles,
        update: preview.update.map(|state| pb::UpdateState::from(state).into()),
    }
}
