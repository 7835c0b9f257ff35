//! Creates OCI bundles that run the benchmark's container in other runtimes.

use std::path::{Path, PathBuf};

use super::{StartBench, embedded};
use crate::record::{Folder, Record, private_dir};
use crate::spec::{self, Accounts};

/// A directory with `config.json` and the overlay's directories.
pub(super) struct Bundle {
    pub(super) dir: PathBuf,
    /// The mount options of the overlay for `rootfs`.
    pub(super) overlay: String,
}

impl Bundle {
    /// Creates the bundle for one benchmark worker.
    pub(super) async fn make(bench: &StartBench, dir: &Path, worker: u32) -> Result<Self, String> {
        let record = record(bench, worker).await?;
        let dir = dir.join(worker.to_string());
        for part in ["rootfs", "upper", "work"] {
            private_dir(&dir.join(part)).map_err(|error| error.to_string())?;
        }
        for file in ["hosts", "hostname", "resolv.conf"] {
            std::fs::write(dir.join(file), "").map_err(|error| error.to_string())?;
        }
        let spec = spec::build(&record, &Folder(dir.clone()), &Accounts::default()).map_err(|error| error.to_string())?;
        std::fs::write(dir.join("config.json"), spec::oci::config(&record, &spec).to_string()).map_err(|error| error.to_string())?;
        let lower: Vec<String> = record.layers.iter().rev().map(|layer| layer.display().to_string()).collect();
        let overlay = format!("lowerdir={},upperdir={d}/upper,workdir={d}/work,volatile", lower.join(":"), d = dir.display());
        Ok(Self { dir, overlay })
    }
}

async fn record(bench: &StartBench, worker: u32) -> Result<Record, String> {
    let config = embedded::config(bench, worker);
    let mut record = bench.runtime.record_of(&config).await.map_err(|error| error.to_string())?;
    record.cgroup = format!("{}/other-{worker}", bench.runtime.cgroup_parent());
    Ok(record)
}
