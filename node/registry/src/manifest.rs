//! Parses the manifest metadata that the registry needs, and rejects ambiguous manifests. The
//! manifest itself is stored unchanged.

use std::collections::BTreeMap;

use cluster_oci::{ArtifactDescriptor, ArtifactFields, Digest, Document};
use serde::Serialize;

use crate::cluster::Manifest;

/// The maximum size of a manifest, as recommended by the specification.
pub(crate) const MAX_MANIFEST_BYTES: usize = 4 << 20;
/// The maximum number of distinct blobs that a manifest may reference. Images have up to 127
/// layers.
const MAX_DESCRIPTORS: usize = 1024;
/// The maximum length of a media type.
const MAX_MEDIA_TYPE_LEN: usize = 255;

/// A parsed manifest, with the details needed to check its references.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ParsedManifest {
    pub(crate) manifest: Manifest,
    /// Whether the referenced blobs are manifests.
    pub(crate) is_index: bool,
    /// The referenced blobs that have external URLs and may therefore be missing.
    pub(crate) elsewhere: Vec<Digest>,
}

/// The fields of a pushed document that the registry reads.
struct Pushed {
    document: Document<ArtifactDescriptor>,
    artifact: ArtifactFields,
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
        let annotations = ArtifactFields::parse(bytes).ok().and_then(|artifact| artifact.annotations);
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
        let untyped = Document::<ArtifactDescriptor>::parse(bytes).ok().filter(|document| document.media_type.is_none());
        let inferred = untyped.map(|document| document.implied_media_type());
        parse(bytes, Digest::sha256(bytes), inferred).map(|read| read.manifest)
    }
}

/// Parses a manifest that was pushed with the content type `media_type`.
pub(crate) fn parse(bytes: &[u8], digest: Digest, media_type: Option<&str>) -> Result<ParsedManifest, String> {
    let pushed = Pushed::parse(bytes).map_err(|error| format!("cannot parse its JSON: {error}"))?;
    let pushed_as = media_type.and_then(|text| text.split(';').next()).map(str::trim);
    let media_type = validate_media_type(pushed.check(pushed_as)?)?;
    let (mut parts, mut elsewhere) = (BTreeMap::new(), Vec::new());
    for part in pushed.parts() {
        let digest: Digest = part.digest.parse().map_err(|error| format!("cannot parse a descriptor: {error}"))?;
        if parts.insert(digest.clone(), part.size).is_some_and(|size| size != part.size) {
            return Err(format!("it lists {digest} with two different sizes"));
        }
        if parts.len() > MAX_DESCRIPTORS {
            return Err(format!("it references more than {MAX_DESCRIPTORS} blobs"));
        }
        elsewhere.extend(part.urls.as_ref().filter(|urls| !urls.is_empty()).map(|_| digest));
    }
    let subject = pushed.artifact.subject.as_ref().map(|subject| subject.digest.parse()).transpose();
    let manifest = Manifest {
        digest,
        media_type,
        size: bytes.len() as u64,
        config: pushed
            .document
            .config
            .as_ref()
            .map(|config| config.digest.parse())
            .transpose()
            .map_err(|error| format!("its configuration: {error}"))?,
        parts: parts.into_iter().collect(),
        subject: subject.map_err(|error| format!("its subject: {error}"))?,
        artifact_type: pushed.artifact_type().map(validate_media_type).transpose()?,
    };
    Ok(ParsedManifest { manifest, is_index: pushed.document.manifests.is_some(), elsewhere })
}

/// Validates a media type, because it is written to HTTP headers and the Raft log.
fn validate_media_type(name: &str) -> Result<String, String> {
    if name.len() <= MAX_MEDIA_TYPE_LEN && name.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Ok(name.to_owned());
    }
    let shown: String = name.chars().take(MAX_MEDIA_TYPE_LEN).flat_map(char::escape_debug).collect();
    Err(format!("invalid media type `{shown}`: expected up to {MAX_MEDIA_TYPE_LEN} printable ASCII characters"))
}

impl Pushed {
    fn parse(bytes: &[u8]) -> serde_json::Result<Self> {
        Ok(Self { document: Document::parse(bytes)?, artifact: ArtifactFields::parse(bytes)? })
    }

    /// Checks that the document is unambiguous and returns its media type.
    fn check<'a>(&'a self, pushed_as: Option<&'a str>) -> Result<&'a str, String> {
        if self.document.schema_version == Some(1) {
            return Err("schema version 1 is not supported because it has no blob sizes; push the image with a newer client".to_owned());
        }
        if self.document.is_ambiguous() {
            return Err("it has the fields of both an image manifest and an index".to_owned());
        }
        match (pushed_as, self.document.media_type.as_deref().filter(|own| !own.is_empty())) {
            (Some(pushed), Some(own)) if pushed != own => Err(format!("it was pushed as {pushed}, but its media type is {own}")),
            (Some(known), _) | (None, Some(known)) => Ok(known),
            (None, None) => Err("it has no media type; send a `Content-Type` header".to_owned()),
        }
    }

    fn parts(&self) -> impl Iterator<Item = &ArtifactDescriptor> {
        let lists = [&self.document.layers, &self.artifact.blobs, &self.document.manifests];
        self.document.config.iter().chain(lists.into_iter().flatten().flatten())
    }

    /// Returns the artifact type, which defaults to the media type of the configuration.
    fn artifact_type(&self) -> Option<&str> {
        let own = self.artifact.artifact_type.as_deref().filter(|own| !own.is_empty());
        own.or_else(|| self.document.config.as_ref()?.media_type.as_deref()).filter(|own| !own.is_empty())
    }
}
