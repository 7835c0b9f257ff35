//! Models the manager's image API.

use std::time::Duration;

use cluster_decide::images::{self, Publication, Wanted, Word};
use cluster_state::View;
use cluster_types::{Blob, Change, IdStream, Manifest, NodeId, RequestId, Timestamp};

use super::author;
use crate::client::ImageDeed;

const REPOSITORY: &str = "app";
/// Pruning skips recent manifests and a simulation is short, so pruning runs as if this much time
/// had passed.
const LATER: Duration = Duration::from_secs(2 * 60 * 60);

pub(super) fn changes(view: &View, deed: &ImageDeed, now: Timestamp, key: RequestId) -> Result<Vec<Change>, String> {
    let mut ids = IdStream::new(0, key.bits());
    let decided = match deed {
        ImageDeed::Push { tag, content } => {
            images::publish(view, &publication(tag, *content, needs(&digest(*content))), Word::User, &author(), || ids.next_id())
        }
        ImageDeed::Belie { tag, content } => {
            let word = Word::Node(NodeId::from_bits(u128::from(*content) % 2 + 1));
            let told =
                needs(&digest(*content + 1)).into_iter().chain(needs(&digest(*content)).into_iter().map(|blob| Blob { size: 99, ..blob }));
            images::publish(view, &publication(tag, *content, told.collect()), word, &author(), || ids.next_id())
        }
        ImageDeed::RemoveTag(tag) => images::withdraw(view, REPOSITORY, &Wanted::Tag(tag.clone()), Word::User),
        ImageDeed::Remove(content) => images::withdraw(view, REPOSITORY, &Wanted::Digest(digest(*content)), Word::User),
        ImageDeed::Prune => Ok(images::prune(view, now.plus(LATER))),
    };
    decided.map_err(|foreign| foreign.to_string())
}

fn publication(tag: &str, content: u64, blobs: Vec<Blob>) -> Publication {
    let manifest = Manifest { blobs, ..Manifest::default() };
    Publication { repository: REPOSITORY.to_owned(), tags: vec![tag.to_owned()], digest: digest(content), manifest }
}

/// Returns the blobs that the image with this digest really references.
pub(crate) fn needs(digest: &str) -> Vec<Blob> {
    vec![Blob { digest: digest.replace(":0", ":f"), size: digest.len() as u64 }]
}

fn digest(content: u64) -> String {
    format!("sha256:{content:064x}")
}
