//! Merges the images of this host and of the cluster into one list, with one entry per image ID. If
//! the host and the cluster have the same tag, the cluster's tag takes precedence, so that every
//! host resolves it to the same ID. Building the list fetches only image configurations, never
//! layers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use cluster_api::pb;
use cluster_image::Image;
use cluster_types::ImageRef;
use cluster_types::manifest::REGISTRY_PORT;
use futures::StreamExt as _;
use serde_json::Value;

use super::parse_reference;
use crate::engine::Engine;
use crate::wire::ApiError;

/// The maximum number of configurations that are fetched concurrently.
const MAX_CONCURRENT_FETCHES: usize = 8;

/// The merged image list.
pub(super) struct Catalog {
    /// The images, newest first.
    pub(super) entries: Vec<Entry>,
}

/// One image.
#[derive(Debug, Clone, Default)]
pub(super) struct Entry {
    pub(super) id: String,
    pub(super) tags: BTreeSet<ImageRef>,
    /// The tags that belong to the cluster.
    pub(super) shared: BTreeSet<ImageRef>,
    /// The image's digest reference in each of its repositories.
    pub(super) digests: BTreeSet<ImageRef>,
    /// The digests of its manifests in this host's store. Empty if only the cluster has the image.
    pub(super) here: Vec<String>,
    /// The creation time in seconds since the epoch.
    pub(super) created: i64,
    /// The unpacked size if the image is on this host, or else the compressed size.
    pub(super) size: u64,
    pub(super) labels: BTreeMap<String, String>,
}

/// The cached configurations of images that are in the cluster but not on this host, by image ID.
/// Configurations are immutable, so entries never become stale.
#[derive(Default)]
struct ConfigCache(Mutex<BTreeMap<String, Arc<Value>>>);

impl ConfigCache {
    fn known(&self) -> MutexGuard<'_, BTreeMap<String, Arc<Value>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Catalog {
    /// Reads the catalog without the details of images that are not on this host, which is enough
    /// to look up images. If no manager is reachable, the catalog only contains this host's images.
    pub(super) async fn read(engine: &Engine) -> Result<Self, ApiError> {
        let store = engine.image_store()?;
        let kept = engine.local()?.list_images(pb::ListImagesRequest {}).await?.into_inner().kept;
        let catalog = Self::merged(&store.list(), &kept);
        let afar: BTreeSet<&String> = catalog.entries.iter().filter(|entry| entry.here.is_empty()).map(|entry| &entry.id).collect();
        engine.state::<ConfigCache>().known().retain(|id, _| afar.contains(id));
        Ok(catalog)
    }

    /// Reads the catalog, including the creation time and labels of images that are not on this
    /// host.
    pub(super) async fn read_with_details(engine: &Engine) -> Result<Self, ApiError> {
        let described = futures::stream::iter(Self::read(engine).await?.entries).map(|entry| entry.with_details(engine));
        let mut entries: Vec<Entry> = described.buffered(MAX_CONCURRENT_FETCHES).collect().await;
        entries.sort_by_key(|entry| -entry.created);
        Ok(Self { entries })
    }

    fn merged(images: &[Image], kept: &[pb::KeptImage]) -> Self {
        let mut entries: BTreeMap<String, Entry> = BTreeMap::new();
        let shared: Vec<(ImageRef, &pb::KeptImage)> = kept.iter().filter_map(|kept| Some((local_name(kept, images)?, kept))).collect();
        let taken: BTreeSet<&ImageRef> = shared.iter().map(|(name, _)| name).collect();
        for image in images {
            let entry = entries.entry(image.id.clone()).or_insert_with(|| Entry::of(image));
            entry.here.push(image.digest.clone());
            for name in image.names.iter().filter_map(|name| name.parse::<ImageRef>().ok()).filter(|name| !taken.contains(name)) {
                entry.add_name(name, image.index.as_ref().unwrap_or(&image.digest));
            }
        }
        for (name, kept) in &shared {
            // A multi-platform index has no image ID of its own, so use the ID of its image for
            // this host's platform.
            let chosen = || images.iter().find(|image| image.index.as_ref() == Some(&kept.digest)).map_or(&kept.digest, |image| &image.id);
            let id = if kept.id.is_empty() { chosen() } else { &kept.id };
            let created = i64::try_from(kept.pushed_ms / 1000).unwrap_or_default();
            let entry = entries.entry(id.clone()).or_insert_with(|| Entry { id: id.clone(), created, size: kept.size, ..Entry::default() });
            entry.shared.insert(name.clone());
            entry.add_name(name.clone(), &kept.digest);
        }
        Self { entries: entries.into_values().collect() }
    }

    /// Finds an image by name, digest, ID or ID prefix.
    pub(super) fn find(&self, text: &str) -> Result<&Entry, ApiError> {
        let digits = text.strip_prefix("sha256:").unwrap_or(text);
        let is_id = !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_hexdigit());
        let name = parse_reference(text);
        if let Some(entry) = name.as_ref().ok().and_then(|name| self.entries.iter().find(|entry| entry.has_name(name))) {
            return Ok(entry);
        }
        let mut fitting = self.entries.iter().filter(|entry| is_id && entry.id.trim_start_matches("sha256:").starts_with(digits));
        match (fitting.next(), fitting.next()) {
            (Some(entry), None) => Ok(entry),
            (Some(_), Some(_)) => Err(ApiError::bad_request(format!("{text} is ambiguous; use a longer ID prefix"))),
            (None, _) if text.starts_with("sha256:") || digits.len() == 64 => Err(ApiError::not_found(format!("No such image: {text}"))),
            (None, _) => Err(ApiError::not_found(format!("No such image: {}", name?.familiar()))),
        }
    }

    /// Returns all tags in the same repository as `name`.
    pub(super) fn tags_of(&self, name: &ImageRef) -> Vec<ImageRef> {
        let tags = self.entries.iter().flat_map(|entry| &entry.tags);
        tags.filter(|tag| (&tag.registry, &tag.repository) == (&name.registry, &name.repository)).cloned().collect()
    }
}

