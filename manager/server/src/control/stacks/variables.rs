//! Sets and lists stored variables. No response has the value of one that is a secret.

use std::sync::{Mutex, PoisonError};

use cluster_api::{ApiError, FieldError, pb};
use cluster_decide::planning::release::variables::{self, VariableChange};
use cluster_state::View;
use cluster_types::release::Origin;
use cluster_types::stack::check_pattern;
use cluster_types::variable::{PLAIN_LABEL, secret_name};
use cluster_types::{Author, FileKind, Named, Service};

use super::releases::change;
use crate::control::caller::Requester;
use crate::control::page;
use crate::control::stack::outcome::refused;
use crate::core::{Core, Freshness};
use crate::request::IdempotencyKey;
use crate::scope;

pub(super) async fn set(
    core: &Core,
    key: IdempotencyKey,
    by: &Requester,
    request: pb::SetVariablesRequest,
) -> Result<pb::SetVariablesResponse, ApiError> {
    let pb::SetVariablesRequest { stack, values, plain, removed, message, .. } = request;
    check_pattern(&stack)
        .ok()
        .filter(|()| !stack.ends_with('*'))
        .ok_or_else(|| FieldError::new("stack", "is not a valid name of a stack"))?;
    let wanted =
        VariableChange { values: values.into_iter().collect(), plain: plain.into_iter().collect(), removed: removed.into_iter().collect() };
    // A repeated request cannot tell what the first one has changed, and reports all its variables.
    let changed = Mutex::new(Vec::from_iter(wanted.values.keys().cloned()));
    let plan = |view: &View, author: &Author| {
        let planned = variables::plan(view, &stack, &wanted, author, key.request().bits()).map_err(refused)?;
        if let Origin::Variables(names) = &planned.release.origin {
            changed.lock().unwrap_or_else(PoisonError::into_inner).clone_from(names);
        }
        Ok(planned)
    };
    let rollout = change(core, key, by, &stack, pb::ReleaseChange { message, ..pb::ReleaseChange::default() }, plan).await?;
    let (view, changed) = (core.raft.view(), changed.into_inner().unwrap_or_else(PoisonError::into_inner));
    let is_used = |name: &str| {
        view.named_by_name(FileKind::Secret.into(), &secret_name(&stack, name))
            .is_some_and(|it| variables::users(&view, it.id).next().is_some())
    };
    let unused = changed.iter().filter(|name| !is_used(name)).cloned().collect();
    Ok(pb::SetVariablesResponse { changed, unused, rollout: Some(rollout) })
}

pub(super) async fn list(core: &Core, request: pb::ListVariablesRequest) -> Result<(pb::ListVariablesResponse, Freshness), ApiError> {
    let (view, freshness) = core.read().await;
    if !request.stack.is_empty() {
        scope::check_stack(&view, &request.stack)?;
    }
    let own = scope::of(&view);
    let is_wanted = |stack: &str| own.has_stack(stack) && (request.stack.is_empty() || request.stack == stack);
    let all = variables::all(&view).filter(|(named, (stack, _))| named.name > request.page_token && is_wanted(stack));
    let page = page::first_page(all.filter_map(|(named, names)| Some((&named.name, message(&view, named, names)?))));
    Ok((pb::ListVariablesResponse { variables: page.items, next_page_token: page.next }, freshness))
}

fn message(view: &View, named: &Named, (stack, name): (&str, &str)) -> Option<pb::Variable> {
    let newest = named.content.values()?.newest()?;
    let version =
        |service: &Service| service.spec.task.container.values.iter().find(|mount| mount.object == named.id).map(|mount| mount.number);
    Some(pb::Variable {
        stack: stack.to_owned(),
        name: name.to_owned(),
        value: named.labels.contains_key(PLAIN_LABEL).then(|| String::from_utf8_lossy(newest.data.bytes()).into_owned()),
        is_empty: newest.data.bytes().is_empty(),
        version: newest.number,
        updated_ms: newest.at.0,
        author: Some((&newest.author).into()),
        services: variables::users(view, named.id).filter_map(|service| Some((service.spec.name.clone(), version(service)?))).collect(),
    })
}
