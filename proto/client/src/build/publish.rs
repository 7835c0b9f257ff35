//! Tags an image in the cluster after it was built or committed on another node.

use cluster_api::pb;
use cluster_types::ImageRef;

use crate::{Client, Failure, call_with_timeout};

/// Points `name` at the image with `digest`. The node has already stored the image's content in the
/// cluster. The client sets the tag, because that requires a user's authorization. `stack` is the stack
/// that has built the image, or empty.
pub async fn publish(client: &Client, name: &ImageRef, digest: &str, stack: &str) -> Result<(), Failure> {
    let repository = name.cluster_repository();
    let request = pb::FindImageRequest { repository: repository.clone(), digest: digest.to_owned(), ..Default::default() };
    let found = client.read(client.images().find_image(request)).await?.manifest;
    let Some(pb::Named { content: Some(pb::named::Content::Manifest(manifest)), .. }) = found else {
        return Err(Failure::new("E0420", format!("the managers have no record of the new image {digest}")).fix("run the command again"));
    };
    let tags = name.tag.clone().into_iter().collect();
    let request = pb::PublishImageRequest {
        repository,
        tags,
        digest: digest.to_owned(),
        manifest: Some(manifest),
        stack: stack.to_owned(),
        ..Default::default()
    };
    call_with_timeout(client.images().publish_image(request)).await.map(drop)
}
