//! Decisions about cluster images: authorizing and applying pushes, resolving names, assigning
//! blobs to nodes and finding unused content. Called by the managers' image service and when a
//! service's image is pinned to a digest.

mod overview;
mod unused;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;

use cluster_state::View;
use cluster_types::stack::matches_pattern;
use cluster_types::{
    Author, Blob, Change, ImageRef, Manifest, Meta, Named, NamedContent, NamedId, NamedKind, Node, NodeId, NodeState, Object, ObjectKey,
    STACK_LABEL, ServiceSpec, Tag, bug, is_blob_holder, stack_of,
};

pub use overview::{TagOverview, overview};
pub(crate) use unused::pinned_digests;
pub use unused::{prune, unused};

/// A request to store a manifest.
#[derive(Debug, Clone)]
pub struct ManifestPush {
    /// The repository name.
    pub repository: String,
    /// The tags to point at the manifest.
    pub tags: Vec<String>,
    /// The manifest's digest.
    pub digest: String,
    /// The manifest's metadata, including the blobs that it references.
    pub manifest: Manifest,
    /// The stack that has built the image, or empty if none has.
    pub stack: String,
    /// The stacks to which the token that pushes is limited, as patterns. It is empty for any other user.
    pub limited_to: Vec<String>,
}

/// The label of a tag that a limited token has set. It holds that token's stacks, separated by commas.
const LIMITED_LABEL: &str = "cluster.image.limited-to";

impl ManifestPush {
    fn tag_labels(&self) -> BTreeMap<String, String> {
        let labels = [(STACK_LABEL, self.stack.clone()), (LIMITED_LABEL, self.limited_to.join(","))];
        labels.into_iter().filter(|(_, value)| !value.is_empty()).map(|(key, value)| (key.to_owned(), value)).collect()
    }
}

/// Returns whether a limited token has set a tag.
#[must_use]
pub fn is_limited(tag: &Named) -> bool {
    tag.labels.contains_key(LIMITED_LABEL)
}

/// Returns whether the short name of a tag stands for its image in all of `stacks`, or outside any stack if there
/// are none. Nobody may choose the image of a stack that they could not deploy.
fn has_short_name(tag: &Named, stacks: &[&str]) -> bool {
    let is_within = |patterns: &str, stack: &str| patterns.split(',').any(|pattern| matches_pattern(pattern, stack));
    match tag.labels.get(LIMITED_LABEL) {
        None => is_verified(tag),
        Some(patterns) => !stacks.is_empty() && stacks.iter().all(|stack| is_within(patterns, stack)),
    }
}

/// The actor on whose authority an image is changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ImageActor {
    /// A user.
    User,
    /// A node acting without user credentials. The request may come from any client that reached
    /// the node's registry port, or from an attacker who controls the node.
    Node(NodeId),
}

/// The error when a node tries to change a tag or manifest that it does not own.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0} was pushed by a user or another node: log in to change it")]
pub struct NotOwnerError(pub String);

/// Returns the changes that store a manifest and point its tags at it. `next` generates IDs for new
/// objects.
///
/// # Errors
/// Returns [`NotOwnerError`] if the node does not own one of the tags.
pub fn publish(
    view: &View,
    asked: &ManifestPush,
    word: ImageActor,
    author: &Author,
    mut next: impl FnMut() -> NamedId,
) -> Result<Vec<Change>, NotOwnerError> {
    let named = |id, name, content: NamedContent| {
        let labels = if content.tag().is_some() { asked.tag_labels() } else { BTreeMap::new() };
        Arc::new(Named { meta: Meta::default(), id, name, labels, author: author.clone(), content })
    };
    let name = format!("{}@{}", asked.repository, asked.digest);
    let node = if let ImageActor::Node(node) = word { Some(node) } else { None };
    let mut changes = Vec::new();
    let manifest = Manifest { node, ..asked.manifest.clone() };
    match view.named_by_name(NamedKind::Manifest, &name) {
        None => changes.push(Change::Create(Object::Named(named(next(), name, NamedContent::Manifest(manifest))))),
        Some(known) => {
            if let Some(manifest) = merge_manifest(known, manifest, word) {
                let object = Object::Named(named(known.id, name, NamedContent::Manifest(manifest)));
                changes.push(Change::Update { object, expect: known.meta.version });
            }
        }
    }
    let content = NamedContent::Tag(Tag { digest: asked.digest.clone(), node });
    for name in asked.tags.iter().map(|tag| format!("{}:{tag}", asked.repository)) {
        match view.named_by_name(NamedKind::Tag, &name) {
            None => changes.push(Change::Create(Object::Named(named(next(), name, content.clone())))),
            Some(old) if is_tag_current(old, asked, word) => {}
            Some(old) if may_change(old, word) => {
                let object = Object::Named(named(old.id, name, content.clone()));
                changes.push(Change::Update { object, expect: old.meta.version });
            }
            Some(_) => return Err(NotOwnerError(name)),
        }
    }
    Ok(changes)
}

