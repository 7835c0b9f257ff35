//! Lists and closes previews, and removes those that have expired.

use std::time::Duration;

use cluster_api::{ApiError, ApiErrorKind, pb};
use cluster_decide::base::stack_objects::belongs_to;
use cluster_decide::planning::influence::Target;
use cluster_decide::planning::temporary_stack::{self, Elapsed, Expiry};
use cluster_decide::queries::releases::preview;
use cluster_types::{Event, NamedKind};

use crate::control::caller::Requester;
use crate::control::{ControlService, named, volume};
use crate::core::{Core, Freshness};
use crate::request::IdempotencyKey;
use crate::scope;

/// The interval between attempts to remove what stopping containers still need.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// The longest such interval, which applies while a node with a preview's data is down.
const MAX_RETRY_INTERVAL: Duration = Duration::from_secs(30);

pub(super) async fn list(core: &Core, request: pb::ListNamedRequest) -> Result<(pb::ListNamedResponse, Freshness), ApiError> {
    named::list(core, NamedKind::Preview, request).await
}

/// Only the exact name selects a preview, because its data is deleted.
pub(super) async fn close(
    core: &Core,
    key: IdempotencyKey,
    by: &Requester,
    request: pb::RemoveNamedRequest,
) -> Result<pb::RemoveNamedResponse, ApiError> {
    let _turn = core.deploys.lock().await;
    let (view, name) = (core.read_current().await?, request.reference);
    scope::check_stack(&view, &name)?;
    let missing = || ApiError::not_found("preview", &format!("{name:.70}")).hint("list the stacks: cluster stack ls");
    let (named, _) = preview(&view, &name).ok_or_else(missing)?;
    by.authorize(&view, view.services().filter(|service| belongs_to(service, &name)).map(|service| Target::Service(&service.spec)))?;
    let changes = temporary_stack::close(&view, named);
    if !changes.is_empty() {
        core.propose(key, changes).await?;
    }
    Ok(pb::RemoveNamedResponse { id: named.id.to_string() })
}

/// Runs until the future is dropped.
pub(super) async fn run_expiry(control: &ControlService) {
    let (core, mut delay) = (&control.core, RETRY_INTERVAL);
    loop {
        let (view, mut feed) = core.raft.subscribe();
        let steady_since = core.term().map_or_else(|| core.clock.now(), |term| term.since);
        let elapsed = Elapsed { unproven: core.time_trust().unproven, steady_since };
        let expiry = temporary_stack::expire(&view, core.clock.now(), elapsed);
        drop(view);
        let (is_busy, next) = (expiry.is_busy, expiry.wake_at.map(|at| at.since(core.clock.now())));
        // The removal is due sooner once other clocks confirm the time.
        let next = next.map(|next| if elapsed.unproven.is_zero() { next } else { next.min(MAX_RETRY_INTERVAL) });
        delay = if remove(control, expiry).await || !is_busy { RETRY_INTERVAL } else { (delay + delay / 8).min(MAX_RETRY_INTERVAL) };
        let is_preview = |event: &Event| event.object.object().is_some_and(|named| named.content.preview().is_some());
        wait_for(&mut feed, is_preview, next.into_iter().chain(is_busy.then_some(delay)).min()).await;
    }
}

/// Returns whether anything was removed.
async fn remove(control: &ControlService, Expiry { closings, removals, volumes, .. }: Expiry) -> bool {
    let (core, mut has_progressed) = (&control.core, false);
    for changes in closings {
        has_progressed |= core.propose(IdempotencyKey::random(), changes).await.is_ok();
    }
    if !removals.is_empty() {
        has_progressed |= core.propose_each(removals).await.is_ok_and(|outcomes| outcomes.iter().any(Result::is_ok));
    }
    for id in volumes {
        let request = pb::RemoveVolumeRequest { reference: id.to_string(), ..pb::RemoveVolumeRequest::default() };
        match volume::remove(control, IdempotencyKey::random(), &Requester::leader(), request).await {
            Err(error) if error.kind != ApiErrorKind::NotFound => tracing::debug!(%error, "cannot remove the volume of a preview yet"),
            _ => has_progressed = true,
        }
    }
    has_progressed
}

/// Waits until a relevant change is applied, or until the timeout.
async fn wait_for(feed: &mut cluster_raft::Subscription, is_relevant: impl Fn(&Event) -> bool, timeout: Option<Duration>) {
    let changed = async {
        loop {
            match feed.next().await {
                Some(cluster_raft::StateUpdate::Applied(applied)) if !applied.events.iter().any(&is_relevant) => {}
                Some(_) => return,
                None => std::future::pending().await,
            }
        }
    };
    tokio::select! {
        () = changed => {}
        () = tokio::time::sleep(timeout.unwrap_or_default()), if timeout.is_some() => {}
    }
}
