//! Parses the JSON of OCI and Docker manifests and indexes.
//!
//! A caller chooses the fields that it needs, and all others are skipped without being checked. A
//! malformed field therefore causes an error only for the callers that use that field.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};

use crate::digest::Digest;
use crate::media_type::{OCI_INDEX, OCI_MANIFEST};

/// A manifest or an index whose descriptors are read as `D`.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Document<D = Descriptor> {
    /// The schema version, which is 2 in all current formats.
    pub schema_version: Option<u64>,
    /// The media type that the document declares.
    pub media_type: Option<String>,
    /// The configuration of a manifest.
    pub config: Option<D>,
    /// The layers of a manifest, lowest first.
    pub layers: Option<Vec<D>>,
    /// The entries of an index.
    pub manifests: Option<Vec<D>>,
    fs_layers: Option<IgnoredAny>,
}

/// A content descriptor in a container image. Its digest is always SHA-256.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Descriptor {
    /// The media type of the content. It is empty if the descriptor has none.
    #[serde(default)]
    pub media_type: String,
    /// The digest of the content.
    pub digest: Digest,
    /// The size of the content in bytes.
    pub size: u64,
    /// The platform of an index entry.
    pub platform: Option<Platform>,
    /// The external locations of a foreign layer.
    #[serde(default)]
    pub urls: Vec<String>,
    /// The annotations, such as the image's name in an archive.
    #[serde(default)]
    pub annotations: BTreeMap<String, String>,
}

/// The platform of an index entry or an image configuration. Missing fields are empty.
#[derive(Debug, Clone, Deserialize)]
pub struct Platform {
    /// The CPU architecture, as Go names it.
    #[serde(default)]
    pub architecture: String,
    /// The operating system, as Go names it.
    #[serde(default)]
    pub os: String,
}

/// A content descriptor in any artifact, with only the fields that locate the content.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ArtifactDescriptor {
    /// The media type of the content.
    pub media_type: Option<String>,
    /// The digest of the content, in any algorithm. It has not been validated.
    pub digest: String,
    /// The size of the content in bytes.
    pub size: u64,
    /// The external locations of the content.
    pub urls: Option<Vec<String>>,
}

/// The fields of a manifest or an index that describe an artifact.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ArtifactFields {
    /// The artifact type that the document declares.
    pub artifact_type: Option<String>,
    /// The content of an artifact manifest, which has no layers.
    pub blobs: Option<Vec<ArtifactDescriptor>>,
    /// The manifest that this one refers to, such as the image that a signature covers.
    pub subject: Option<ArtifactDescriptor>,
    /// The annotations of the document.
    pub annotations: Option<BTreeMap<String, String>>,
}

impl<D: DeserializeOwned> Document<D> {
    /// Parses a manifest or an index. The caller must limit the size of `bytes`.
    ///
    /// # Errors
    /// Fails if the JSON is malformed, or if one of the fields has the wrong type.
    pub fn parse(bytes: &[u8]) -> serde_json::Result<Self> {
        serde_json::from_slice(bytes)
    }

    /// Returns whether the document could be read as both a manifest and an index. Such a document
    /// must be rejected (CVE-2021-41190).
    #[must_use]
    pub fn is_ambiguous(&self) -> bool {
        self.manifests.is_some() && (self.config.is_some() || self.layers.is_some())
    }

    /// Returns whether the document has the layer list of Docker's schema version 1.
    #[must_use]
    pub fn has_legacy_layers(&self) -> bool {
        self.fs_layers.is_some()
    }

    /// Returns the OCI media type that the content implies, for a document that declares none.
    #[must_use]
    pub fn implied_media_type(&self) -> &'static str {
        if self.manifests.is_some() { OCI_INDEX } else { OCI_MANIFEST }
    }
}

impl ArtifactFields {
    /// Parses the artifact fields of a manifest or an index.
    ///
    /// # Errors
    /// Fails if the JSON is malformed, or if one of the fields has the wrong type.
    pub fn parse(bytes: &[u8]) -> serde_json::Result<Self> {
        serde_json::from_slice(bytes)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::digest::Algorithm;

    fn parse<D: DeserializeOwned>(document: &Value) -> serde_json::Result<Document<D>> {
        Document::parse(document.to_string().as_bytes())
    }

    #[test]
    fn an_index_with_the_fields_of_a_manifest_is_ambiguous() {
        let config = json!({ "digest": Digest::sha256(b""), "size": 0 });
        let documents = [
            json!({ "manifests": [] }),
            json!({ "config": config, "layers": [] }),
            json!({ "manifests": [], "layers": [] }),
            json!({ "manifests": [], "config": config }),
        ];
        let [index, manifest, with_layers, with_config] = documents.map(|document| parse::<Descriptor>(&document).unwrap());
        assert!(!index.is_ambiguous() && !manifest.is_ambiguous() && with_layers.is_ambiguous() && with_config.is_ambiguous());
        assert_eq!([index.implied_media_type(), manifest.implied_media_type()], [OCI_INDEX, OCI_MANIFEST]);
    }

    #[test]
    fn an_invalid_field_fails_only_the_parsers_that_read_it() {
        let sha512 = json!({ "digest": Digest::of(Algorithm::Sha512, b""), "size": 0 });
        let bad_platform = json!({ "digest": Digest::sha256(b""), "size": 0, "platform": 7 });
        for entry in [sha512, bad_platform] {
            let index = json!({ "manifests": [entry] });
            assert!(parse::<ArtifactDescriptor>(&index).is_ok() && parse::<Descriptor>(&index).is_err(), "{index}");
        }
        let bad_subject = json!({ "manifests": [], "subject": 7 });
        assert!(parse::<Descriptor>(&bad_subject).is_ok() && ArtifactFields::parse(bad_subject.to_string().as_bytes()).is_err());
    }
}
