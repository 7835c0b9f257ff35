//! Stores the records of adoptions. The leader's daemon performs their steps as a client.

use cluster_api::status::code;
use cluster_api::{ApiError, ApiErrorKind, pb};
use cluster_decide::validate;
use cluster_types::adoption::{Adoption, Step};
use cluster_types::{NamedContent, NamedKind};

use crate::control::caller::Requester;
use crate::control::{named, required};
use crate::core::{Core, Freshness};
use crate::request::IdempotencyKey;

pub(super) async fn list(core: &Core, request: pb::ListNamedRequest) -> Result<(pb::ListNamedResponse, Freshness), ApiError> {
    if request.reference.is_empty() {
        let (mut page, freshness) = named::list(core, NamedKind::Adoption, request).await?;
        if core.raft.progress().disk_full {
            page.items.iter_mut().for_each(report_full_disk);
        }
        return Ok((page, freshness));
    }
    let (view, freshness) = core.read().await;
    let found = view.named_by_name(NamedKind::Adoption, &request.reference).map(|named| {
        let content = named.content.adoption().map(|adoption| pb::named::Content::Adoption(adoption.into()));
        pb::Named { content, ..(&**named).into() }
    });
    Ok((pb::ListNamedResponse { items: Vec::from_iter(found), next_page_token: String::new() }, freshness))
}

/// A leader that cannot record a step cannot record that error either, so commands would wait without a reason.
fn report_full_disk(named: &mut pb::Named) {
    if let Some(pb::named::Content::Adoption(adoption)) = &mut named.content
        && adoption.step.parse::<Step>().is_ok_and(|step| step.next().is_some())
    {
        "the leader's disk is full, so it cannot record the next step".clone_into(&mut adoption.error);
    }
}

pub(super) async fn write(
    core: &Core,
    key: IdempotencyKey,
    by: &Requester,
    request: pb::WriteAdoptionRequest,
) -> Result<pb::Named, ApiError> {
    let content = NamedContent::Adoption(Box::new(Adoption::try_from(required("adoption", request.adoption)?)?));
    named::reject_problems(validate::content(&request.name, &content))?;
    let view = core.read_current().await?;
    let known = view.named_by_name(NamedKind::Adoption, &request.name).map(|known| &**known);
    if known.map_or(0, |known| known.meta.version.0) != request.expect {
        let message = format!("the adoption of {} was changed by another request", request.name);
        return Err(ApiError::new(ApiErrorKind::Conflict, code::CHANGED, message).hint("run the command again"));
    }
    Ok((&*core.upsert_named(key, known, &request.name, by.author(String::new())?, content).await?).into())
}