impl Entry {
    fn of(image: &Image) -> Self {
        let created = unix_seconds(image.created.as_deref().unwrap_or_default());
        Self { id: image.id.clone(), created, size: image.size, labels: image.config.labels.clone(), ..Self::default() }
    }

    fn add_name(&mut self, name: ImageRef, digest: &str) {
        self.digests.insert(ImageRef { tag: None, digest: name.digest.clone().or_else(|| Some(digest.to_owned())), ..name.clone() });
        self.tags.extend(Some(name).filter(|name| name.digest.is_none()));
    }

    fn has_name(&self, name: &ImageRef) -> bool {
        match &name.digest {
            None => self.tags.contains(name),
            Some(digest) => *digest == self.id || self.here.contains(digest) || self.digests.iter().any(|has| has.digest == name.digest),
        }
    }

    /// Returns a reference by which the daemon can find the image.
    pub(super) fn reference(&self) -> String {
        self.here.first().cloned().or_else(|| self.shared.first().map(ToString::to_string)).unwrap_or_default()
    }

    async fn with_details(mut self, engine: &Engine) -> Self {
        if let Some(config) = self.remote_config(engine).await {
            self.created = unix_seconds(config["created"].as_str().unwrap_or_default());
            self.labels = serde_json::from_value(config["config"]["Labels"].clone()).unwrap_or_default();
        }
        self
    }

    /// Returns the configuration of an image that only the cluster has, if it is currently
    /// available.
    pub(super) async fn remote_config(&self, engine: &Engine) -> Option<Arc<Value>> {
        let name = self.digests.first().filter(|_| self.here.is_empty())?;
        if let Some(known) = engine.state::<ConfigCache>().known().get(&self.id) {
            return Some(Arc::clone(known));
        }
        let own = ImageRef { registry: cluster_registry(), repository: name.cluster_repository(), ..name.clone() };
        let config = engine.image_store().ok()?.resolve_remote(&own, None).await.ok()?.config?;
        let config: Arc<Value> = Arc::new(serde_json::from_slice(&config).ok()?);
        engine.state::<ConfigCache>().known().insert(self.id.clone(), Arc::clone(&config));
        Some(config)
    }
}

/// Returns the name under which this host shows a cluster tag. An unverified tag appears under its
/// plain name only on the host that set it. On other hosts, the name is prefixed with the address
/// of the cluster registry.
fn local_name(kept: &pb::KeptImage, images: &[Image]) -> Option<ImageRef> {
    // In cluster tag names, a registry's `HOST:PORT` is stored as `HOST_PORT`, so convert it back.
    let port = kept.name.split_once('/').and_then(|(host, rest)| Some((host.rsplit_once('_')?, rest)));
    let port = port.filter(|((host, port), _)| (host.contains('.') || *host == "localhost") && port.parse::<u16>().is_ok());
    let plain = port.map_or_else(|| kept.name.clone(), |((host, port), rest)| format!("{host}:{port}/{rest}")).parse::<ImageRef>().ok();
    let is_here = |name: &ImageRef| images.iter().any(|image| image.digest == kept.digest && image.names.contains(&name.to_string()));
    plain.filter(|name| !kept.loose || is_here(name)).or_else(|| format!("{}/{}", cluster_registry(), kept.name).parse().ok())
}

fn cluster_registry() -> String {
    format!("localhost:{REGISTRY_PORT}")
}

/// Converts an RFC 3339 time to seconds since the epoch. Returns 0 if it is invalid.
pub(super) fn unix_seconds(time: &str) -> i64 {
    time.parse::<jiff::Timestamp>().map_or(0, jiff::Timestamp::as_second)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn digest(digit: char) -> String {
        format!("sha256:{}", digit.to_string().repeat(64))
    }

    fn image(id: char, names: &[&str]) -> Image {
        let names = names.iter().map(|name| parse_reference(name).unwrap().to_string()).collect();
        let (config, layers) = (Default::default(), Vec::new());
        Image { id: digest(id), names, digest: digest('f'), index: None, created: None, size: 1, config, layers }
    }

    fn kept(name: &str, id: char, loose: bool) -> pb::KeptImage {
        pb::KeptImage { name: name.to_owned(), id: digest(id), digest: digest('f'), loose, ..Default::default() }
    }

    #[test]
    fn the_clusters_tags_take_precedence() {
        let kept = [kept("web:1", '2', false), kept("mine:1", '1', true), kept("his:1", '3', true), kept("a.example_5000/b:1", '3', false)];
        let catalog = Catalog::merged(&[image('1', &["web:1", "mine:1"])], &kept);
        let id = |text| catalog.find(text).map(|entry| entry.id.clone()).map_err(|fault| fault.message);
        assert_eq!(
            ["web:1", "mine:1", "localhost:4750/his:1", "a.example:5000/b:1", "222"].map(id),
            ['2', '1', '3', '3', '2'].map(digest).map(Ok)
        );
        assert_eq!(id("his:1"), Err("No such image: his:1".to_owned()));
        assert_eq!(id("web"), Err("No such image: web:latest".to_owned()));
        assert_eq!(catalog.find("111").unwrap().tags.len(), 1);
    }
}
