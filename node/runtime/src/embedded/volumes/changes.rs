//! Finds out whether containers have written to some data since a time.

use std::fs;
use std::io;
use std::path::PathBuf;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use cluster_types::Timestamp;

use crate::embedded::Shared;
use crate::spec;

/// How long the search may take. Data that is too large for it counts as changed.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(8);

/// Returns whether a file or directory in these volumes and host paths has been modified after `since`, or may have been.
pub(in crate::embedded) async fn have_changed(shared: &Shared, volumes: &[String], paths: &[String], since: Timestamp) -> bool {
    if !volumes.iter().all(|name| spec::is_volume_name(name)) {
        return true;
    }
    let directories = volumes.iter().map(|name| shared.config.volumes_dir.join(name).join("data"));
    let roots = Vec::from_iter(directories.chain(paths.iter().map(PathBuf::from)));
    // The time was rounded down to a millisecond.
    let since = UNIX_EPOCH + Duration::from_millis(since.0.saturating_add(1));
    let search = move || has_newer_entry(&roots, since, Instant::now() + SEARCH_TIMEOUT).unwrap_or(true);
    cluster_async::spawn_blocking(search).await.unwrap_or(true)
}

fn has_newer_entry(roots: &[PathBuf], since: SystemTime, deadline: Instant) -> io::Result<bool> {
    let mut pending: Vec<PathBuf> = roots.iter().map(fs::canonicalize).collect::<io::Result<_>>()?;
    while let Some(path) = pending.pop() {
        let metadata = fs::symlink_metadata(&path)?;
        if metadata.modified()? > since || Instant::now() > deadline {
            return Ok(true);
        }
        if metadata.is_dir() {
            for entry in fs::read_dir(&path)? {
                pending.push(entry?.path());
            }
        }
    }
    Ok(false)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_or_a_deletion_at_any_depth_is_a_change() {
        let root = tempfile::tempdir().unwrap();
        let (directory, file) = (root.path().join("a"), root.path().join("a/data.db"));
        let (long_ago, since) = (UNIX_EPOCH + Duration::from_secs(1_000), UNIX_EPOCH + Duration::from_secs(2_000));
        let age = |path: &std::path::Path| fs::File::open(path).unwrap().set_modified(long_ago).unwrap();
        let has_changed = || has_newer_entry(&[root.path().to_owned()], since, Instant::now() + SEARCH_TIMEOUT).unwrap();
        fs::create_dir(&directory).unwrap();
        fs::write(&file, "1").unwrap();
        [root.path(), &directory, &file].into_iter().for_each(age);
        assert!(!has_changed());
        fs::write(&file, "2").unwrap();
        assert!(has_changed());
        fs::remove_file(&file).unwrap();
        assert!(has_changed());
    }
}
