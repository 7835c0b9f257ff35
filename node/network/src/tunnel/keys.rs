//! Stores the node's private WireGuard keys, in one file for each generation. They never leave the host.

use std::fs::{self, File};
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use cluster_wireguard::Key;

const PREFIX: &str = "key-";

/// Returns the key of a generation, after creating it if necessary. A key that is lost or cannot be
/// saved is replaced at the next start, and the peers then learn the new one from the managers.
pub(super) fn load_or_create(dir: &Path, generation: u32) -> Key {
    let path = dir.join(format!("{PREFIX}{generation}"));
    if let Some(key) = fs::read(&path).ok().and_then(|bytes| bytes.try_into().ok()) {
        return key;
    }
    let key: Key = rand::random();
    let file = File::options().write(true).create(true).truncate(true).mode(0o600).open(&path);
    if let Err(error) = file.and_then(|mut file| file.write_all(&key).and_then(|()| file.sync_all())) {
        tracing::warn!(%error, "failed to save this node's WireGuard key");
    }
    key
}

/// Deletes the keys of all other generations.
pub(super) fn retain(dir: &Path, generations: &[u32]) {
    for file in fs::read_dir(dir).into_iter().flatten().flatten() {
        let generation = file.file_name().to_str().and_then(|name| name.strip_prefix(PREFIX)?.parse().ok());
        if generation.is_some_and(|generation| !generations.contains(&generation)) {
            let _ = fs::remove_file(file.path());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stored_key_is_used_until_its_generation_ends() {
        let dir = tempfile::tempdir().unwrap();
        fs::copy(&cluster_golden::golden_paths("key-2")[0], dir.path().join("key-2")).unwrap();
        let next = load_or_create(dir.path(), 3);
        assert_eq!(load_or_create(dir.path(), 2), [b'k'; 32]);
        retain(dir.path(), &[3]);
        assert_eq!(load_or_create(dir.path(), 3), next);
        assert!(!dir.path().join("key-2").exists());
    }
}
