//! Checks that a manifest or an index describes images that can be run, and selects the one for
//! this host. A document that could be read as both is rejected (CVE-2021-41190).

use cluster_oci::media_type::{DOCKER_CONFIG, DOCKER_INDEX, DOCKER_MANIFEST, OCI_CONFIG, OCI_INDEX, OCI_MANIFEST};
pub(crate) use cluster_oci::{Descriptor, Platform};

use crate::error::ImageError;
use crate::limits::{MAX_INDEX_ENTRIES, MAX_INDEXES, MAX_LAYERS, MAX_MANIFEST_BYTES, MAX_PLATFORMS};
use crate::platform;

/// The media types of an image manifest.
pub(crate) const MANIFEST_TYPES: [&str; 2] = [OCI_MANIFEST, DOCKER_MANIFEST];
/// The media types of an image index.
pub(crate) const INDEX_TYPES: [&str; 2] = [OCI_INDEX, DOCKER_INDEX];
/// The media types of an image configuration.
const CONFIG_TYPES: [&str; 2] = [OCI_CONFIG, DOCKER_CONFIG];

/// A parsed manifest or index.
#[derive(Debug)]
pub(crate) enum Document {
    /// The manifest of one image.
    Manifest(Manifest),
    /// The entries of an index.
    Index(Vec<Descriptor>),
}

/// An image manifest: the descriptors of the configuration and the layers.
#[derive(Debug)]
pub(crate) struct Manifest {
    pub(crate) config: Descriptor,
    /// The layers, lowest first.
    pub(crate) layers: Vec<Descriptor>,
}

/// Parses a manifest or an index.
pub(crate) fn parse(bytes: &[u8]) -> Result<Document, ImageError> {
    if bytes.len() as u64 > MAX_MANIFEST_BYTES {
        return Err(invalid_manifest(format!("it is larger than {MAX_MANIFEST_BYTES} bytes")));
    }
    let raw = cluster_oci::Document::<Descriptor>::parse(bytes).map_err(|error| invalid_manifest(error.to_string()))?;
    if raw.schema_version != Some(2) || raw.has_legacy_layers() {
        return Err(invalid_manifest("only schema version 2 is supported; push the image again with a current tool"));
    }
    if raw.is_ambiguous() {
        return Err(invalid_manifest("it is ambiguous: it has `manifests` and also `config` or `layers`"));
    }
    let media_type = raw.media_type.unwrap_or_default();
    match (raw.config, raw.layers, raw.manifests) {
        (Some(config), Some(layers), None) => {
            check_type(&media_type, &MANIFEST_TYPES)?;
            manifest(config, layers).map(Document::Manifest)
        }
        (None, None, Some(manifests)) => {
            check_type(&media_type, &INDEX_TYPES)?;
            if manifests.len() > MAX_INDEX_ENTRIES {
                return Err(invalid_manifest(format!("it lists more than {MAX_INDEX_ENTRIES} images")));
            }
            Ok(Document::Index(manifests))
        }
        (None, None, None) => Err(invalid_manifest("it has neither `layers` nor `manifests`")),
        _ => Err(invalid_manifest("it needs both `config` and `layers`")),
    }
}

fn check_type(found: &str, fitting: &[&str]) -> Result<(), ImageError> {
    if found.is_empty() || fitting.contains(&found) {
        return Ok(());
    }
    Err(invalid_manifest(format!("its media type `{}` does not match its content", sanitize(found))))
}

