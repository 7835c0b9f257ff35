//! A pull-through cache for external registries. One manager fetches a blob with the credentials
//! that the managers store. The blob's holders (the nodes assigned to store it) fetch it from that
//! manager, and all other nodes fetch it from the holders. The external registry thus gets one
//! request, however many hosts need the blob.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use cluster_api::pb;
use cluster_api::pb::list_own_images_request::What;
use cluster_image::{LoginProvider, StoredLogin, helper_credentials};
use cluster_registry::peers::client::{self, PeerError, Source};
use cluster_registry::{Digest, Manifest};
use cluster_types::{ImageRef, NodeId, replication_factor};
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _};

use super::backend::manifest_to_proto;
use super::managers::{ManagerConnections, ask};
use super::replication::{BlobChunks, PeerSet, ReplicationError, Replicator};
use super::{NodeRegistry, now};

/// The timeout for passing a fetched manifest on to other nodes.
const REPLICATION_TIMEOUT: Duration = Duration::from_secs(3);

/// Returns the provider of stored registry credentials for the image store. Only managers have
/// access to the credentials.
pub(super) fn login_provider(link: Arc<ManagerConnections>) -> LoginProvider {
    Arc::new(move |registry| {
        let link = Arc::clone(&link);
        async move {
            if !link.local_node().is_some_and(|place| place.is_manager()) {
                return Ok(None);
            }
            let login = ask!(link, None, find_login(pb::FindLoginRequest { registry: registry.clone() })).unwrap_or_default();
            let credentials = match (login.helper.as_str(), login.user.as_str()) {
                ("", "") => return Ok(None),
                ("", _) => (login.user, login.password),
                (helper, _) => helper_credentials(helper, &registry).await?,
            };
            Ok(Some(StoredLogin { credentials, token_server: Some(login.token_server).filter(|server| !server.is_empty()) }))
        }
        .boxed()
    })
}

impl NodeRegistry {
    /// Parses a manifest that the leader fetched and replicates it, so that no other manager
    /// fetches it again.
    ///
    /// # Errors
    /// The manifest is invalid. A failure to store it is ignored, because it only costs another
    /// request to its registry.
    pub(crate) async fn store_manifest(&self, bytes: Vec<u8>) -> Result<pb::Manifest, String> {
        let manifest = Manifest::from_bytes(&bytes)?;
        let content = futures::stream::iter([Ok::<_, String>(Bytes::from(bytes))]);
        let keep = async {
            self.copies.blob_store.receive(&manifest.digest, manifest.size, content, now()).await?;
            self.copies.replicate(std::slice::from_ref(&manifest.digest)).await
        };
        if let Ok(Err(error)) = tokio::time::timeout(REPLICATION_TIMEOUT, keep).await {
            tracing::debug!(%error, digest = %manifest.digest, "a fetched manifest could not be stored");
        }
        Ok(manifest_to_proto(&manifest))
    }
}

impl Replicator {
    /// Fetches a blob of an external image through the responsible node, or directly if that is
    /// this node.
    pub(super) async fn fetch_external(
        &self,
        others: &PeerSet,
        digest: &Digest,
        size: u64,
    ) -> Result<Option<BlobChunks>, ReplicationError> {
        let Some((image, is_manifest)) = self.origin(digest).await? else { return Ok(None) };
        for node in others.fetchers(digest) {
            let peer = others.address(node);
            match client::start_fetch(&others.client, &peer, digest, size).await {
                Ok(()) => return Ok(Some(others.read(vec![Source { peer, follow: true }], digest, size))),
                Err(PeerError::Unreachable { .. } | PeerError::Full(_)) => {}
                Err(error) => return Err(error.into()),
            }
        }
        if !others.managers.contains(&others.own) {
            return Ok(None);
        }
        tracing::info!(%image, %digest, "fetching a blob from an external registry for the cluster");
        let content = self.images.fetch_content(image, &digest.to_string(), is_manifest).await?;
        Ok(Some(content.map_err(|error| error.to_string()).boxed()))
    }

    /// Returns the external image that a blob belongs to, and whether the blob is a manifest.
    async fn origin(&self, digest: &Digest) -> Result<Option<(ImageRef, bool)>, ReplicationError> {
        let digest = digest.to_string();
        let request = pb::ListOwnImagesRequest { what: What::Manifests.into(), content: digest.clone(), ..Default::default() };
        let found = ask!(self.link, None, list_own_images(request))?.items;
        Ok(found.into_iter().find_map(|named| {
            let Some(pb::named::Content::Manifest(manifest)) = named.content else { return None };
            // The blob is a manifest if it is the listed manifest itself, or if it is referenced by
            // an index. An index has no configuration and references only manifests.
            let is_manifest = manifest.config.is_none() || named.name.ends_with(&digest);
            Some((manifest.origin?.parse().ok()?, is_manifest))
        }))
    }
}

impl PeerSet {
    /// Returns the nodes to ask, in order, to fetch a blob for this node. An ordinary worker asks
    /// one of the blob's holders first, and then the managers. A holder asks only the managers. A
    /// manager asks only the managers ranked before it. This order prevents circular waits.
    fn fetchers(&self, digest: &Digest) -> Vec<NodeId> {
        let (order, own) = self.order(digest);
        let is_before = |(place, node): &(usize, &NodeId)| !self.managers.contains(&self.own) || (*place < own && **node != self.own);
        let managers = order.iter().enumerate().filter(|(_, node)| self.managers.contains(node)).filter(is_before).map(|(_, node)| *node);
        let homes = order.get(..replication_factor(order.len())).unwrap_or_default();
        let near = if own < homes.len() || self.managers.contains(&self.own) { None } else { homes.get(own % homes.len().max(1)) };
        near.copied().into_iter().chain(managers).collect()
    }
}
