//! Reads the OCI image layout, in which `index.json` points to manifests and all other content is
//! stored as blobs by digest.

use cluster_oci::Digest;
use cluster_types::ImageRef;
use serde::Deserialize;

use super::docker;
use super::members::Members;
use crate::error::ImageError;
use crate::limits::MAX_MANIFEST_BYTES;
use crate::manifest::{self, Descriptor, Document, IndexSearch};
use crate::store::{Candidate, Inner, Pins};

/// The annotations that can contain an image's name, in order of preference.
const NAME_ANNOTATIONS: [&str; 2] = ["io.containerd.image.name", "org.opencontainers.image.ref.name"];

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Layout {
    image_layout_version: String,
}

/// Returns the archive's images for this host's platform and adds their content to the store.
pub(super) fn candidates(inner: &Inner, members: &Members, pins: &mut Pins) -> Result<Vec<Candidate>, ImageError> {
    let layout: Layout = serde_json::from_slice(&members.bytes("oci-layout", MAX_MANIFEST_BYTES)?)
        .map_err(|error| ImageError::Archive(format!("oci-layout: {error}")))?;
    if layout.image_layout_version != "1.0.0" {
        return Err(ImageError::Archive("unsupported OCI layout version; only 1.0.0 is supported".to_owned()));
    }
    let Document::Index(listed) = manifest::parse(&members.bytes("index.json", MAX_MANIFEST_BYTES)?)? else {
        return Err(ImageError::Archive("index.json is not an image index".to_owned()));
    };
    let matches_host = |platform: &manifest::Platform| crate::platform::matches_host(&platform.os, &platform.architecture);
    let fitting: Vec<_> = listed.iter().filter(|entry| entry.platform.as_ref().is_none_or(matches_host)).collect();
    if fitting.is_empty() {
        // No entry matches this host. We call `select_for_host` only for its error, which lists the
        // available platforms.
        manifest::select_for_host(&listed)?;
    }
    fitting.into_iter().map(|entry| candidate(inner, members, pins, entry)).collect()
}

fn candidate(inner: &Inner, members: &Members, pins: &mut Pins, entry: &Descriptor) -> Result<Candidate, ImageError> {
    let (mut found, mut index, mut search) = (document(members, entry)?, None, IndexSearch::default());
    let (bytes, manifest) = loop {
        match found {
            (bytes, Document::Manifest(manifest)) => break (bytes, manifest),
            (_, Document::Index(listed)) => (found, index) = (document(members, &search.next(&listed)?)?, Some(entry.digest.clone())),
        }
    };
    for content in manifest.layers.iter().chain([&manifest.config]) {
        let staged = members.blob(&content.digest, content.size)?;
        pins.add(&content.digest);
        inner.disk.link_blob(&staged.path, &content.digest)?;
    }
    Ok(Candidate { manifest: bytes, index, names: names(members, entry, &manifest.config.digest)?, fetched: false })
}

fn document(members: &Members, entry: &Descriptor) -> Result<(Vec<u8>, Document), ImageError> {
    let staged = members.blob(&entry.digest, entry.size)?;
    if staged.size > MAX_MANIFEST_BYTES {
        return Err(ImageError::Manifest { what: "manifest", reason: format!("it is larger than {MAX_MANIFEST_BYTES} bytes") });
    }
    let bytes = std::fs::read(&staged.path).map_err(|error| ImageError::io("failed to read a member of the archive", error))?;
    let document = manifest::parse(&bytes)?;
    Ok((bytes, document))
}

/// Returns the full name from the annotations, or else the names from `manifest.json`. A tag
/// without a repository is ignored.
fn names(members: &Members, entry: &Descriptor, id: &Digest) -> Result<Vec<String>, ImageError> {
    let full = NAME_ANNOTATIONS.iter().filter_map(|key| entry.annotations.get(*key)).find(|name| name.contains([':', '/']));
    match full {
        Some(name) => Ok(vec![name.parse::<ImageRef>()?.to_string()]),
        None => docker::names(members, id),
    }
}