/// Merges a pushed manifest into the stored record, and returns the result if it differs. A node
/// could omit blobs to get them deleted, so a user's push replaces the record, while a node can
/// only add blobs. Nodes cannot change a record that a user has verified.
fn merge_manifest(known: &Named, said: Manifest, word: ImageActor) -> Option<Manifest> {
    let known = known.content.manifest()?;
    let next = match word {
        ImageActor::User => Manifest { origin: said.origin.clone().or_else(|| known.origin.clone()), ..said },
        ImageActor::Node(_) if known.node.is_none() && !bug!(NodeBelieved) => return None,
        ImageActor::Node(_) => {
            let is_new = |blob: &Blob| known.blobs.iter().all(|had| had.digest != blob.digest);
            let mut blobs = known.blobs.clone();
            blobs.extend(said.blobs.into_iter().filter(is_new));
            Manifest { blobs, ..known.clone() }
        }
    };
    (next != *known).then_some(next)
}

/// Returns whether a tag needs no update. A user's push of the same digest still updates a node's
/// tag, to mark it verified, and a limited token's tag, to change the stacks in which it applies.
fn is_tag_current(old: &Named, asked: &ManifestPush, word: ImageActor) -> bool {
    let has_builder = asked.stack.is_empty() || stack_of(&old.labels) == Some(&asked.stack);
    let has_reach = is_verified(old) && old.labels.get(LIMITED_LABEL).is_none_or(|stacks| *stacks == asked.limited_to.join(","));
    has_builder && old.content.tag().is_some_and(|tag| tag.digest == asked.digest) && (has_reach || word != ImageActor::User)
}

fn may_change(named: &Named, word: ImageActor) -> bool {
    match word {
        ImageActor::User => true,
        ImageActor::Node(node) => owner(named) == Some(node),
    }
}

/// Returns the node that owns an unverified tag or manifest.
fn owner(named: &Named) -> Option<NodeId> {
    match &named.content {
        NamedContent::Tag(tag) => tag.node,
        NamedContent::Manifest(manifest) => manifest.node,
        _ => None,
    }
}

/// Returns the changes that delete a tag, or a manifest and all its tags. Returns no changes if the
/// reference matches nothing. If a service runs the manifest or may roll back to it, only the tags
/// are deleted, because tasks may still need the image to start on other nodes.
///
/// # Errors
/// Returns [`NotOwnerError`] if the node does not own one of the objects.
pub fn delete(view: &View, repository: &str, wanted: &ManifestRef, word: ImageActor) -> Result<Vec<Change>, NotOwnerError> {
    let gone: Vec<&Named> = match wanted {
        ManifestRef::Tag(tag) => view.named_by_name(NamedKind::Tag, &format!("{repository}:{tag}")).into_iter().map(|tag| &**tag).collect(),
        ManifestRef::Digest(digest) => {
            let means = |named: &&Named| named.content.tag().is_some_and(|tag| tag.digest == *digest);
            let manifest = view.named_by_name(NamedKind::Manifest, &format!("{repository}@{digest}")).map(|manifest| &**manifest);
            let is_used = view.specs().any(|spec| unused::pinned_digests(spec).any(|pinned| pinned == digest));
            manifest.into_iter().flat_map(|manifest| tags(view, repository).filter(means).chain((!is_used).then_some(manifest))).collect()
        }
    };
    match gone.iter().find(|named| !may_change(named, word)) {
        Some(foreign) => Err(NotOwnerError(foreign.name.clone())),
        None => {
            Ok(gone.into_iter().map(|named| Change::Remove { key: ObjectKey::Named(named.id), expect: Some(named.meta.version) }).collect())
        }
    }
}

