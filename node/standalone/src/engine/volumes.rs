//! Manages a host's volumes, both those created through the Docker API and those of services. The
//! runtime stores their data.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant, UNIX_EPOCH};

use cluster_async::compile_once;
use cluster_runtime::Runtime as _;
use cluster_types::{Mount, MountKind};

use super::StandaloneEngine;
use super::entry::Entry;
use crate::container::is_valid_name;
use crate::{Container, StandaloneError, Volume, now_ns};

/// How long a report of missing data counts. The leader repeats it every few seconds, unless the host has left.
const MISSING_TTL: Duration = Duration::from_secs(60);

impl StandaloneEngine {
    /// Returns all volumes, sorted by name.
    #[must_use]
    pub fn volumes(&self) -> Vec<Volume> {
        let directories = std::fs::read_dir(self.runtime().volumes_dir()).into_iter().flatten().flatten();
        let mut names: Vec<String> = directories.filter_map(|directory| directory.file_name().into_string().ok()).collect();
        names.extend(self.index().volumes.keys().cloned());
        names.sort();
        names.dedup();
        names.iter().filter_map(|name| self.volume(name).ok()).collect()
    }

    /// Returns the names of the volumes that were created through the Docker API.
    #[must_use]
    pub fn own_volume_names(&self) -> BTreeSet<String> {
        self.index().volumes.keys().cloned().collect()
    }

    /// Notes which volumes are the cluster's, each with whether its data is missing.
    pub fn claim_volumes(&self, claims: BTreeMap<String, bool>) {
        self.index().claims = claims.into_iter().map(|(name, is_missing)| (name, is_missing.then(Instant::now))).collect();
    }

    /// Finds a volume by name.
    ///
    /// # Errors
    /// Fails if it does not exist.
    pub fn volume(&self, name: &str) -> Result<Volume, StandaloneError> {
        let of_service = || {
            let made = std::fs::metadata(self.volume_path(name)).ok().filter(|_| is_valid_name(name))?.created().unwrap_or(UNIX_EPOCH);
            let created_ns = u64::try_from(made.duration_since(UNIX_EPOCH).ok()?.as_nanos()).ok()?;
            Some(Volume { name: name.to_owned(), created_ns, is_clusters: true, ..Volume::default() })
        };
        let (own, is_claimed) = {
            let index = self.index();
            (index.volumes.get(name).cloned(), index.claims.contains_key(name))
        };
        // A service has taken the volume over, so its data may be a database's only copy.
        let own = own.map(|own| Volume { is_clusters: is_claimed && self.volume_path(name).exists(), ..own });
        own.or_else(of_service).ok_or_else(|| StandaloneError::Missing(format!("get {name}: no such volume")))
    }

    /// Returns a volume's data directory, which is created on first use.
    #[must_use]
    pub fn volume_path(&self, name: &str) -> PathBuf {
        self.runtime().volumes_dir().join(name).join("data")
    }

    /// Creates a volume. An existing volume with that name is returned unchanged.
    ///
    /// # Errors
    /// Fails if the name or an option is invalid, or on an I/O error.
    #[compile_once]
    pub async fn create_volume(&self, volume: Volume) -> Result<Volume, StandaloneError> {
        let _one = self.storing.lock().await;
        self.add_volume(volume).await
    }

    async fn add_volume(&self, volume: Volume) -> Result<Volume, StandaloneError> {
        let name = &volume.name.clone();
        if !is_valid_name(name) {
            let rule = "only \"[a-zA-Z0-9][a-zA-Z0-9_.-]\" are allowed. If you intended to pass a host directory, use absolute path";
            return Err(StandaloneError::Invalid(format!(
                "create {name}: {name:?} includes invalid characters for a local volume name, {rule}"
            )));
        }
        if let Some(option) = volume.options.keys().find(|option| !["type", "device", "o"].contains(&option.as_str())) {
            return Err(StandaloneError::Invalid(format!("create {name}: invalid option: {option:?}")));
        }
        self.check_not_missing(name)?;
        if let Ok(there) = self.volume(name) {
            return Ok(there);
        }
        let volume = Volume { created_ns: now_ns(), ..volume };
        self.volumes.save(name, &volume, true).await?;
        self.index().volumes.insert(name.clone(), volume.clone());
        self.emit_volume_event("create", name);
        Ok(volume)
    }

