//! Exports a container as an OCI bundle, so that a benchmark can run it with another runtime.

use std::fs;
use std::path::{Path, PathBuf};

use cluster_async::compile_once;

use super::{EmbeddedRuntime, prepare};
use crate::record::{ContainerDir, private_dir};
use crate::spec::{self, Accounts};
use crate::{ContainerConfig, RuntimeError};

impl EmbeddedRuntime {
    /// Returns the parent cgroup for containers that are run from an exported bundle.
    #[must_use]
    pub fn cgroup_parent(&self) -> String {
        let [outside_scope, _] = self.shared.cgroup_parents();
        outside_scope
    }

    /// Writes the bundle of a container without a network into `dir`, with empty directories for its
    /// overlay. `name` names its cgroup. Returns the layers of the image, from the bottom up.
    ///
    /// # Errors
    /// The image or the spec is invalid, or the directory cannot be written.
    #[compile_once]
    pub async fn write_bundle(&self, config: &ContainerConfig, name: &str, dir: &Path) -> Result<Vec<PathBuf>, RuntimeError> {
        let failed = |error: &dyn std::error::Error| RuntimeError::Failed(format!("cannot write the bundle {}: {error}", dir.display()));
        let (image, _) = self.shared.config.images.ensure(&config.spec.container.image).await?;
        let mut record = prepare::record(&self.shared, config, image, None);
        record.cgroup = format!("{}/{name}", self.cgroup_parent());
        for part in ["rootfs", "upper", "work"] {
            private_dir(&dir.join(part)).map_err(|error| failed(&error))?;
        }
        record.docker_id.clear();
        let spec = spec::build(&record, &ContainerDir(dir.to_owned()), &Accounts::default()).map_err(|error| failed(&error))?;
        let config = spec::oci::config(&record, &spec).to_string();
        for (file, text) in [("hosts", ""), ("hostname", ""), ("resolv.conf", ""), ("config.json", &config)] {
            fs::write(dir.join(file), text).map_err(|error| failed(&error))?;
        }
        Ok(record.layers)
    }
}
