//! The deploys of a stack that wait for a running job. Only the newest one is applied.

use cluster_state::View;
use cluster_types::release::ReleaseStep;
use cluster_types::{Change, NamedStep, Version};

use super::Refusal;
use crate::queries::releases;

/// Returns the change with which a deploy takes its place. The place is then the stack's [`newest`].
#[must_use]
pub fn join(view: &View, stack: &str) -> Option<Change> {
    releases::latest(view, stack).map(|(named, _)| Change::Named(named.id, NamedStep::Release(ReleaseStep::Queue)))
}

/// Returns the place of a stack's newest deploy.
#[must_use]
pub fn newest(view: &View, stack: &str) -> Option<Version> {
    releases::latest(view, stack)?.1.newest_deploy
}

/// Checks that no deploy has arrived after the one with a place.
///
/// # Errors
/// One has.
pub fn check_turn(view: &View, stack: &str, place: Version) -> Result<(), Refusal> {
    if newest(view, stack) <= Some(place) {
        return Ok(());
    }
    let what = format!("a newer deploy of {stack} has arrived while this one waited for a job, and replaces it");
    Err(Refusal::new(what, format!("see what runs: cluster history -p {stack}")))
}
