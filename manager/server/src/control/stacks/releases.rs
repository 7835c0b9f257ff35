//! Lists and compares releases, and creates those that start from an earlier one or from another stack.

use cluster_api::{ApiError, pb};
use cluster_decide::planning::influence::Target;
use cluster_decide::planning::release::rollback::{self, Rollback};
use cluster_decide::planning::release::{self, PlannedRelease, promotion};
use cluster_decide::planning::stack::Baseline;
use cluster_decide::queries::releases::{all_latest, find, private_variables, probation_end};
use cluster_state::View;
use cluster_types::release::ReleaseState;
use cluster_types::{Author, Change, ObjectKey, Version};

use crate::control::caller::Requester;
use crate::control::stack::outcome::{Outcome, action_message, mask, mask_secret_variables, refused};
use crate::control::stack::{apply, check_unchanged};
use crate::control::{page, required};
use crate::core::{Core, Freshness};
use crate::request::IdempotencyKey;
use crate::scope;

pub(super) async fn list(core: &Core, request: pb::ListReleasesRequest) -> Result<(pb::ListNamedResponse, Freshness), ApiError> {
    let (view, freshness) = core.read().await;
    let (own, mut all) =
        (scope::of(&view), if request.stack.is_empty() { all_latest(&view) } else { view.releases_of(&request.stack).collect() });
    all.retain(|(named, release)| own.has_stack(&release.stack) && named.name > request.page_token);
    let page = page::first_page(all.into_iter().map(|(named, release)| (&named.name, message(&view, named, release))));
    Ok((pb::ListNamedResponse { items: page.items, next_page_token: page.next }, freshness))
}

/// Describes a release, with what other objects say about it.
fn message(view: &View, named: &cluster_types::Named, release: &cluster_types::release::Release) -> pb::Named {
    let states = Vec::from_iter(view.releases_of(&release.stack).map(|(_, it)| (it.number, it.result.state)));
    let position = ReleaseState::position_in_effect(&Vec::from_iter(states.iter().map(|(_, state)| *state)));
    let mut services = release.changed.keys().filter_map(|name| view.service_by_name(name));
    let content = pb::Release {
        is_current: position.is_some_and(|position| states[position].0 == release.number),
        awaits_user: release.result.state == ReleaseState::InProgress && services.any(|service| service.awaits_user()),
        probation_until_ms: probation_end(view, release).filter(|_| release.result.state == ReleaseState::Succeeded).unwrap_or_default().0,
        ..release.into()
    };
    pb::Named { content: Some(pb::named::Content::Release(content)), ..named.into() }
}

pub(super) async fn compare(
    core: &Core,
    request: pb::CompareReleasesRequest,
) -> Result<(pb::CompareReleasesResponse, Freshness), ApiError> {
    let ((view, freshness), stack) = (core.read().await, &request.stack);
    scope::check_stack(&view, stack)?;
    let release = |number: u64| {
        let missing = || ApiError::not_found("release", &format!("{stack:.70}@{number}")).hint("list the releases: cluster history");
        find(&view, stack, number).map(|(_, release)| release).ok_or_else(missing)
    };
    let (later, earlier) = (release(request.to)?, (request.from > 0).then(|| release(request.from)).transpose()?);
    let old = earlier.map_or_else(|| later.earlier_services(), |earlier| earlier.services.clone());
    // A variable that one of the releases got from a file is secret in both.
    let mut public = if request.masks_all { [].into() } else { later.traits.public_variables.clone() };
    if let Some(earlier) = earlier.or_else(|| release(request.to.saturating_sub(1)).ok()) {
        let is_set = |name: &str| old.values().flat_map(|spec| &spec.task.container.env).any(|it| it.split('=').next() == Some(name));
        public.retain(|name| earlier.traits.public_variables.contains(name) || !is_set(name));
    }
    let steps = release::compare(&old, &later.services).into_iter().filter_map(|(name, action)| {
        let mut step = action_message("service", name, &action);
        later.services.get(name).into_iter().for_each(|new| mask(&mut step, old.get(name).map(|spec| &**spec), new, &public));
        (step.action() != pb::stack_step::Action::Update || !step.fields.is_empty()).then_some(step)
    });
    let mut steps = Vec::from_iter(steps);
    mask_secret_variables(&view, stack, &mut steps);
    Ok((pb::CompareReleasesResponse { steps }, freshness))
}

pub(super) async fn roll_back(
    core: &Core,
    key: IdempotencyKey,
    by: &Requester,
    request: pb::RollBackStackRequest,
) -> Result<pb::DeployStackResponse, ApiError> {
    let (to, restores_secrets, runs_jobs) = (request.to, request.restores_secrets, request.runs_jobs);
    let wanted = Rollback { to, restores_secrets, runs_jobs, overwrite: (request.overwrite.clone(), core.clock.now()) };
    let plan = |view: &View, author: &Author| rollback::plan(view, &request.stack, &wanted, author, key.request().bits()).map_err(refused);
    change(core, key, by, &request.stack, request.change.clone().unwrap_or_default(), plan).await
}

pub(super) async fn promote(
    core: &Core,
    key: IdempotencyKey,
    by: &Requester,
    request: pb::PromoteStackRequest,
) -> Result<pb::DeployStackResponse, ApiError> {
    let source = required("source", request.source)?;
    let plan = |view: &View, author: &Author| {
        scope::check_stack(view, &source.stack)?;
        promotion::source(view, &source.stack, source.number)
            .and_then(|it| promotion::plan(view, &request.stack, it, author))
            .map_err(refused)
    };
    change(core, key, by, &request.stack, request.change.clone().unwrap_or_default(), plan).await
}

/// Returns the plan of a release, and applies it unless the request asks only for the plan.
pub(super) async fn change(
    core: &Core,
    key: IdempotencyKey,
    by: &Requester,
    stack: &str,
    request: pb::ReleaseChange,
    plan: impl Fn(&View, &Author) -> Result<PlannedRelease, ApiError>,
) -> Result<pb::DeployStackResponse, ApiError> {
    let (view, author) = (core.read_current().await?, by.author(request.message)?);
    scope::check_stack(&view, stack)?;
    let seen = Baseline { index: Version(request.seen), revisions: request.seen_revisions.into_iter().collect() };
    let decide = |view: &View| {
        check_unchanged(view, stack, &seen)?;
        let planned = plan(view, &author)?;
        let touched = planned
            .plan
            .changes
            .iter()
            .map(Change::key)
            .filter_map(|key| if let ObjectKey::Service(id) = key { view.service(id) } else { None });
        by.authorize(view, touched.chain(planned.plan.services()).map(|service| Target::Service(&service.spec)))?;
        cluster_decide::planning::second_writers::check_plan(view, &planned.plan).map_err(refused)?;
        let mut public = if request.masks_all { [].into() } else { planned.release.traits.public_variables.clone() };
        public.retain(|name| view.releases_of(stack).last().is_some_and(|(_, last)| last.traits.public_variables.contains(name)));
        let private = private_variables(view, stack);
        public.retain(|name| !private.contains(name.as_str()));
        Ok(Outcome::record(view, stack, planned, &author, key.request().bits())?.masked(view, &public))
    };
    let outcome = if request.plan_only { decide(&view)? } else { apply(core, key, stack, decide).await? };
    Ok(outcome.without_secrets(&view, stack).into_response(Baseline::of(&view, stack)))
}
