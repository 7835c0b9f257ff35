//! `docker rmi`: removes a tag from this host and from the cluster. Removing an image's last tag
//! also deletes the image from this host. Services are not affected, because their specs reference
//! images by digest.

use std::collections::BTreeSet;
use std::sync::Arc;

use cluster_api::pb;
use cluster_image::ImageStore;
use cluster_types::ImageRef;
use http::StatusCode;
use serde_json::{Value, json};

use super::catalog::{Catalog, Entry};
use super::{emit_event, image_error, parse_reference, repository, short_id};
use crate::engine::Engine;
use crate::wire::{ApiError, ApiResult, Call, reply};

pub(super) async fn remove(engine: &Arc<Engine>, call: Call) -> ApiResult {
    let catalog = Catalog::read(engine).await?;
    let entry = catalog.find(&call.object)?;
    let is_used = used_image_ids(engine.image_store()?).contains(&entry.id);
    let (names, goes) = plan_removal(entry, &call.object, is_used, call.flag("force"))?;
    let mut done = Vec::new();
    for name in &names {
        untag(engine, entry, name).await?;
        done.push(json!({ "Untagged": name.familiar() }));
    }
    if goes {
        done.push(delete(engine, entry).await?.0);
    }
    reply::json(&json!(done))
}

/// Returns the names to remove, and whether to delete the image too.
fn plan_removal(entry: &Entry, asked: &str, is_used: bool, is_forced: bool) -> Result<(Vec<ImageRef>, bool), ApiError> {
    let (id, tags) = (short_id(&entry.id), Vec::from_iter(entry.tags.iter().cloned()));
    let conflict = |what: String| Err(ApiError::conflict(format!("conflict: unable to {what}")));
    match parse_reference(asked).ok().filter(|name| entry.tags.contains(name) || name.digest.is_some()) {
        Some(name) if tags.iter().any(|other| *other != name) => Ok((vec![name], false)),
        Some(_) if is_used && !is_forced => {
            conflict(format!("remove repository reference \"{asked}\" (must force) - a container is using its referenced image {id}"))
        }
        Some(name) => Ok((vec![name], !is_used)),
        None if is_used => {
            conflict(format!("delete {id} (cannot be forced) - image is being used by a container: remove the container first"))
        }
        None if !is_forced && tags.iter().map(repository).collect::<BTreeSet<_>>().len() > 1 => {
            conflict(format!("delete {id} (must be forced) - image is referenced in multiple repositories"))
        }
        None => Ok((tags, true)),
    }
}

/// Returns the IDs of the images that containers or builds on this host are using.
pub(super) fn used_image_ids(store: &ImageStore) -> BTreeSet<String> {
    store.image_usage().things.into_iter().filter(|thing| thing.is_used).map(|thing| thing.id).collect()
}

async fn untag(engine: &Engine, entry: &Entry, name: &ImageRef) -> Result<(), ApiError> {
    engine.image_store()?.untag(name).await.map_err(image_error)?;
    // The tag was just removed locally, so this request only removes it from the cluster. Skip
    // digest references, because the daemon would still resolve them to the local image.
    if name.digest.is_none() {
        match engine.local()?.remove_image(pb::RemoveImageRequest { reference: name.to_string() }).await.map_err(ApiError::from) {
            Err(fault) if fault.status != StatusCode::NOT_FOUND => return Err(fault),
            Ok(_) | Err(_) => {}
        }
    }
    emit_event(engine, "untag", &entry.id, &entry.id);
    Ok(())
}

/// Deletes an image from this host. Returns the response item and the number of bytes freed.
pub(super) async fn delete(engine: &Engine, entry: &Entry) -> Result<(Value, u64), ApiError> {
    let mut freed = 0;
    for digest in &entry.here {
        freed += engine.image_store()?.remove(digest).await.map_err(image_error)?.freed;
    }
    emit_event(engine, "delete", &entry.id, &entry.id);
    Ok((json!({ "Deleted": entry.id }), freed))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_image_is_deleted_with_its_last_tag_unless_it_is_in_use() {
        let judged = |tags: &[&str], asked, is_used, is_forced| {
            let entry =
                Entry { id: "sha256:abc".to_owned(), tags: tags.iter().map(|tag| tag.parse().unwrap()).collect(), ..Entry::default() };
            plan_removal(&entry, asked, is_used, is_forced).map(|(names, goes)| (names.len(), goes)).ok()
        };
        assert_eq!(judged(&["a", "b"], "a", true, false), Some((1, false)));
        assert_eq!(judged(&["a"], "a", false, false), Some((1, true)));
        assert_eq!((judged(&["a"], "a", true, false), judged(&["a"], "a", true, true)), (None, Some((1, false))));
        assert_eq!((judged(&["a", "b"], "abc", false, false), judged(&["a", "b"], "abc", false, true)), (None, Some((2, true))));
        assert_eq!((judged(&["a:1", "a:2"], "abc", false, false), judged(&["a"], "abc", true, true)), (Some((2, true)), None));
    }
}
