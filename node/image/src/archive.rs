//! Imports images from a tar archive, compressed or not, in OCI layout or `docker save` format.
//!
//! The archive is read once, sequentially, so it can come from a pipe. Each member is hashed while
//! it is written to a file whose name does not come from the archive. Only content with the correct
//! digest is added to the store.

mod docker;
mod members;
mod oci;

use std::io::Read;
use std::sync::Arc;

use cluster_types::ImageRef;

use crate::error::ImageError;
use crate::image::Image;
use crate::store::{Candidate, Inner, Pins};
use members::Members;

/// Imports every image in the archive. The content of a rejected archive is deleted immediately,
/// because an import, unlike a pull, cannot be resumed.
pub(crate) fn import(inner: &Arc<Inner>, reader: impl Read, name: Option<&ImageRef>) -> Result<Vec<Image>, ImageError> {
    let imported = import_archive(inner, reader, name);
    if imported.is_err() {
        inner.sweep().unwrap_or_else(|error| tracing::warn!(%error, "failed to clean up after a rejected image archive"));
    }
    imported
}

fn import_archive(inner: &Arc<Inner>, reader: impl Read, name: Option<&ImageRef>) -> Result<Vec<Image>, ImageError> {
    inner.free_space(0)?;
    let members = Members::read(reader, &inner.disk)?;
    let mut pins = inner.pins();
    let mut found = candidates(inner, &members, &mut pins)?;
    if let Some(name) = name {
        rename(&mut found, name)?;
    }
    drop(members);
    // An image that was already in the store may have other names. Return only those from the
    // archive.
    let admit = |candidate: &Candidate| {
        let mut image = inner.ingest(candidate)?;
        image.names.retain(|name| candidate.names.contains(name));
        Ok(image)
    };
    let admitted = found.iter().map(admit).collect::<Result<_, ImageError>>()?;
    pins.finish();
    Ok(admitted)
}

/// Adds the archive's content to the store and returns its images. Recent Docker versions write
/// both formats into one archive; the OCI layout is preferred because it has more information.
fn candidates(inner: &Inner, members: &Members, pins: &mut Pins) -> Result<Vec<Candidate>, ImageError> {
    match (members.has("oci-layout"), members.has("manifest.json")) {
        (true, _) => oci::candidates(inner, members, pins),
        (false, true) => docker::candidates(inner, members, pins),
        (false, false) => Err(ImageError::Archive(
            "it contains neither `oci-layout` nor `manifest.json`; create it with `docker save` or as an OCI archive".to_owned(),
        )),
    }
}

fn rename(found: &mut [Candidate], name: &ImageRef) -> Result<(), ImageError> {
    let count = found.len();
    let [only] = found else {
        return Err(ImageError::Archive(format!("cannot assign one name to an archive that contains {count} images")));
    };
    if name.digest.is_some() {
        return Err(ImageError::Archive("the name of an imported image must have a tag, not a digest".to_owned()));
    }
    only.names = vec![name.to_string()];
    Ok(())
}

#[cfg(test)]
mod tests;
