//! Parses the manifest metadata that the registry needs, and rejects ambiguous manifests. The
//! manifest itself is stored unchanged.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::cluster::Manifest;
use crate::digest::{Algorithm, Digest};

/// The maximum size of a manifest, as recommended by the specification.
pub(crate) const MAX_MANIFEST_BYTES: usize = 4 << 20;
/// The maximum number of distinct blobs that a manifest may reference. Images have up to 127
/// layers.
const MAX_DESCRIPTORS: usize = 1024;
/// The maximum length of a media type.
const MAX_MEDIA_TYPE_LEN: usize = 255;
/// The media type of an OCI image index.
pub(crate) const INDEX_MEDIA_TYPE: &str = "application/vnd.oci.image.index.v1+json";
/// The media type of an OCI image manifest.
const IMAGE_MEDIA_TYPE: &str = "application/vnd.oci.image.manifest.v1+json";

/// A parsed manifest, with the details needed to check its references.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ParsedManifest {
    pub(crate) manifest: Manifest,
    /// Whether the referenced blobs are manifests.
    pub(crate) is_index: bool,
    /// The referenced blobs that have external URLs and may therefore be missing.
    pub(crate) elsewhere: Vec<Digest>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Document {
    schema_version: Option<u64>,
    media_type: Option<String>,
    artifact_type: Option<String>,
    config: Option<Descriptor>,
    layers: Option<Vec<Descriptor>>,
    blobs: Option<Vec<Descriptor>>,
    manifests: Option<Vec<Descriptor>>,
    subject: Option<Descriptor>,
    annotations: Option<BTreeMap<String, String>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Descriptor {
    media_type: Option<String>,
    digest: String,
    size: u64,
    #[serde(default)]
    urls: Option<Vec<String>>,
}

/// An entry in a referrers list.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Referrer {
    media_type: String,
    digest: String,
    size: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    artifact_type: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    annotations: Option<BTreeMap<String, String>>,
}

impl Referrer {
    /// Creates an entry. `bytes` is the raw manifest, which provides the annotations.
    pub(crate) fn new(manifest: Manifest, bytes: &[u8]) -> Self {
        let annotations = serde_json::from_slice::<Document>(bytes).ok().and_then(|document| document.annotations);
        let Manifest { digest, media_type, size, artifact_type, .. } = manifest;
        Self { media_type, digest: digest.to_string(), size, artifact_type, annotations }
    }
}

impl Manifest {
    /// Parses a manifest that was built or imported on this host. An OCI document may omit its
    /// media type.
    ///
    /// # Errors
    /// Returns the reason why the registry would reject the manifest.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, String> {
        let untyped = serde_json::from_slice::<Document>(bytes).ok().filter(|document| document.media_type.is_none());
        let inferred = untyped.map(|document| if document.manifests.is_some() { INDEX_MEDIA_TYPE } else { IMAGE_MEDIA_TYPE });
        parse(bytes, Digest::of(Algorithm::Sha256, bytes), inferred).map(|read| read.manifest)
    }
}

/// Parses a manifest that was pushed with the content type `media_type`.
pub(crate) fn parse(bytes: &[u8], digest: Digest, media_type: Option<&str>) -> Result<ParsedManifest, String> {
    let document: Document = serde_json::from_slice(bytes).map_err(|error| format!("cannot parse its JSON: {error}"))?;
    let pushed_as = media_type.and_then(|text| text.split(';').next()).map(str::trim);
    let media_type = validate_media_type(document.check(pushed_as)?)?;
    let (mut parts, mut elsewhere) = (BTreeMap::new(), Vec::new());
    for part in document.parts() {
        let digest: Digest = part.digest.parse().map_err(|error| format!("one of its descriptors: {error}"))?;
        if parts.insert(digest.clone(), part.size).is_some_and(|size| size != part.size) {
            return Err(format!("it lists {digest} with two different sizes"));
        }
        if parts.len() > MAX_DESCRIPTORS {
            return Err(format!("it references more than {MAX_DESCRIPTORS} blobs"));
        }
        elsewhere.extend(part.urls.as_ref().filter(|urls| !urls.is_empty()).map(|_| digest));
    }
    let subject = document.subject.as_ref().map(|subject| subject.digest.parse()).transpose();
    let manifest = Manifest {
        digest,
        media_type,
        size: bytes.len() as u64,
        config: document
            .config
            .as_ref()
            .map(|config| config.digest.parse())
            .transpose()
            .map_err(|error| format!("its configuration: {error}"))?,
        parts: parts.into_iter().collect(),
        subject: subject.map_err(|error| format!("its subject: {error}"))?,
        artifact_type: document.artifact_type().map(validate_media_type).transpose()?,
    };
    Ok(ParsedManifest { manifest, is_index: document.manifests.is_some(), elsewhere })
}

/// Validates a media type, because it is written to HTTP headers and the Raft log.
fn validate_media_type(name: &str) -> Result<String, String> {
    if name.len() <= MAX_MEDIA_TYPE_LEN && name.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Ok(name.to_owned());
    }
    let shown: String = name.chars().take(MAX_MEDIA_TYPE_LEN).flat_map(char::escape_debug).collect();
    Err(format!("invalid media type `{shown}`: expected up to {MAX_MEDIA_TYPE_LEN} printable ASCII characters"))
}

impl Document {
    /// Checks that the document is unambiguous and returns its media type.
    fn check<'a>(&'a self, pushed_as: Option<&'a str>) -> Result<&'a str, String> {
        if self.schema_version == Some(1) {
            return Err("schema version 1 is not supported because it has no blob sizes; push the image with a newer client".to_owned());
        }
        if self.manifests.is_some() && (self.layers.is_some() || self.config.is_some()) {
            return Err("it has the fields of both an image manifest and an index".to_owned());
        }
        match (pushed_as, self.media_type.as_deref().filter(|own| !own.is_empty())) {
            (Some(pushed), Some(own)) if pushed != own => Err(format!("it was pushed as {pushed}, but its media type is {own}")),
            (Some(known), _) | (None, Some(known)) => Ok(known),
            (None, None) => Err("it has no media type; send a `Content-Type` header".to_owned()),
        }
    }

    fn parts(&self) -> impl Iterator<Item = &Descriptor> {
        let lists = [&self.layers, &self.blobs, &self.manifests];
        self.config.iter().chain(lists.into_iter().flatten().flatten())
    }

    /// Returns the artifact type, which defaults to the media type of the configuration.
    fn artifact_type(&self) -> Option<&str> {
        let own = self.artifact_type.as_deref().filter(|own| !own.is_empty());
        own.or_else(|| self.config.as_ref()?.media_type.as_deref()).filter(|own| !own.is_empty())
    }
}
