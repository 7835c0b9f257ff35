//! Reads which volumes and ports an image declares, without pulling its layers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};

use cluster_image::{ImageError, ImageStore};
use cluster_manager::ImageDeclarations;
use cluster_oci::{Descriptor, Document};
use cluster_types::ImageRef;
use serde_json::Value;

/// The maximum number of images whose declarations are cached.
const MAX_CACHED_IMAGES: usize = 1_024;
/// The maximum number of manifests to read when resolving an index to an image.
const MAX_INDEX_DEPTH: usize = 4;

/// The declared volumes and ports of images, cached by digest.
#[derive(Default)]
pub(crate) struct ImageVolumes(Mutex<BTreeMap<String, ImageDeclarations>>);

impl ImageVolumes {
    /// Returns what `image` declares. A reference without a digest is looked up only on this host,
    /// because a missing digest means that the registry could not resolve the tag.
    pub(crate) async fn get(&self, store: &ImageStore, image: &ImageRef) -> Result<ImageDeclarations, ImageError> {
        if let Some(local) = store.resolve(&image.to_string()) {
            return Ok(ImageDeclarations { ports: tcp_ports(&local.config.exposed_ports), volumes: local.config.volumes });
        }
        let digest = image.digest.clone().ok_or_else(|| ImageError::Missing(image.familiar()))?;
        if let Some(declared) = self.cache().get(&digest) {
            return Ok(declared.clone());
        }
        let declared = fetch(store, image.clone()).await?;
        let mut cache = self.cache();
        if cache.len() >= MAX_CACHED_IMAGES {
            cache.pop_first();
        }
        cache.insert(digest, declared.clone());
        Ok(declared)
    }

    fn cache(&self) -> MutexGuard<'_, BTreeMap<String, ImageDeclarations>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

async fn fetch(store: &ImageStore, mut image: ImageRef) -> Result<ImageDeclarations, ImageError> {
    for _ in 0..MAX_INDEX_DEPTH {
        let survey = store.resolve_remote(&image, None).await?;
        if let Some(config) = survey.config {
            return Ok(declared(&config));
        }
        let Some(digest) = representative(&survey.manifest) else { break };
        image.digest = Some(digest);
    }
    Err(ImageError::Manifest { what: "index", reason: "it lists no image for Linux".to_owned() })
}

/// Reads `config.Volumes` and `config.ExposedPorts` of an image configuration.
fn declared(config: &[u8]) -> ImageDeclarations {
    let config: Value = serde_json::from_slice(config).unwrap_or_default();
    let keys =
        |field: &str| -> Vec<String> { config["config"][field].as_object().into_iter().flat_map(|map| map.keys().cloned()).collect() };
    ImageDeclarations { volumes: keys("Volumes"), ports: tcp_ports(&keys("ExposedPorts")) }
}

/// Returns the TCP ports among entries such as `80/tcp`, `80` and `53/udp`, in ascending order.
fn tcp_ports(exposed: &[String]) -> Vec<u16> {
    let ports: BTreeSet<u16> = exposed.iter().filter_map(|port| port.trim_end_matches("/tcp").parse().ok()).collect();
    ports.into_iter().collect()
}

/// Selects the index entry to inspect: the one for this host's architecture, which is likely to be
/// fetched anyway, or else any Linux entry.
fn representative(index: &[u8]) -> Option<String> {
    let entries = Document::<Descriptor>::parse(index).ok()?.manifests?;
    let own = if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" };
    let linux = entries.iter().filter(|entry| entry.platform.as_ref().is_none_or(|platform| platform.os == "linux"));
    Some(linux.min_by_key(|entry| entry.platform.as_ref().is_none_or(|platform| platform.architecture != own))?.digest.to_string())
}

#[cfg(test)]
mod tests {
    use cluster_oci::Digest;
    use serde_json::json;

    use super::*;

    #[test]
    fn an_index_is_represented_by_a_linux_image() {
        let digest = |platform: &str| Digest::sha256(platform.as_bytes()).to_string();
        let entry = |os: &str, architecture: &str| json!({ "digest": digest(&format!("{os}/{architecture}")), "size": 1, "platform": { "os": os, "architecture": architecture } });
        let chosen = |entries: &[Value]| representative(json!({ "manifests": entries }).to_string().as_bytes());
        let all = [
            entry("unknown", "unknown"),
            entry("windows", "amd64"),
            entry("linux", "s390x"),
            entry("linux", "amd64"),
            entry("linux", "arm64"),
        ];
        assert_eq!(chosen(&all), Some(digest(if cfg!(target_arch = "aarch64") { "linux/arm64" } else { "linux/amd64" })));
        assert_eq!(chosen(&all[..3]), Some(digest("linux/s390x")));
        assert_eq!(chosen(&all[..2]), None);
    }

    #[test]
    fn volumes_and_ports_may_be_absent_or_null() {
        let all = declared(br#"{"config": {"Volumes": {"/a": {}, "/b": {}}, "ExposedPorts": {"3000/tcp": {}, "53/udp": {}, "443": {}}}}"#);
        assert_eq!(all.volumes, ["/a", "/b"]);
        assert_eq!(all.ports, [443, 3000]);
        assert_eq!(declared(br#"{"config": {"Volumes": null, "ExposedPorts": null}}"#), ImageDeclarations::default());
        assert_eq!(declared(b"{}"), ImageDeclarations::default());
    }
}
