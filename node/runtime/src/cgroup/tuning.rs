//! Applies the cgroup settings that only some kernels have: swappiness, the OOM killer switch, and
//! the weights and limits of block I/O. As in Docker, a setting that the kernel lacks is skipped.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};

use cluster_types::{CgroupOptions, DeviceIo};

use super::Layout;

/// One setting, which different kernels take in different control files.
struct Setting {
    /// The name in messages.
    name: String,
    /// The control files and their values, in order of preference.
    files: Vec<(String, String)>,
}

impl Setting {
    fn new(name: &str, files: &[(&str, String)]) -> Self {
        Self { name: name.to_owned(), files: files.iter().map(|(file, value)| ((*file).to_owned(), value.clone())).collect() }
    }
}

impl Layout {
    /// Applies the settings to a cgroup. Returns the names of those that the host lacks.
    ///
    /// # Errors
    /// Fails if a device is not a block device of this host, or the kernel rejects a value.
    pub(super) fn tune(&self, group: &str, options: &CgroupOptions) -> io::Result<Vec<String>> {
        let is_unified = *self == Self::Unified;
        let mut settings = general_settings(is_unified, options);
        for (path, device) in &options.devices {
            let number = device_number(path).map_err(|error| io::Error::other(format!("block I/O settings for {path}: {error}")))?;
            settings.extend(device_settings(is_unified, path, &number, device));
        }
        let mut skipped = Vec::new();
        for setting in settings {
            if !self.apply(group, &setting).map_err(|error| io::Error::other(format!("{}: {error}", setting.name)))? {
                skipped.push(setting.name);
            }
        }
        Ok(skipped)
    }

    /// Writes the first control file that supports the setting. Returns false if none does.
    fn apply(&self, group: &str, setting: &Setting) -> io::Result<bool> {
        for (file, value) in &setting.files {
            let Some(directory) = self.directory(file.split('.').next().unwrap_or_default(), group) else { continue };
            match File::options().write(true).open(directory.join(file)).and_then(|mut file| file.write_all(value.as_bytes())) {
                Ok(()) => return Ok(true),
                // A weight is not supported for a device that uses another I/O scheduler.
                Err(error) if matches!(error.raw_os_error(), Some(libc::ENOENT | libc::EOPNOTSUPP)) => {}
                Err(error) if error.raw_os_error() == Some(libc::ENODEV) => {
                    return Err(io::Error::other("the device is not a disk: name the whole disk instead of a partition"));
                }
                Err(error) => return Err(error),
            }
        }
        Ok(false)
    }
}

/// Returns the number of a block device as `MAJOR:MINOR`.
fn device_number(path: &str) -> io::Result<String> {
    let metadata = fs::metadata(path)?;
    if !metadata.file_type().is_block_device() {
        return Err(io::Error::other("it is not a block device"));
    }
    Ok(format!("{}:{}", rustix::fs::major(metadata.rdev()), rustix::fs::minor(metadata.rdev())))
}

fn general_settings(is_unified: bool, options: &CgroupOptions) -> Vec<Setting> {
    let swappiness = options.swappiness.map(|value| Setting::new("swappiness", &[("memory.swappiness", value.to_string())]));
    let oom = options.disables_oom_kill.then(|| Setting::new("disabling the OOM killer", &[("memory.oom_control", "1".to_owned())]));
    let weight = options.io_weight;
    let weights = match is_unified {
        true => [("io.bfq.weight", weight.to_string()), ("io.weight", unified_weight(weight).to_string())],
        false => [("blkio.weight", weight.to_string()), ("blkio.bfq.weight", weight.to_string())],
    };
    [swappiness, oom, (weight > 0).then(|| Setting::new("the block I/O weight", &weights))].into_iter().flatten().collect()
}

fn device_settings(is_unified: bool, path: &str, number: &str, device: &DeviceIo) -> Vec<Setting> {
    let DeviceIo { weight, read_bps, write_bps, read_iops, write_iops } = *device;
    let line = |weight: u32| format!("{number} {weight}");
    let weights = match is_unified {
        true => [("io.bfq.weight", line(weight)), ("io.weight", line(unified_weight(weight)))],
        false => [("blkio.weight_device", line(weight)), ("blkio.bfq.weight_device", line(weight))],
    };
    let limits = [
        ("read_bps", "rbps", read_bps),
        ("write_bps", "wbps", write_bps),
        ("read_iops", "riops", read_iops),
        ("write_iops", "wiops", write_iops),
    ];
    let limits = limits.into_iter().filter(|(.., rate)| *rate > 0).map(|(name, key, rate)| {
        let file = match is_unified {
            true => ("io.max".to_owned(), format!("{number} {key}={rate}")),
            false => (format!("blkio.throttle.{name}_device"), format!("{number} {rate}")),
        };
        Setting { name: format!("the {name} limit of {path}"), files: vec![file] }
    });
    (weight > 0).then(|| Setting::new(&format!("the weight of {path}"), &weights)).into_iter().chain(limits).collect()
}

/// Maps a weight from 10 to 1000 linearly to the range of `io.weight`, from 1 to 10000.
fn unified_weight(weight: u32) -> u32 {
    1 + (weight.clamp(10, 1000) - 10) * 9999 / 990
}

#[cfg(test)]
mod tests {
    use super::*;

    fn files(is_unified: bool) -> Vec<String> {
        let options = CgroupOptions { io_weight: 1000, ..CgroupOptions::default() };
        let device = DeviceIo { weight: 10, read_bps: 1, write_bps: 2, read_iops: 3, write_iops: 4 };
        let settings = general_settings(is_unified, &options).into_iter().chain(device_settings(is_unified, "/dev/sda", "8:0", &device));
        settings
            .map(|setting| setting.files.iter().map(|(file, value)| format!("{file} {value}")).collect::<Vec<_>>().join(" or "))
            .collect()
    }

    #[test]
    fn block_io_settings_use_the_control_files_of_each_cgroup_version() {
        let v1 = [
            "blkio.weight 1000 or blkio.bfq.weight 1000",
            "blkio.weight_device 8:0 10 or blkio.bfq.weight_device 8:0 10",
            "blkio.throttle.read_bps_device 8:0 1",
            "blkio.throttle.write_bps_device 8:0 2",
            "blkio.throttle.read_iops_device 8:0 3",
            "blkio.throttle.write_iops_device 8:0 4",
        ];
        let v2 = [
            "io.bfq.weight 1000 or io.weight 10000",
            "io.bfq.weight 8:0 10 or io.weight 8:0 1",
            "io.max 8:0 rbps=1",
            "io.max 8:0 wbps=2",
            "io.max 8:0 riops=3",
            "io.max 8:0 wiops=4",
        ];
        assert_eq!([files(false), files(true)], [v1, v2]);
    }

    #[test]
    fn settings_that_the_host_lacks_are_named_instead_of_failing() {
        let options = CgroupOptions { swappiness: Some(0), disables_oom_kill: true, ..CgroupOptions::default() };
        let layout = Layout::Split { controllers: Vec::new() };
        assert_eq!(layout.tune("/x", &options).unwrap(), ["swappiness", "disabling the OOM killer"]);
        assert!(layout.tune("/x", &CgroupOptions::default()).unwrap().is_empty());
    }
}