/// A reference to a manifest within a repository.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ManifestRef {
    /// By a tag.
    Tag(String),
    /// By its digest.
    Digest(String),
}

/// Returns the tags of a repository, sorted by name.
pub fn tags<'v>(view: &'v View, repository: &str) -> impl Iterator<Item = &'v Named> + use<'v> {
    let front = format!("{repository}:");
    let all = view.named_of(NamedKind::Tag, &front);
    all.map(|named| &**named).take_while(move |named| named.name.starts_with(&front))
}

/// Finds a manifest by tag or digest.
#[must_use]
pub fn find<'v>(view: &'v View, repository: &str, wanted: &ManifestRef) -> Option<&'v Named> {
    let digest = match wanted {
        ManifestRef::Digest(digest) => digest,
        ManifestRef::Tag(tag) => &view.named_by_name(NamedKind::Tag, &format!("{repository}:{tag}"))?.content.tag()?.digest,
    };
    view.named_by_name(NamedKind::Manifest, &format!("{repository}@{digest}")).map(|manifest| &**manifest)
}

/// Like [`find`], but requires the manifest to be verified, and the tag to have its short name in `stacks`.
#[must_use]
pub fn find_verified<'v>(view: &'v View, repository: &str, wanted: &ManifestRef, stacks: &[&str]) -> Option<&'v Named> {
    let tag = match wanted {
        ManifestRef::Digest(_) => None,
        ManifestRef::Tag(tag) => Some(&**view.named_by_name(NamedKind::Tag, &format!("{repository}:{tag}"))?),
    };
    find(view, repository, wanted).filter(|manifest| is_verified(manifest) && tag.is_none_or(|tag| has_short_name(tag, stacks)))
}

/// Returns whether a user or a manager has verified the tag or manifest.
#[must_use]
pub fn is_verified(named: &Named) -> bool {
    owner(named).is_none()
}

/// Returns the cluster's tag with the name in a reference, regardless of who set it.
#[must_use]
pub fn tag_of<'v>(view: &'v View, image: &ImageRef) -> Option<&'v Named> {
    view.named_by_name(NamedKind::Tag, &format!("{}:{}", image.cluster_repository(), image.tag.as_deref()?)).map(|tag| &**tag)
}

/// Resolves a tag of a cluster image to its digest, for a service of `stack`. An unverified tag, or that of a
/// token for other stacks, resolves only if the reference names the cluster registry explicitly.
#[must_use]
pub fn resolve_tag(view: &View, image: &ImageRef, stack: Option<&str>) -> Option<String> {
    let tag = tag_of(view, image).filter(|tag| image.is_cluster_registry() || has_short_name(tag, stack.as_slice()))?;
    Some(tag.content.tag()?.digest.clone())
}

/// Returns the node that set the tag, if the reference does not resolve because the tag is
/// unverified.
#[must_use]
pub fn unverified_tag_owner(view: &View, image: &ImageRef) -> Option<NodeId> {
    tag_of(view, image)?.content.tag()?.node.filter(|_| !image.is_cluster_registry())
}

/// Returns whether the image with this digest was built, imported or pushed into the cluster, and
/// so may not exist in any external registry.
#[must_use]
pub fn is_cluster_built(view: &View, image: &ImageRef, digest: &str) -> bool {
    let found = find(view, &image.cluster_repository(), &ManifestRef::Digest(digest.to_owned()));
    found.and_then(|named| named.content.manifest()).is_some_and(|manifest| manifest.origin.is_none())
}

/// Returns the nodes that store blobs, with their registry addresses. Briefly disconnected nodes
/// are included.
pub fn blob_holders(view: &View) -> impl Iterator<Item = (NodeId, SocketAddr)> {
    let there = view.nodes().filter(|node| node.status.state != NodeState::Down);
    there.filter_map(|node| Some((node.id, address(node)?)))
}

/// Returns the blob holders with the addresses at which other nodes reach their registries. These
/// are overlay addresses if some hosts can reach each other only through tunnels.
pub fn peer_registries(view: &View) -> impl Iterator<Item = (NodeId, SocketAddr)> {
    let tunneled = view.cluster().filter(|cluster| cluster.is_overlay_encrypted() && view.nodes().any(|node| node.needs_tunnels()));
    blob_holders(view).map(move |(node, direct)| {
        let overlay = tunneled.and_then(|cluster| cluster.network.node_address(view.node(node)?.number?));
        (node, overlay.map_or(direct, |host| (host, direct.port()).into()))
    })
}

