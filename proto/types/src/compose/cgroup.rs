//! The cgroup settings that only Compose files and standalone containers can set.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::is_default;

/// Further settings of a container's cgroup.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct CgroupOptions {
    /// The cgroup below which the container's cgroup is created. Empty means the node's own.
    #[serde(skip_serializing_if = "is_default")]
    pub parent: String,
    /// The period of the CPU limit in microseconds, or 0 for the default of 100 ms.
    #[serde(skip_serializing_if = "is_default")]
    pub cpu_period: u64,
    /// How readily memory is swapped out, from 0 to 100. Only cgroup v1 has this setting.
    #[serde(skip_serializing_if = "is_default")]
    pub swappiness: Option<u32>,
    /// Whether processes wait at the memory limit instead of being killed. Only cgroup v1 has this
    /// setting.
    #[serde(skip_serializing_if = "is_default")]
    pub disables_oom_kill: bool,
    /// The relative weight of block I/O, from 10 to 1000, or 0 for the default.
    #[serde(skip_serializing_if = "is_default")]
    pub io_weight: u32,
    /// The block I/O settings for individual devices, by their path on the host.
    #[serde(skip_serializing_if = "is_default")]
    pub devices: BTreeMap<String, DeviceIo>,
}

/// The block I/O settings for one device. Zero means that a setting is absent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct DeviceIo {
    /// The relative weight, from 10 to 1000.
    pub weight: u32,
    /// The limit on bytes read per second.
    pub read_bps: u64,
    /// The limit on bytes written per second.
    pub write_bps: u64,
    /// The limit on read operations per second.
    pub read_iops: u64,
    /// The limit on write operations per second.
    pub write_iops: u64,
}

impl CgroupOptions {
    /// Returns whether no setting is present.
    #[must_use]
    pub fn is_default(&self) -> bool {
        is_default(self)
    }

    /// Returns the invalid settings by their keys in a Compose file, each with what it must be.
    #[must_use]
    pub fn problems(&self) -> Vec<(&'static str, &'static str)> {
        const WEIGHT: &str = "must be from 10 to 1000";
        let is_weight = |weight: u32| weight == 0 || (10..=1000).contains(&weight);
        let is_device = |path: &String| path.starts_with("/dev/") && is_plain_path(path);
        let checks = [
            ("cgroup_parent", is_plain_path(&self.parent), "must be a path such as /batch, or a systemd slice such as batch.slice"),
            (
                "cpu_period",
                self.cpu_period == 0 || (1_000..=1_000_000).contains(&self.cpu_period),
                "must be from 1000 to 1000000 microseconds",
            ),
            ("mem_swappiness", self.swappiness.is_none_or(|swappiness| swappiness <= 100), "must be from 0 to 100"),
            ("blkio_config.weight", is_weight(self.io_weight), WEIGHT),
            ("blkio_config.weight_device", self.devices.values().all(|device| is_weight(device.weight)), WEIGHT),
            ("blkio_config", self.devices.keys().all(is_device), "must name each device by a path under /dev, such as /dev/sda"),
        ];
        checks.into_iter().filter(|(_, is_valid, _)| !is_valid).map(|(key, _, rule)| (key, rule)).collect()
    }
}

/// Returns whether a path has only printable characters and cannot lead to a parent directory.
fn is_plain_path(path: &str) -> bool {
    path.len() <= 1024 && path.chars().all(|c| c.is_ascii_graphic()) && path.split('/').all(|part| part != ".." && part.len() <= 255)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_setting_is_valid_up_to_its_limits() {
        let keys = |parent: &str, cpu_period, swappiness, weight, path: &str| {
            let devices = [(path.to_owned(), DeviceIo { weight, ..DeviceIo::default() })].into();
            let (parent, swappiness) = (parent.to_owned(), Some(swappiness));
            let options = CgroupOptions { parent, cpu_period, swappiness, disables_oom_kill: true, io_weight: weight, devices };
            options.problems().into_iter().map(|(key, _)| key).collect::<Vec<_>>().join(" ")
        };
        assert!(CgroupOptions::default().problems().is_empty());
        assert_eq!(keys("/a/b", 1_000, 0, 10, "/dev/sda"), "");
        assert_eq!(keys("a-b.slice", 1_000_000, 100, 1000, "/dev/disk/by-path/pci-0:1"), "");
        let all = "cgroup_parent cpu_period mem_swappiness blkio_config.weight blkio_config.weight_device blkio_config";
        assert_eq!(keys("/a/../..", 999, 101, 9, "/etc/shadow"), all);
        assert_eq!(keys("a\nb", 1_000_001, 101, 1001, "/dev/../etc"), all);
    }
}
