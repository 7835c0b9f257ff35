//! Frees this host's disk of images that nothing uses, and of what builds remember. The cluster keeps its images and their names: a host that
//! tidies up takes nothing from the others.

use std::sync::Arc;

use http::StatusCode;
use jiff::{SignedDuration, Timestamp};
use serde_json::json;

use super::catalog::{Catalog, Entry, seconds};
use super::{refusal, remove, tell};
use crate::engine::Engine;
use crate::wire::{Answer, Call, Fault, Filters, nanoseconds, reply};

pub(super) async fn images(engine: &Arc<Engine>, call: Call) -> Answer {
    let filters = call.filters(&["dangling", "label", "label!", "until"])?;
    let (is_all, until) = (filters.flag("dangling")? == Some(false), until(&filters)?.unwrap_or(i64::MAX));
    let (catalog, used) = (Catalog::read(engine).await?, remove::used(engine.images.store()?));
    let is_free = |entry: &&Entry| !entry.here.is_empty() && !used.contains(&entry.id) && (is_all || entry.tags.is_empty());
    let (mut done, mut freed) = (Vec::new(), 0);
    for entry in catalog.entries.iter().filter(is_free).filter(|entry| entry.created < until && filters.allows_labels(&entry.labels)) {
        let (deleted, bytes) = match remove::delete(engine, entry).await {
            // A container has taken it meanwhile, or somebody else has removed it.
            Err(fault) if [StatusCode::CONFLICT, StatusCode::NOT_FOUND].contains(&fault.status) => continue,
            deleted => deleted?,
        };
        for name in entry.tags.difference(&entry.shared) {
            tell(engine, "untag", &entry.id, &entry.id);
            done.push(json!({ "Untagged": name.familiar() }));
        }
        done.push(deleted);
        freed += bytes;
    }
    reply::json(&json!({ "ImagesDeleted": Some(done).filter(|done| !done.is_empty()), "SpaceReclaimed": freed }))
}

pub(super) async fn builds(engine: &Arc<Engine>, call: Call) -> Answer {
    let filters = call.filters(&["label", "label!", "until"])?;
    if ["keep-storage", "reserved-space", "max-used-space", "min-free-space"].iter().any(|key| call.flag(key)) {
        return Err(by_size());
    }
    // Nothing of it has a label.
    let gone = if filters.values("label").is_empty() { forget(engine, until(&filters)?).await? } else { Vec::new() };
    let (ids, sizes): (Vec<String>, Vec<u64>) = gone.into_iter().unzip();
    reply::json(&json!({ "CachesDeleted": Some(ids).filter(|ids| !ids.is_empty()), "SpaceReclaimed": sizes.iter().sum::<u64>() }))
}

pub(super) fn by_size() -> Fault {
    Fault::refused("the builds' cache is not pruned to a size, it stays below a tenth of the disk by itself: prune all, or with `until`")
}

/// Gives up what builds remember: all, or the steps that were made before a time. Id and size of what is gone.
pub(super) async fn forget(engine: &Engine, until: Option<i64>) -> Result<Vec<(String, u64)>, Fault> {
    let builder = engine.images.builder()?;
    let before = remembered(engine).await?;
    builder.images.forget_steps(move |made| until.is_some_and(|until| seconds(made) >= until)).await.map_err(refusal)?;
    // Nobody knows when these were last of use.
    if until.is_none() {
        builder.clear_cache_mounts().await.map_err(Fault::failed)?;
    }
    let left: std::collections::BTreeSet<String> = remembered(engine).await?.into_iter().map(|thing| thing.id).collect();
    Ok(before.into_iter().filter(|thing| !left.contains(&thing.id)).map(|thing| (thing.id, thing.size)).collect())
}

/// The layers of steps that no image has, and the folders that builds keep.
pub(super) async fn remembered(engine: &Engine) -> Result<Vec<cluster_image::Holding>, Fault> {
    let builder = engine.images.builder()?;
    Ok([builder.images.cached().things, builder.cache_mounts().await.map_err(Fault::failed)?.things].concat())
}

/// The filter `until` in seconds since the epoch: it may be these, a time, a day, or how long ago.
pub(super) fn until(filters: &Filters) -> Result<Option<i64>, Fault> {
    let Some(text) = filters.values("until").first() else { return Ok(None) };
    let exact = || nanoseconds(text).and_then(|nanoseconds| i64::try_from(nanoseconds / 1_000_000_000).ok());
    let ago = || Some(Timestamp::now().as_second().saturating_sub(text.parse::<SignedDuration>().ok()?.as_secs()));
    let time = || ["", "Z", "T00:00:00Z"].iter().find_map(|end| format!("{text}{end}").parse().ok()).map(Timestamp::as_second);
    exact().or_else(ago).or_else(time).map(Some).ok_or_else(|| Fault::bad(format!("invalid filter 'until={text}'")))
}
