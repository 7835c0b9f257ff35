//! Models the manager's image API.

use std::time::Duration;

use cluster_decide::storage::images::{self, ImageActor, ManifestPush, ManifestRef};
use cluster_state::View;
use cluster_types::{Blob, Change, IdStream, Manifest, NodeId, RequestId, Timestamp};

use super::author;
use crate::client::ImageAction;

const REPOSITORY: &str = "app";
/// Pruning skips recent manifests and a simulation is short, so pruning runs as if this much time
/// had passed.
const PRUNE_TIME_OFFSET: Duration = Duration::from_secs(2 * 60 * 60);

pub(super) fn changes(view: &View, action: &ImageAction, now: Timestamp, key: RequestId) -> Result<Vec<Change>, String> {
    let mut ids = IdStream::new(0, key.bits());
    let decided = match action {
        ImageAction::Push { tag, content } => {
            images::publish(view, &publication(tag, *content, true_blobs(&digest(*content))), ImageActor::User, &author(), || ids.next_id())
        }
        ImageAction::Belie { tag, content } => {
            let word = ImageActor::Node(NodeId::from_bits(u128::from(*content) % 2 + 1));
            let told = true_blobs(&digest(*content + 1))
                .into_iter()
                .chain(true_blobs(&digest(*content)).into_iter().map(|blob| Blob { size: 99, ..blob }));
            images::publish(view, &publication(tag, *content, told.collect()), word, &author(), || ids.next_id())
        }
        ImageAction::RemoveTag(tag) => images::delete(view, REPOSITORY, &ManifestRef::Tag(tag.clone()), ImageActor::User),
        ImageAction::Remove(content) => images::delete(view, REPOSITORY, &ManifestRef::Digest(digest(*content)), ImageActor::User),
        ImageAction::Prune => Ok(images::prune(view, now.plus(PRUNE_TIME_OFFSET))),
    };
    decided.map_err(|foreign| foreign.to_string())
}

fn publication(tag: &str, content: u64, blobs: Vec<Blob>) -> ManifestPush {
    let manifest = Manifest { blobs, ..Manifest::default() };
    ManifestPush {
        repository: REPOSITORY.to_owned(),
        tags: vec![tag.to_owned()],
        digest: digest(content),
        manifest,
        stack: String::new(),
        limited_to: Vec::new(),
    }
}

/// Returns the blobs that the image with this digest really references.
pub(crate) fn true_blobs(digest: &str) -> Vec<Blob> {
    vec![Blob { digest: digest.replace(":0", ":f"), size: digest.len() as u64 }]
}

fn digest(content: u64) -> String {
    format!("sha256:{content:064x}")
}