fn manifest(config: Descriptor, layers: Vec<Descriptor>) -> Result<Manifest, ImageError> {
    if !config.media_type.is_empty() && !CONFIG_TYPES.contains(&config.media_type.as_str()) {
        return Err(invalid_manifest(format!(
            "it describes an artifact of type `{}`, not a container image",
            sanitize(&config.media_type)
        )));
    }
    if layers.is_empty() || layers.len() > MAX_LAYERS {
        return Err(invalid_manifest(format!("it has {} layers; it must have between 1 and {MAX_LAYERS}", layers.len())));
    }
    let foreign = |layer: &&Descriptor| !layer.urls.is_empty() || layer.media_type.contains("foreign");
    if let Some(layer) = layers.iter().find(foreign) {
        return Err(invalid_manifest(format!("layer {} is a foreign layer stored on another host, which is not supported", layer.digest)));
    }
    Ok(Manifest { config, layers })
}

/// Returns the first index entry that matches this host's platform.
pub(crate) fn select_for_host(manifests: &[Descriptor]) -> Result<&Descriptor, ImageError> {
    let fits = |entry: &&Descriptor| entry.platform.as_ref().is_some_and(|p| p.os == "linux" && p.architecture == platform::architecture());
    if let Some(found) = manifests.iter().find(fits) {
        return Ok(found);
    }
    if let [only] = manifests
        && only.platform.is_none()
    {
        return Ok(only);
    }
    let offered = manifests.iter().filter_map(|entry| entry.platform.as_ref());
    let offered: Vec<_> = offered.take(16).map(|p| format!("{}/{}", sanitize(&p.os), sanitize(&p.architecture))).collect();
    Err(platform::mismatch_error(if offered.is_empty() { "an unspecified platform".to_owned() } else { offered.join(", ") }))
}

/// A search through an index and its nested indexes for the manifest that matches this host's
/// platform.
#[derive(Default)]
pub(crate) struct IndexSearch {
    /// A stack of nested indexes without a platform that have not been read yet.
    pending: Vec<Descriptor>,
    read: usize,
}

impl IndexSearch {
    /// Takes the entries of the index that was just read and returns the descriptor to read next.
    pub(crate) fn next(&mut self, listed: &[Descriptor]) -> Result<Descriptor, ImageError> {
        self.read += 1;
        if self.read > MAX_INDEXES {
            return Err(ImageError::Manifest { what: "index", reason: format!("it nests more than {MAX_INDEXES} indexes") });
        }
        let next = select_for_host(listed).cloned().or_else(|refusal| {
            let nested = listed.iter().filter(|entry| entry.platform.is_none() && INDEX_TYPES.contains(&entry.media_type.as_str()));
            self.pending.extend(nested.rev().cloned());
            self.pending.pop().ok_or(refusal)
        })?;
        if next.size > MAX_MANIFEST_BYTES {
            Err(invalid_manifest(format!("it is larger than {MAX_MANIFEST_BYTES} bytes")))
        } else {
            Ok(next)
        }
    }
}

/// Returns the distinct platforms of an image, ignoring attestations. Returns an empty list, which
/// allows any node, if an entry has no platform or there are too many.
pub(crate) fn platforms(named: impl IntoIterator<Item = Option<Platform>>) -> Vec<cluster_types::Platform> {
    let is_word = |word: &str| (1..=32).contains(&word.len()) && word.bytes().all(|byte| byte.is_ascii_alphanumeric());
    let mut found = std::collections::BTreeSet::new();
    for platform in named {
        match platform {
            Some(Platform { os, .. }) if os == "unknown" => {}
            Some(Platform { os, architecture }) if is_word(&os) && is_word(&architecture) => drop(found.insert((os, architecture))),
            _ => return Vec::new(),
        }
    }
    if found.len() > MAX_PLATFORMS {
        Vec::new()
    } else {
        found.into_iter().map(|(os, arch)| cluster_types::Platform { os, arch }).collect()
    }
}

fn invalid_manifest(reason: impl Into<String>) -> ImageError {
    ImageError::Manifest { what: "manifest", reason: reason.into() }
}

/// Truncates untrusted text and escapes its control characters.
fn sanitize(text: &str) -> String {
    text.chars().take(100).collect::<String>().escape_debug().to_string()
}

#[cfg(test)]
mod tests;
