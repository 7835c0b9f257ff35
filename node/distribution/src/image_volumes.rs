//! Reads which volumes an image declares, without pulling its layers.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use cluster_image::{ImageError, ImageStore};
use cluster_oci::{Descriptor, Document};
use cluster_types::ImageRef;
use serde_json::Value;

/// The maximum number of images whose volumes are cached.
const MAX_CACHED_IMAGES: usize = 1_024;
/// The maximum number of manifests to read when resolving an index to an image.
const MAX_INDEX_DEPTH: usize = 4;

/// The declared volumes of images, cached by digest.
#[derive(Default)]
pub(crate) struct ImageVolumes(Mutex<BTreeMap<String, Vec<String>>>);

impl ImageVolumes {
    /// Returns the volume paths that `image` declares. A reference without a digest is looked up
    /// only on this host, because a missing digest means that the registry could not resolve the
    /// tag.
    pub(crate) async fn get(&self, store: &ImageStore, image: &ImageRef) -> Result<Vec<String>, ImageError> {
        if let Some(local) = store.resolve(&image.to_string()) {
            return Ok(local.config.volumes);
        }
        let digest = image.digest.clone().ok_or_else(|| ImageError::Missing(image.familiar()))?;
        if let Some(paths) = self.cache().get(&digest) {
            return Ok(paths.clone());
        }
        let paths = fetch(store, image.clone()).await?;
        let mut cache = self.cache();
        if cache.len() >= MAX_CACHED_IMAGES {
            cache.pop_first();
        }
        cache.insert(digest, paths.clone());
        Ok(paths)
    }

    fn cache(&self) -> MutexGuard<'_, BTreeMap<String, Vec<String>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

async fn fetch(store: &ImageStore, mut image: ImageRef) -> Result<Vec<String>, ImageError> {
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

/// Returns the keys of `config.Volumes` in an image configuration.
fn declared(config: &[u8]) -> Vec<String> {
    let config: Value = serde_json::from_slice(config).unwrap_or_default();
    config["config"]["Volumes"].as_object().into_iter().flat_map(|volumes| volumes.keys().cloned()).collect()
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
    fn volumes_may_be_absent_or_null() {
        assert_eq!(declared(br#"{"config": {"Volumes": {"/a": {}, "/b": {}}}}"#), ["/a", "/b"]);
        assert!(declared(br#"{"config": {"Volumes": null}}"#).is_empty() && declared(b"{}").is_empty());
    }
}
