//! Measures the disk usage of containers and volumes.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use cluster_async::compile_once;
use cluster_image::{DiskUsage, DiskUsageItem};
use cluster_types::ContainerPhase;

use super::{EmbeddedRuntime, failed};
use crate::{RuntimeError, disk, spec};

/// The time limit for the whole measurement. Partial sizes are reported when it expires, so that
/// the client does not wait longer.
const MEASURE_TIMEOUT: Duration = Duration::from_secs(10);

impl EmbeddedRuntime {
    /// Returns the disk usage of the containers, including everything that is removed with them,
    /// and of the volumes on this host.
    ///
    /// # Errors
    /// Fails on an I/O error.
    #[compile_once]
    pub async fn disk_usage(&self) -> Result<(DiskUsage, DiskUsage), RuntimeError> {
        let (containers, used) = self.containers();
        let volumes = self.shared.config.volumes_dir.clone();
        let count = move || {
            let until = Instant::now() + MEASURE_TIMEOUT;
            let sized = |(directory, thing): (PathBuf, DiskUsageItem)| DiskUsageItem { size: disk::size(&directory, until).bytes, ..thing };
            let mut found = Vec::new();
            for entry in fs::read_dir(&volumes)? {
                let entry = entry?;
                // Skip directories that are being imported or deleted. Their names are not valid
                // volume names.
                if let Some(name) = entry.file_name().to_str().filter(|name| spec::is_volume_name(name)) {
                    found.push((
                        entry.path(),
                        DiskUsageItem { name: name.to_owned(), is_used: used.contains(name), ..DiskUsageItem::default() },
                    ));
                }
            }
            found.sort_by(|(one, _), (other, _)| one.cmp(other));
            let of = |things: Vec<_>| DiskUsage::from_items(things.into_iter().map(sized).collect());
            Ok::<_, std::io::Error>((of(containers), of(found)))
        };
        let counted = cluster_async::spawn_blocking(count).await.unwrap_or_else(|error| Err(std::io::Error::other(error)));
        counted.map_err(failed("measure disk usage"))
    }

    /// Returns the containers' directories, and the names of the volumes used by containers that
    /// have not exited.
    fn containers(&self) -> (Vec<(PathBuf, DiskUsageItem)>, BTreeSet<String>) {
        let (mut found, mut volumes) = (Vec::new(), BTreeSet::new());
        for (task, container) in &*self.shared.map() {
            let config = &container.record.config;
            let is_used = matches!(container.phase(), ContainerPhase::Prepared | ContainerPhase::Running);
            if is_used {
                volumes.extend(config.spec.container.volumes().map(|volume| volume.name.clone()));
            }
            found
                .push((container.directory.0.clone(), DiskUsageItem { id: task.to_string(), name: config.name.clone(), is_used, size: 0 }));
        }
        (found, volumes)
    }
}
