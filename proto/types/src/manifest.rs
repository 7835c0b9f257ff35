//! The metadata of images stored in the cluster: manifests, tags and registry credentials.
//!
//! Blobs are stored on the nodes' disks. Their locations are not recorded in the Raft log, but are
//! computed from the set of nodes by [`rank_blob_holders`].

use serde::{Deserialize, Serialize};

use crate::{DEFAULT_REGISTRY, ImageRef, NodeId, Payload};

/// The host names under which every node serves the cluster's images.
const LOCAL_REGISTRY_HOSTS: [&str; 2] = ["localhost:", "127.0.0.1:"];
/// The port of the nodes' registries.
pub const REGISTRY_PORT: u16 = 4750;

/// A manifest in a repository: an image, an image index or another OCI artifact. Its name is
/// `repository@digest`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Manifest {
    /// The media type with which the manifest was pushed.
    pub media_type: String,
    /// The size of the manifest itself, in bytes.
    pub size: u64,
    /// The digest of the image configuration, which Docker uses as the image id.
    #[serde(default)]
    pub config: Option<String>,
    /// The referenced blobs: the configuration and layers, or the manifests of an index.
    pub blobs: Vec<Blob>,
    /// The digest of the manifest that this artifact refers to (the OCI `subject`).
    pub subject: Option<String>,
    /// The artifact type, if the manifest is not an image.
    pub artifact_type: Option<String>,
    /// Set if a node added the manifest without a user's authorization. That node may also delete
    /// the manifest without a user's authorization.
    #[serde(default)]
    pub node: Option<NodeId>,
    /// The external repository from which the manifest was mirrored, such as
    /// `docker.io/library/nginx`. The manifest can be fetched from that repository again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin: Option<String>,
}

/// The cluster's credentials for an external registry. The object's name is the registry's host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RegistryCredentials {
    /// The user name.
    pub user: String,
    /// The password. Only managers have it.
    pub password: Payload,
    /// The NAME of the credential helper `docker-credential-NAME` that the managers run. If it is
    /// set, the user and password are empty.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub helper: Option<String>,
    /// The token server, as `host[:port]`, that was accepted at login and may receive the password.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token_server: Option<String>,
}

/// A reference to a blob.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Blob {
    /// The digest, such as `sha256:…`.
    pub digest: String,
    /// The size in bytes.
    pub size: u64,
}

/// A tag that points to a manifest. Its name is `repository:tag`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Tag {
    /// The digest of a manifest in the same repository.
    pub digest: String,
    /// Set if a node created the tag without a user's authorization, which makes the tag
    /// unverified. An unverified tag is used only for image references that name the cluster
    /// registry explicitly. Otherwise a compromised host could tag its own image as `nginx` and
    /// make other hosts run it.
    pub node: Option<NodeId>,
}

/// Returns how many nodes store each blob in a cluster of the given size.
#[must_use]
pub fn replication_factor(nodes: usize) -> usize {
    if nodes < 5 { nodes.min(2) } else { 3 }
}

/// Ranks nodes as holders of a blob, using rendezvous hashing.
///
/// The first [`replication_factor`] nodes store the blob, and the next one takes over if one of
/// them is unavailable. The same set of nodes always gives the same order, and adding or removing a
/// node does not reorder the others.
#[must_use]
pub fn rank_blob_holders(digest: &str, nodes: impl IntoIterator<Item = NodeId>) -> Vec<NodeId> {
    let mut order: Vec<(u64, NodeId)> = nodes.into_iter().map(|node| (weight(digest, node), node)).collect();
    order.sort_unstable();
    order.into_iter().map(|(_, node)| node).collect()
}

/// Returns whether `node` is among the first [`replication_factor`] nodes of [`rank_blob_holders`].
/// This is cheap even with thousands of nodes, because the search stops once enough higher-ranked
/// nodes are found.
#[must_use]
pub fn is_blob_holder(digest: &str, node: NodeId, nodes: &[NodeId]) -> bool {
    let own = (weight(digest, node), node);
    let before = nodes.iter().filter(|other| (weight(digest, **other), **other) < own);
    before.take(replication_factor(nodes.len())).count() < replication_factor(nodes.len())
}

