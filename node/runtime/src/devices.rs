//! Resolves a task's generic resources to the environment variables, device nodes and mounts that
//! its container gets.
//!
//! The `host` module adds the host devices that a spec lists.
//!
//! Resources are resolved when the container is prepared, and the result is stored in its record.
//! An instance that is a device path becomes that device. A CDI name (`vendor.com/class=name`) is
//! resolved through its CDI spec. Any other instance only appears in the environment variables.

mod cdi;
pub(crate) mod host;

use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::Path;

use cluster_types::GenericGrant;
use serde::{Deserialize, Serialize};

/// The directories searched for CDI specs, highest priority first.
pub(crate) const CDI_DIRS: [&str; 2] = ["/var/run/cdi", "/etc/cdi"];

/// The additions to a container's configuration.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct DeviceEdits {
    /// Environment variables as `KEY=VALUE`. They override those of the image and the spec.
    pub env: Vec<String>,
    /// The device nodes that the container may use.
    pub devices: Vec<Device>,
    /// The host paths to mount.
    pub mounts: Vec<BindMount>,
}

/// A device node in a container.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Device {
    /// The path in the container.
    pub path: String,
    /// True for a block device, false for a character device.
    pub block: bool,
    /// The major number.
    pub major: i64,
    /// The minor number.
    pub minor: i64,
    /// A subset of `rwm`: read, write, mknod.
    pub access: String,
    /// The permission bits of the node.
    pub mode: u32,
    /// The owner's user ID.
    pub uid: u32,
    /// The owner's group ID.
    pub gid: u32,
}

/// A bind mount in a container.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BindMount {
    /// The path on the host.
    pub source: String,
    /// The path in the container.
    pub target: String,
    /// The mount options, in OCI format.
    pub options: Vec<String>,
}

/// Returns the additions for a task's generic resources. The error names the device that is missing
/// on this host.
pub(crate) fn edits(grant: &GenericGrant, cdi_dirs: &[&Path]) -> Result<DeviceEdits, String> {
    let mut edits = DeviceEdits::default();
    for (kind, names) in grant {
        let named = |error: String| format!("generic resource {kind}: {error}");
        for name in names {
            if name.starts_with("/dev/") {
                edits.devices.push(Device::on_host(name, name).map_err(named)?);
            } else if let Some(device) = cdi::Name::parse(name) {
                cdi::apply(device, cdi_dirs, &mut edits).map_err(named)?;
            }
        }
        let variable = env_suffix(kind);
        edits.env.extend(["CLUSTER", "DOCKER"].map(|by| format!("{by}_RESOURCE_{variable}={}", names.join(","))));
    }
    edits.devices.dedup();
    Ok(edits)
}

/// Converts a resource kind for use in a variable name: `fpga.x` becomes `FPGA_X`.
fn env_suffix(kind: &str) -> String {
    kind.chars().map(|c| if c.is_ascii_alphanumeric() { c.to_ascii_uppercase() } else { '_' }).collect()
}

impl Device {
    /// Describes the host device `host`, to be created at `path` in the container.
    fn on_host(host: &str, path: &str) -> Result<Self, String> {
        let metadata = std::fs::metadata(host).map_err(|error| format!("cannot use the device {host}: {error}"))?;
        let kind = metadata.file_type();
        if !kind.is_block_device() && !kind.is_char_device() {
            return Err(format!("{host} is not a device"));
        }
        let number = metadata.rdev();
        Ok(Self {
            path: path.to_owned(),
            block: kind.is_block_device(),
            major: i64::from(rustix::fs::major(number)),
            minor: i64::from(rustix::fs::minor(number)),
            access: "rwm".to_owned(),
            mode: metadata.mode() & 0o777,
            uid: metadata.uid(),
            gid: metadata.gid(),
        })
    }
}

#[cfg(test)]
mod tests;
