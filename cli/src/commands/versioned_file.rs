//! The subcommands that `cluster secret` and `cluster config` share. Secrets and configs are both
//! named, versioned files that services mount.

pub(crate) mod create;
pub(crate) mod inspect;
pub(crate) mod ls;
pub(crate) mod rm;
pub(crate) mod update;

use std::io::Read as _;
use std::path::Path;

use cluster_client::Failure;

/// Reads a file, or standard input for `-`. Content is never accepted on the command line, where
/// other users could see it.
pub(crate) fn read_content(file: &Path) -> Result<Vec<u8>, Failure> {
    let mut bytes = Vec::new();
    let read = if file == Path::new("-") {
        std::io::stdin().read_to_end(&mut bytes)
    } else {
        std::fs::File::open(file).and_then(|mut file| file.read_to_end(&mut bytes))
    };
    read.map_err(|error| Failure::usage(format!("cannot read {}: {error}", file.display())))?;
    Ok(bytes)
}
