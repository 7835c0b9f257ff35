//! Lists the cluster's images for users: each tag with the nodes that store it and the services
//! that run it.

use std::collections::BTreeMap;

use cluster_state::View;
use cluster_types::{Named, NamedKind, Node, NodeId, Service, rank_blob_holders, replication_factor};

use super::{ManifestRef, blob_holders, find, unused};

/// A tag and its usage.
#[derive(Debug)]
pub struct TagOverview<'v> {
    /// The tag.
    pub tag: &'v Named,
    /// The manifest that the tag points to.
    pub manifest: &'v Named,
    /// The nodes that store the manifest, or will once it is replicated.
    pub nodes: Vec<&'v Node>,
    /// The services that run the image.
    pub services: Vec<&'v Service>,
}

/// Returns all tags, sorted by name.
pub fn overview(view: &View) -> impl Iterator<Item = TagOverview<'_>> {
    let holders: Vec<NodeId> = blob_holders(view).map(|(node, _)| node).collect();
    let mut users: BTreeMap<&str, Vec<&Service>> = BTreeMap::new();
    for service in view.services() {
        for digest in unused::pinned_digests(&service.spec).collect::<std::collections::BTreeSet<_>>() {
            users.entry(digest).or_default().push(service);
        }
    }
    view.named_of(NamedKind::Tag, "").filter_map(move |tag| {
        let (repository, _) = tag.name.rsplit_once(':')?;
        let digest = &tag.content.tag()?.digest;
        let manifest = find(view, repository, &ManifestRef::Digest(digest.clone()))?;
        let order = rank_blob_holders(digest, holders.iter().copied()).into_iter().take(replication_factor(holders.len()));
        let nodes = order.filter_map(|node| view.node(node).map(|node| &**node)).collect();
        Some(TagOverview { tag, manifest, nodes, services: users.get(digest.as_str()).cloned().unwrap_or_default() })
    })
}
