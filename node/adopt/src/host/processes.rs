//! Looks into the containers of this host through `/proc`, which works whether or not Docker responds.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::Read as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use cluster_paths::Policy;
use rustix::fs::OFlags;

/// More than the largest secret, and than the certificates of any Traefik.
const MAX_FILE_BYTES: u64 = 8 << 20;

/// Reads a regular file of the container that a process runs in.
pub(super) fn read_file(pid: u64, path: &str) -> Result<Option<Vec<u8>>> {
    let root = File::open(format!("/proc/{pid}/root")).context("the container has exited")?;
    // Opening a device or a pipe for reading could have effects, or block.
    let Some(found) = cluster_paths::find(&root, path, OFlags::PATH, Policy::InRoot)? else { return Ok(None) };
    if !found.metadata()?.is_file() {
        return Ok(None);
    }
    let mut bytes = Vec::new();
    let size = File::open(cluster_paths::descriptor_path(&found))?.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes)?;
    ensure!(size as u64 <= MAX_FILE_BYTES, "{path} is larger than {} MiB", MAX_FILE_BYTES >> 20);
    Ok(Some(bytes))
}

/// Describes a process that has a volume's directory `data` mounted, if there is one.
pub(super) fn mounting(data: &Path) -> Result<Option<String>> {
    let (wanted, mut namespaces) = (fs::metadata(data)?, BTreeSet::new());
    for process in fs::read_dir("/proc")?.flatten().map(|entry| entry.path()) {
        if !fs::read_link(process.join("ns/mnt")).is_ok_and(|namespace| namespaces.insert(namespace)) {
            continue;
        }
        let is_wanted = |target: &String| {
            let found = fs::metadata(format!("{}/root{target}", process.display()));
            found.is_ok_and(|found| (found.dev(), found.ino()) == (wanted.dev(), wanted.ino()))
        };
        let mounts = fs::read_to_string(process.join("mountinfo")).unwrap_or_default();
        if let Some(target) = mounts.lines().filter_map(data_target).find(is_wanted) {
            let (pid, name) =
                (process.file_name().unwrap_or_default().display(), fs::read_to_string(process.join("comm")).unwrap_or_default());
            return Ok(Some(format!("process {pid} ({}) at {target}", name.trim_end())));
        }
    }
    Ok(None)
}

/// Returns the target in a line of `mountinfo` whose source is called `data`. Examining any other mount could block
/// on a network file system.
fn data_target(line: &str) -> Option<String> {
    let mut fields = line.split(' ').skip(3);
    let (source, target) = (fields.next()?, fields.next()?);
    source.ends_with("/data").then(|| unescape(target))
}

/// Returns a mount point of this host that is a directory itself, or is below it.
pub(super) fn mount_within(directory: &Path) -> Result<Option<String>> {
    let (directory, mounts) = (directory.canonicalize()?, fs::read("/proc/thread-self/mountinfo")?);
    let mounts = String::from_utf8_lossy(&mounts);
    Ok(mounts.lines().filter_map(|line| line.split(' ').nth(4)).map(unescape).find(|target| Path::new(target).starts_with(&directory)))
}

fn unescape(path: &str) -> String {
    path.replace("\\040", " ").replace("\\011", "\t").replace("\\012", "\n").replace("\\134", "\\")
}
