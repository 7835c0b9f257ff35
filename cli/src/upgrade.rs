//! Offers the running executable for installation on hosts. The upgrade itself is in
//! `cluster_client::upgrade`.

use std::path::Path;

use cluster_client::Failure;
pub(crate) use cluster_client::upgrade::Binaries;
use cluster_client::upgrade::Binary;

/// Adds the running executable to `binaries`, unless the set already has a binary for this
/// architecture. A client-only executable cannot run a node, so it is never added. In that case, an
/// empty set is an error.
pub(crate) fn or_own(mut binaries: Binaries) -> Result<Binaries, Failure> {
    if !cfg!(feature = "node") {
        let missing = Failure::usage("the client-only binary cannot set up or uninstall a host by itself");
        let missing = missing.fix("specify the full Linux binary, or its .deb or .tar.gz, with --binary FILE").note("Nothing was changed.");
        return if binaries.architectures().is_empty() { Err(missing) } else { Ok(binaries) };
    }
    if binaries.find(std::env::consts::ARCH).is_none() {
        binaries.add_if_missing(Binary::read(Path::new("/proc/self/exe"))?);
    }
    Ok(binaries)
}
