//! Offers the running executable for installation on hosts. The upgrade itself is in
//! `cluster_client::upgrade`.

use std::path::Path;

use cluster_client::Failure;
pub(crate) use cluster_client::upgrade::Binaries;
use cluster_client::upgrade::Binary;

/// Adds the running binary, unless the set already has one for its architecture.
pub(crate) fn or_own(mut binaries: Binaries) -> Result<Binaries, Failure> {
    if binaries.find(std::env::consts::ARCH).is_none() {
        binaries.add_if_missing(Binary::read(Path::new("/proc/self/exe"))?);
    }
    Ok(binaries)
}
