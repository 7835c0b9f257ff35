//! Control methods for the settings that apply to all routes. They are read and replaced as a
//! whole, and a write must be based on the latest version.

use cluster_api::{ApiError, pb};
use cluster_decide::queries::routes;
use cluster_decide::validate;
use cluster_state::View;
use cluster_types::{Named, NamedContent, NamedKind, RoutingConfig};

use super::caller::Requester;
use super::{named, required};
use crate::core::{Core, Freshness};
use crate::request::IdempotencyKey;

pub(super) async fn get(core: &Core, _: pb::GetRoutingRequest) -> Result<(pb::GetRoutingResponse, Freshness), ApiError> {
    let (view, freshness) = core.read().await;
    Ok((pb::GetRoutingResponse { routing: Some(routes::routing(&view).into()), version: version(&view) }, freshness))
}

pub(super) async fn set(
    core: &Core,
    key: IdempotencyKey,
    by: &Requester,
    request: pb::SetRoutingRequest,
) -> Result<pb::SetRoutingResponse, ApiError> {
    let keeps_pages = request.routing.as_ref().is_some_and(|routing| routing.maintenance.is_none());
    let mut routing = RoutingConfig::try_from(required("routing", request.routing)?)?;
    let view = core.read_current().await?;
    if keeps_pages {
        routing.maintenance.clone_from(&routes::routing(&view).maintenance);
    }
    if version(&view) != request.expect && view.request(key.request()).is_none() {
        return Err(ApiError::conflict("the route settings were changed by another request").hint("run the command again"));
    }
    let goes = |name: &&str| routes::routing(&view).chains.contains_key(*name) && !routing.chains.contains_key(*name);
    if let Some((service, name)) = routes::all(&view).find_map(|(service, route)| Some((service, route.chain.uses().find(goes)?))) {
        return Err(ApiError::precondition(format!(
            "cannot remove `{name}`, because a route of service {} still uses it",
            service.spec.name
        ))
        .hint("remove it from that route first"));
    }
    check_pages(&view, &routing)?;
    let content = NamedContent::Routing(routing);
    named::reject_problems(validate::content(RoutingConfig::NAME, &content))?;
    core.upsert_named(key, stored_routing(&view), RoutingConfig::NAME, by.author(String::new())?, content).await?;
    Ok(pb::SetRoutingResponse {})
}

/// Checks that a new page, or one that is turned on, has a route. It would otherwise seem to protect a site.
fn check_pages(view: &View, routing: &RoutingConfig) -> Result<(), ApiError> {
    let stored = &routes::routing(view).maintenance;
    let mut changed =
        routing.maintenance.iter().filter(|page| !stored.iter().any(|old| old.scope == page.scope && old.is_on >= page.is_on));
    match changed.find(|page| !routes::all(view).any(|(_, route)| page.scope.includes(route))) {
        Some(page) => Err(ApiError::precondition(format!("there is no route at or below {}", page.scope))
            .hint("use the host name of a route, and at most its path: cluster route ls")),
        None => Ok(()),
    }
}

fn stored_routing(view: &View) -> Option<&Named> {
    view.named_by_name(NamedKind::Routing, RoutingConfig::NAME).map(|known| &**known)
}

fn version(view: &View) -> u64 {
    stored_routing(view).map_or(0, |known| known.meta.version.0)
}
