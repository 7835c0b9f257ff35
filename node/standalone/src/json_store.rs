//! Stores objects of one kind on disk, as one JSON file each.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::StandaloneError;

/// A directory of JSON files, one per key.
pub(crate) struct JsonStore(PathBuf);

impl JsonStore {
    /// Opens the directory. Only root can read it, because container environments contain
    /// passwords.
    pub(crate) fn open(directory: PathBuf) -> Result<Self, StandaloneError> {
        fs::DirBuilder::new().recursive(true).mode(0o700).create(&directory).map_err(|error| failed(&directory, &error))?;
        Ok(Self(directory))
    }

    /// Loads all readable objects. Unreadable files are skipped but not deleted, because another
    /// version may be able to read them.
    pub(crate) fn load<T: DeserializeOwned>(&self) -> Result<Vec<T>, StandaloneError> {
        let files = fs::read_dir(&self.0).map_err(|error| failed(&self.0, &error))?.flatten().map(|entry| entry.path());
        let read = |file: PathBuf| {
            let thing = fs::read(&file).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?));
            thing.inspect_err(|error| tracing::warn!(%error, file = %file.display(), "skipping an unreadable state file")).ok()
        };
        Ok(files.filter(|file| file.extension().is_some_and(|end| end == "json")).filter_map(read).collect())
    }

    pub(crate) fn has(&self, key: &str) -> bool {
        self.file(key).exists()
    }

    /// Atomically replaces an object. With `is_lasting`, the change is synced to disk.
    pub(crate) async fn save(&self, key: &str, thing: &impl Serialize, is_lasting: bool) -> Result<(), StandaloneError> {
        let (file, bytes) = (self.file(key), serde_json::to_vec(thing));
        let saved = cluster_async::spawn_blocking(move || replace(&file, &bytes?, is_lasting)).await;
        saved.unwrap_or_else(|error| Err(io::Error::other(error))).map_err(|error| failed(&self.file(key), &error))
    }

    pub(crate) fn remove(&self, key: &str) -> Result<(), StandaloneError> {
        match fs::remove_file(self.file(key)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(failed(&self.file(key), &error)),
            Ok(()) | Err(_) => Ok(()),
        }
    }

    fn file(&self, key: &str) -> PathBuf {
        self.0.join(format!("{key}.json"))
    }
}

fn replace(file: &Path, bytes: &[u8], is_lasting: bool) -> io::Result<()> {
    let next = file.with_extension("next");
    let write = || {
        let mut written = File::create(&next)?;
        written.write_all(bytes)?;
        if is_lasting { written.sync_data() } else { Ok(()) }
    };
    write().and_then(|()| fs::rename(&next, file)).inspect_err(|_| drop(fs::remove_file(&next)))?;
    file.parent().filter(|_| is_lasting).map_or(Ok(()), |directory| File::open(directory)?.sync_all())
}

fn failed(path: &Path, error: &io::Error) -> StandaloneError {
    StandaloneError::Failed(format!("{}: {error}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_from_every_earlier_version_are_loaded() {
        fn all<T: DeserializeOwned>(name: &str) -> Vec<T> {
            cluster_golden::golden_paths(name).iter().map(|file| serde_json::from_slice(&fs::read(file).unwrap()).unwrap()).collect()
        }
        let is_whole = |it: &crate::Container| {
            it.uses("data") && it.desired.restart == crate::RestartPolicy::OnFailure(3) && it.state.health.is_some()
        };
        assert!(all("plain-container.json").iter().all(is_whole));
        assert!(all::<crate::Container>("plain-container.json").iter().any(|it| it.desired.standalone.joins.is_some()));
        assert!(all::<crate::Network>("plain-network.json").iter().all(|network| network.range.is_some()));
        assert!(all::<crate::Volume>("plain-volume.json").iter().all(|volume| volume.labels.len() == 1));
    }

    #[tokio::test]
    async fn unreadable_records_are_skipped_but_not_deleted() {
        let dir = tempfile::tempdir().unwrap();
        let shelf = JsonStore::open(dir.path().join("things")).unwrap();
        shelf.save("a.b", &7, true).await.unwrap();
        shelf.save("later", &"a word", false).await.unwrap();
        assert_eq!((shelf.load::<u8>().unwrap(), shelf.has("later")), (vec![7], true));
        shelf.remove("a.b").and_then(|()| shelf.remove("a.b")).unwrap();
        assert!(shelf.load::<u8>().unwrap().is_empty());
    }
}