/// Returns the rendezvous hash of a blob and a node. The digest is already uniformly distributed,
/// so the `SplitMix64` finalizer is enough to mix in the node id.
fn weight(digest: &str, node: NodeId) -> u64 {
    let digits = digest.split_once(':').and_then(|(_, hex)| hex.get(..16)).and_then(|hex| u64::from_str_radix(hex, 16).ok());
    let half = |bits: u128| u64::try_from(bits & u128::from(u64::MAX)).unwrap_or_default();
    let (low, high) = (half(node.bits()), half(node.bits() >> 64));
    let mix = |bits: u64| (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let bits = mix(mix(digits.unwrap_or_default() ^ low).wrapping_add(high));
    let bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    bits ^ (bits >> 31)
}

impl ImageRef {
    /// Returns the cluster repository for this image: the path within the cluster registry, or else
    /// the image's familiar name.
    #[must_use]
    pub fn cluster_repository(&self) -> String {
        match self.repository.strip_prefix("library/") {
            _ if self.is_cluster_registry() => self.repository.clone(),
            Some(name) if self.registry == DEFAULT_REGISTRY => name.to_owned(),
            _ if self.registry == DEFAULT_REGISTRY => self.repository.clone(),
            _ => format!("{}/{}", self.registry.replace(':', "_"), self.repository),
        }
    }

    /// Returns whether the reference names the cluster registry, which runs on every node.
    #[must_use]
    pub fn is_cluster_registry(&self) -> bool {
        LOCAL_REGISTRY_HOSTS.iter().any(|host| self.registry.strip_prefix(host) == Some(&REGISTRY_PORT.to_string()))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use super::*;
    use proptest::prelude::*;

    #[test]
    fn image_names_map_to_cluster_repositories() {
        for (image, repository) in [
            ("app", "app"),
            ("shop/web:1", "shop/web"),
            ("localhost:4750/app", "app"),
            ("127.0.0.1:4750/shop/web", "shop/web"),
            ("localhost:5000/app", "localhost_5000/app"),
            ("ghcr.example/a/b", "ghcr.example/a/b"),
        ] {
            assert_eq!(image.parse::<ImageRef>().unwrap().cluster_repository(), repository, "{image}");
        }
    }

    proptest! {
        #[test]
        fn removing_a_node_moves_only_its_own_blobs(digest: [u8; 32], nodes in prop::collection::btree_set(any::<u128>(), 6..40), gone: usize) {
            let digest: String = digest.iter().map(|byte| format!("{byte:02x}")).collect();
            let digest = format!("sha256:{digest}");
            let nodes: Vec<NodeId> = nodes.into_iter().map(NodeId::from_bits).collect();
            let gone = nodes[gone % nodes.len()];
            let before = rank_blob_holders(&digest, nodes.iter().copied());
            let after = rank_blob_holders(&digest, nodes.iter().copied().filter(|node| *node != gone));
            prop_assert!(before.iter().filter(|node| **node != gone).eq(&after));
            let kept = nodes.iter().filter(|node| is_blob_holder(&digest, **node, &nodes)).collect::<BTreeSet<_>>();
            prop_assert_eq!(kept, before.iter().take(replication_factor(nodes.len())).collect());
        }
    }

    /// Each node holds an equal share, and the second copies of one node's blobs are spread over
    /// all other nodes.
    #[test]
    fn content_is_spread_evenly() {
        let nodes: Vec<NodeId> = (1..=10_u128).map(|node| NodeId::from_bits(node << 70 | node)).collect();
        let mut had: BTreeMap<(NodeId, NodeId), u32> = BTreeMap::new();
        for content in 0..9_000_u64 {
            let digest = format!("sha256:{:016x}", content.wrapping_mul(0x9e37_79b9_7f4a_7c15));
            let homes = rank_blob_holders(&digest, nodes.iter().copied());
            *had.entry((homes[0], homes[1])).or_default() += 1;
        }
        // There are 90 pairs, with 100 blobs expected for each.
        assert_eq!(had.len(), 90);
        assert!(had.values().all(|count| (50..=160).contains(count)), "{had:?}");
    }
}