fn address(node: &Node) -> Option<SocketAddr> {
    let raft_member = node.manager.as_ref().map(|raft_member| raft_member.address.ip());
    let host = node.description.data_address.map(Into::into).or(raft_member).or_else(|| node.status.address.parse().ok())?;
    Some((host, node.description.registry?).into())
}

/// Returns whether an external image may be mirrored, so that one pull serves all nodes. The image
/// must be run by a service or listed in an index that is already mirrored. The restriction exists
/// because nodes request mirroring, and a compromised node must not be able to direct the managers
/// to arbitrary servers.
#[must_use]
pub fn may_mirror(view: &View, image: &ImageRef) -> bool {
    let Some(digest) = image.digest.as_deref() else { return false };
    let is_run = |spec: &ServiceSpec| {
        let named = spec.task.container.image.parse::<ImageRef>();
        named.is_ok_and(|named| {
            (&named.registry, &named.repository, named.digest.as_deref()) == (&image.registry, &image.repository, Some(digest))
        })
    };
    let lists = |named: &Arc<Named>| {
        named.content.manifest().is_some_and(|list| list.origin.is_some() && list.blobs.iter().any(|blob| blob.digest == digest))
    };
    let front = format!("{}@", image.cluster_repository());
    !image.is_cluster_registry()
        && (view.specs().any(|spec| unused::pinned_digests(spec).any(|pinned| pinned == digest) && is_run(spec))
            || view.named_of(NamedKind::Manifest, &front).take_while(|named| named.name.starts_with(&front)).any(lists))
}

/// The difference between the blobs that a node has and those it should have.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct BlobReconciliation {
    /// Blobs to fetch from other nodes.
    pub missing: Vec<Blob>,
    /// Unreferenced blobs, which can be deleted unless they are leased.
    pub unneeded: Vec<String>,
    /// Referenced blobs that belong on other nodes. They can be deleted once all of those nodes
    /// have them.
    pub foreign: Vec<String>,
}

/// Compares the blobs that a node has with those it should have.
#[must_use]
pub fn reconcile_blobs(view: &View, node: NodeId, has: &BTreeSet<String>) -> BlobReconciliation {
    let holders: Vec<NodeId> = blob_holders(view).map(|(node, _)| node).collect();
    let needed = required_blobs(view, holders.len());
    let keeps = |digest: &str| holders.contains(&node) && is_blob_holder(digest, node, &holders);
    let missing = needed.iter().filter(|(digest, _)| !has.contains(**digest) && keeps(digest));
    let (kept, unneeded): (Vec<String>, _) = has.iter().cloned().partition(|digest| needed.contains_key(digest.as_str()));
    BlobReconciliation {
        missing: missing.map(|(digest, size)| Blob { digest: (*digest).to_owned(), size: *size }).collect(),
        unneeded,
        foreign: kept.into_iter().filter(|digest| !keeps(digest)).collect(),
    }
}

/// Returns the digests and sizes of all manifests and their blobs. Mirrored images are left out if
/// there is only one node, which already has them unpacked. If two manifests disagree on a blob's
/// size, the verified one wins, because a fetch with the wrong size fails.
fn required_blobs(view: &View, holders: usize) -> BTreeMap<&str, u64> {
    let manifests =
        view.named_of(NamedKind::Manifest, "").filter_map(|named| Some((named.name.split_once('@')?.1, named.content.manifest()?)));
    let manifests = manifests.filter(|(_, manifest)| holders > 1 || manifest.origin.is_none());
    let (vouched, loose): (Vec<_>, Vec<_>) = manifests.partition(|(_, manifest)| manifest.node.is_none());
    let all = loose.into_iter().chain(vouched).flat_map(|(digest, manifest)| {
        // For an external index, only the index itself is required. Each manifest that it lists is
        // mirrored separately when a node pulls it, because fetching all of them would use up the
        // registry's pull limit.
        let is_external_index = manifest.origin.is_some() && manifest.config.is_none();
        let blobs = if is_external_index { &[] } else { manifest.blobs.as_slice() };
        blobs.iter().map(|blob| (blob.digest.as_str(), blob.size)).chain([(digest, manifest.size)])
    });
    all.collect()
}

#[cfg(test)]
mod tests;
