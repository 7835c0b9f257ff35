//! Creates OCI bundles that run the benchmark's container in other runtimes.

use std::path::{Path, PathBuf};

use super::{StartBench, embedded};

/// A directory with `config.json` and the overlay's directories.
pub(super) struct Bundle {
    pub(super) dir: PathBuf,
    /// The mount options of the overlay for `rootfs`.
    pub(super) overlay: String,
}

impl Bundle {
    /// Creates the bundle for one benchmark worker.
    pub(super) async fn create(bench: &StartBench, dir: &Path, worker: u32) -> Result<Self, String> {
        let (config, dir) = (embedded::config(bench, worker), dir.join(worker.to_string()));
        let layers = bench.runtime.write_bundle(&config, &format!("other-{worker}"), &dir).await.map_err(|error| error.to_string())?;
        let lower: Vec<String> = layers.iter().rev().map(|layer| layer.display().to_string()).collect();
        let overlay = format!("lowerdir={},upperdir={d}/upper,workdir={d}/work,volatile", lower.join(":"), d = dir.display());
        Ok(Self { dir, overlay })
    }
}
