//! The operations that all named objects share: create under an unused name, list in pages, and
//! remove. Anything specific to a kind is in that kind's module.

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_api::status::{ApiError, ApiErrorKind, code};
use cluster_api::{FieldError, pb};
use cluster_decide::validate::{self, Problem};
use cluster_state::View;
use cluster_types::{Author, Change, Meta, Named, NamedContent, NamedKind, Object, ObjectKey};

use super::{page, reference};
use crate::core::{Core, Freshness};
use crate::request::IdempotencyKey;

/// Creates a named object. A retry of the request returns the same object.
pub(super) async fn create(
    core: &Core,
    key: IdempotencyKey,
    name: &str,
    author: Author,
    content: NamedContent,
) -> Result<pb::Named, ApiError> {
    let (kind, id) = (content.kind(), key.object_id());
    let named = Named { meta: Meta::default(), id, name: name.to_owned(), labels: BTreeMap::new(), author, content };
    validate_new(&*core.read_current().await?, &named)?;
    let view = core.propose(key, vec![Change::Create(Object::Named(Arc::new(named)))]).await?;
    let made = view.named(id).ok_or_else(|| ApiError::not_found(kind.noun(), name))?;
    Ok((&**made).into())
}

/// Checks that a new object is valid and that its name is not in use.
pub(super) fn validate_new(view: &View, named: &Named) -> Result<(), ApiError> {
    reject_problems(validate::named(named))?;
    let (kind, name) = (named.content.kind(), &named.name);
    let Some(holder) = view.named_by_name(kind, name).filter(|holder| holder.id != named.id) else { return Ok(()) };
    let noun = kind.noun();
    let error =
        ApiError::new(ApiErrorKind::Conflict, code::NAME_TAKEN, format!("the name `{name}` is taken by {noun} {}", holder.id.short()));
    Err(error.hint(format!("choose another name, or remove the existing one first: cluster {noun} rm {name}")))
}

/// Returns an error that lists all validation problems with their fields, if there are any.
pub(super) fn reject_problems(problems: Vec<Problem>) -> Result<(), ApiError> {
    if problems.is_empty() {
        return Ok(());
    }
    Err(ApiError::invalid(problems.into_iter().map(field_error).collect()))
}

pub(super) fn field_error(problem: Problem) -> FieldError {
    FieldError::new(problem.field, problem.reason)
}

/// Removes a named object.
pub(super) async fn remove(
    core: &Core,
    key: IdempotencyKey,
    kind: NamedKind,
    request: pb::RemoveNamedRequest,
) -> Result<pb::RemoveNamedResponse, ApiError> {
    let view = core.read_current().await?;
    let id = match reference::named(&view, kind, &request.reference) {
        Ok(named) => named.id,
        Err(error) if error.kind == ApiErrorKind::NotFound && view.request(key.request()).is_some() => {
            return Ok(pb::RemoveNamedResponse { id: request.reference });
        }
        Err(error) => return Err(error),
    };
    core.propose(key, vec![Change::Remove { key: ObjectKey::Named(id), expect: None }]).await?;
    Ok(pb::RemoveNamedResponse { id: id.to_string() })
}

/// Lists all objects of a kind, ordered by name, or the one that the request refers to.
pub(super) async fn list(
    core: &Core,
    kind: NamedKind,
    request: pb::ListNamedRequest,
) -> Result<(pb::ListNamedResponse, Freshness), ApiError> {
    let (view, freshness) = core.read().await;
    let message = |named: &Arc<Named>| (named.name.clone(), pb::Named::from(&**named));
    let page = if request.reference.is_empty() {
        page::first_page(reference::all_named(&view, kind, &request.page_token).map(message))
    } else {
        page::first_page(std::iter::once(message(reference::named(&view, kind, &request.reference)?)))
    };
    Ok((pb::ListNamedResponse { items: page.items, next_page_token: page.next }, freshness))
}