    /// Removes a volume and its data.
    ///
    /// # Errors
    /// Fails if a container uses the volume or it belongs to a service.
    #[compile_once]
    pub async fn remove_volume(&self, name: &str) -> Result<(), StandaloneError> {
        let _one = self.storing.lock().await;
        let refused = |why: String| StandaloneError::Conflict(format!("remove {name}: {why}"));
        if self.volume(name)?.is_clusters {
            return Err(refused(format!("the volume belongs to a service; remove it with: cluster volume rm {name}")));
        }
        let users: Vec<String> =
            self.index().all().filter(|container| container.uses(name)).map(|container| container.id.clone()).collect();
        if !users.is_empty() {
            return Err(refused(format!("volume is in use - [{}]", users.join(", "))));
        }
        self.runtime().remove_volume(name, cluster_types::volume::Deletion::ByName).await.map_err(|error| refused(error.to_string()))?;
        self.volumes.remove(name)?;
        self.index().volumes.remove(name);
        self.emit_volume_event("destroy", name);
        Ok(())
    }

    /// Creates a new container's volumes and adds the container to the index, which protects the
    /// volumes from removal.
    pub(super) async fn acquire_volumes(&self, entry: &Arc<Entry>) -> Result<Arc<Container>, StandaloneError> {
        let _one = self.storing.lock().await;
        let mut mounts = entry.current().desired.spec.container.mounts.clone();
        for mount in &mut mounts {
            let MountKind::Volume(wanted) = &mut mount.kind else { continue };
            let volume =
                Volume { name: wanted.name.clone(), labels: wanted.labels.clone(), options: wanted.options.clone(), ..Volume::default() };
            let volume = self.add_volume(if wanted.name.is_empty() { volume.anonymous() } else { volume }).await?;
            entry.change(|now| now.desired.anonymous.extend(wanted.name.is_empty().then(|| volume.name.clone())));
            (wanted.name, wanted.options) = (volume.name, volume.options);
        }
        let now = entry.change(|now| now.desired.spec.container.mounts = mounts);
        self.index().containers.insert(now.id.clone(), Arc::clone(entry));
        Ok(now)
    }

    /// Checks that a mounted volume still exists. The managers do not track standalone containers,
    /// so they may have removed or moved a service's volume that this container uses. We fail
    /// instead of creating an empty volume, which would hide the data loss.
    pub(super) fn check_volume(&self, mount: &Mount) -> Result<(), StandaloneError> {
        let MountKind::Volume(volume) = &mount.kind else { return Ok(()) };
        let gone = |_| {
            StandaloneError::Conflict(format!(
                "volume {0} is no longer on this host; to start with an empty volume, run: docker volume create {0}",
                volume.name
            ))
        };
        self.check_not_missing(&volume.name)?;
        self.volume(&volume.name).map(drop).map_err(gone)
    }

    /// Fails if a new directory would stand in for data that the cluster is missing. Mounting the disk
    /// with that data would hide whatever a container had written there.
    fn check_not_missing(&self, name: &str) -> Result<(), StandaloneError> {
        let is_missing = self.index().claims.get(name).copied().flatten().is_some_and(|at| at.elapsed() < MISSING_TTL);
        if is_missing && !self.volume_path(name).exists() {
            let advice = "if a disk is not mounted, mount it; for the other choices, run on a manager: cluster status";
            return Err(StandaloneError::Conflict(format!("the data of the cluster's volume {name} is missing on this host; {advice}")));
        }
        Ok(())
    }

    fn emit_volume_event(&self, action: &str, name: &str) {
        self.journal.emit("volume", action, name, BTreeMap::from([("driver".to_owned(), "local".to_owned())]));
    }
}
