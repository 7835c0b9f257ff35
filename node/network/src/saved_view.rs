//! Persists the last network view, so that a restarted daemon routes its containers' traffic
//! correctly before it reaches a manager. The file is not synced, because no container that would
//! need it survives a crash of the host.

use std::fs;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use cluster_types::{SyncItem as _, Version, ViewItem, ViewItems};
use serde::{Deserialize, Serialize};

use crate::NetworkError;

/// The file that stores a view.
#[derive(Debug)]
pub(crate) struct SavedView {
    path: PathBuf,
}

/// The contents of the file.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct SavedViewContents {
    /// The version of the view.
    pub(crate) version: Version,
    /// The host's own underlay address.
    pub(crate) underlay: Option<IpAddr>,
    /// The items of the view.
    pub(crate) items: Vec<Arc<ViewItem>>,
}

impl SavedView {
    pub(crate) fn in_dir(dir: &Path) -> Self {
        Self { path: dir.join("view") }
    }

    /// Returns the file that stores the host-local networks.
    pub(crate) fn local_in(dir: &Path) -> Self {
        Self { path: dir.join("local") }
    }

    /// Loads the saved view, or an empty one if the file is missing or unreadable.
    pub(crate) fn load(&self) -> SavedViewContents {
        fs::read(&self.path).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok()).unwrap_or_default()
    }

    pub(crate) fn save(&self, version: Version, underlay: Option<IpAddr>, view: &ViewItems) -> Result<(), NetworkError> {
        let step = "saving the cluster's network state";
        let saved = SavedViewContents { version, underlay, items: view.values().cloned().collect() };
        let bytes = serde_json::to_vec(&saved).map_err(NetworkError::kernel(step))?;
        let fresh = self.path.with_extension("new");
        fs::write(&fresh, bytes).and_then(|()| fs::rename(&fresh, &self.path)).map_err(NetworkError::file(step))
    }

    pub(crate) fn remove(&self) {
        let _ = fs::remove_file(&self.path);
    }
}

impl SavedViewContents {
    pub(crate) fn view(&self) -> ViewItems {
        self.items.iter().map(|item| (item.key(), Arc::clone(item))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_view_of_each_earlier_version_is_read() {
        for written in cluster_golden::golden_paths("view") {
            let saved = SavedView::in_dir(written.parent().unwrap()).load();
            assert!(saved.view().len() > 3 && saved.version > Version(0), "{}", written.display());
        }
    }

    #[test]
    fn the_groups_of_a_service_keep_their_stored_encoding() {
        let stored = fs::read(cluster_golden::golden_paths("endpoint-groups").remove(0)).unwrap();
        let groups: Vec<cluster_types::EndpointGroups> = serde_json::from_slice(&stored).unwrap();
        assert_eq!((groups[0].count.get(), groups[0].own, serde_json::to_vec(&groups).unwrap()), (10, Some(3), stored));
    }
}
