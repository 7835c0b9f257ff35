//! Converts a service's parent cgroup, CPU period, memory tuning and block I/O settings.

use std::collections::BTreeMap;

use cluster_types::{CgroupOptions, DeviceIo};

use super::Converter;
use crate::model::{Blkio, Rate, Service};

impl Converter<'_> {
    /// Numbers that do not fit become the largest value, which the managers reject with its range.
    pub(super) fn cgroup(&mut self, path: &str, service: &Service) -> CgroupOptions {
        let blkio = service.blkio_config.clone().unwrap_or_default();
        let options = CgroupOptions {
            parent: service.cgroup_parent.clone(),
            cpu_period: u64::try_from(service.cpu_period).unwrap_or(u64::MAX),
            // Compose passes on neither 0 nor -1.
            swappiness: Some(service.mem_swappiness.0).filter(|swappiness| ![0, -1].contains(swappiness)).map(saturate),
            disables_oom_kill: service.oom_kill_disable,
            io_weight: saturate(blkio.weight),
            devices: devices(&blkio),
        };
        const V2: &str = "hosts with cgroup v2, which has no such setting";
        const WEIGHTS: &str = "hosts whose I/O scheduler has no weights";
        let depend_on_host = [
            ("mem_swappiness", options.swappiness.is_some(), V2),
            ("oom_kill_disable", options.disables_oom_kill, V2),
            ("blkio_config.weight", options.io_weight > 0, WEIGHTS),
            ("blkio_config.weight_device", !blkio.weight_device.is_empty(), WEIGHTS),
        ];
        for (key, _, hosts) in depend_on_host.into_iter().filter(|(_, is_set, _)| *is_set) {
            self.note(&format!("{path}.{key}"), format!("{key} is ignored on {hosts}"));
        }
        options
    }
}

fn saturate(number: i64) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}

fn devices(blkio: &Blkio) -> BTreeMap<String, DeviceIo> {
    let mut devices = BTreeMap::<String, DeviceIo>::new();
    for entry in &blkio.weight_device {
        devices.entry(entry.path.clone()).or_default().weight = saturate(entry.weight);
    }
    let mut limit = |rates: &[Rate], field: fn(&mut DeviceIo) -> &mut u64| {
        for entry in rates {
            *field(devices.entry(entry.path.clone()).or_default()) = u64::try_from(entry.rate.0).unwrap_or_default();
        }
    };
    limit(&blkio.device_read_bps, |device| &mut device.read_bps);
    limit(&blkio.device_write_bps, |device| &mut device.write_bps);
    limit(&blkio.device_read_iops, |device| &mut device.read_iops);
    limit(&blkio.device_write_iops, |device| &mut device.write_iops);
    devices
}
