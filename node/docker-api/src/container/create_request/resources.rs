//! The settings that can be updated on an existing container: resource limits and the restart
//! policy. A zero value leaves a setting unchanged.

use cluster_standalone::{RestartPolicy, StandaloneSpec};
use cluster_types::limits::MAX_PIDS;
use cluster_types::{CgroupOptions, DeviceIo, Limits};
use serde::Deserialize;

use crate::wire::ApiError;

/// The smallest memory limit with which a container can start.
const MIN_MEMORY_BYTES: u64 = 6 << 20;
/// The default CPU quota period in microseconds.
const DEFAULT_CPU_PERIOD: u64 = 100_000;

/// The resource and restart fields of `HostConfig`.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(in crate::container) struct Resources {
    memory: u64,
    memory_swap: i64,
    memory_reservation: u64,
    nano_cpus: u64,
    cpu_quota: i64,
    cpu_period: u64,
    cpu_shares: u64,
    cpuset_cpus: String,
    pids_limit: i64,
    memory_swappiness: Option<i64>,
    oom_kill_disable: bool,
    blkio_weight: u32,
    blkio_weight_device: Vec<DeviceSetting>,
    blkio_device_read_bps: Vec<DeviceSetting>,
    blkio_device_write_bps: Vec<DeviceSetting>,
    #[serde(rename = "BlkioDeviceReadIOps")]
    blkio_device_read_iops: Vec<DeviceSetting>,
    #[serde(rename = "BlkioDeviceWriteIOps")]
    blkio_device_write_iops: Vec<DeviceSetting>,
    restart_policy: RestartPolicyRequest,
}

/// The weight or one rate limit of a block device.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct DeviceSetting {
    path: String,
    weight: u32,
    rate: u64,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct RestartPolicyRequest {
    name: String,
    maximum_retry_count: u64,
}

impl Resources {
    pub(in crate::container) fn apply(&self, desired: &mut StandaloneSpec) -> Result<(), ApiError> {
        let set = |old: &mut u64, new: u64| *old = if new > 0 { new } else { *old };
        let (limits, more) = (&mut desired.spec.limits, &mut desired.standalone);
        set(&mut limits.memory, self.memory);
        set(&mut limits.pids, u64::try_from(self.pids_limit).unwrap_or(MAX_PIDS));
        set(&mut more.memory_reservation, self.memory_reservation);
        set(&mut more.cpu_shares, self.cpu_shares);
        self.apply_cpu_limit(limits, &mut more.cgroup);
        self.apply_tuning(&mut more.cgroup);
        if !self.cpuset_cpus.is_empty() {
            more.cpus.clone_from(&self.cpuset_cpus);
        }
        if self.memory_swap != 0 {
            more.memory_and_swap = self.memory_swap;
        } else if self.memory > 0 && more.memory_and_swap >= 0 {
            // Docker's default is as much swap as memory.
            more.memory_and_swap = more.memory_and_swap.max(i64::try_from(self.memory.saturating_mul(2)).unwrap_or(i64::MAX));
        }
        desired.restart = self.restart_policy.read()?.unwrap_or(desired.restart);
        validate(desired)
    }

    /// The limit is stored as a ratio, so a new period must change it in order to keep the quota.
    fn apply_cpu_limit(&self, limits: &mut Limits, cgroup: &mut CgroupOptions) {
        let or = |value: u64, default: u64| if value > 0 { value } else { default };
        let old_period = or(cgroup.cpu_period, DEFAULT_CPU_PERIOD);
        cgroup.cpu_period = or(self.cpu_period, cgroup.cpu_period);
        let period = or(cgroup.cpu_period, DEFAULT_CPU_PERIOD);
        limits.nano_cpus = match u64::try_from(self.cpu_quota) {
            _ if self.nano_cpus > 0 => self.nano_cpus,
            Ok(0) => limits.nano_cpus.saturating_mul(old_period) / period,
            Ok(quota) => quota.saturating_mul(1_000_000_000) / period,
            Err(_) => 0,
        };
    }

    fn apply_tuning(&self, cgroup: &mut CgroupOptions) {
        if let Some(swappiness) = self.memory_swappiness.filter(|swappiness| *swappiness != -1) {
            cgroup.swappiness = Some(u32::try_from(swappiness).unwrap_or(u32::MAX));
        }
        cgroup.disables_oom_kill |= self.oom_kill_disable;
        if self.blkio_weight > 0 {
            cgroup.io_weight = self.blkio_weight;
        }
        let mut apply = |settings: &[DeviceSetting], set: fn(&mut DeviceIo, &DeviceSetting)| {
            settings.iter().for_each(|setting| set(cgroup.devices.entry(setting.path.clone()).or_default(), setting));
        };
        apply(&self.blkio_weight_device, |device, setting| device.weight = setting.weight);
        apply(&self.blkio_device_read_bps, |device, setting| device.read_bps = setting.rate);
        apply(&self.blkio_device_write_bps, |device, setting| device.write_bps = setting.rate);
        apply(&self.blkio_device_read_iops, |device, setting| device.read_iops = setting.rate);
        apply(&self.blkio_device_write_iops, |device, setting| device.write_iops = setting.rate);
    }
}

fn validate(desired: &StandaloneSpec) -> Result<(), ApiError> {
    if let Some((key, rule)) = desired.standalone.cgroup.problems().first() {
        return Err(ApiError::bad_request(format!("invalid value: {key} {rule}")));
    }
    let (memory, both) = (desired.spec.limits.memory, u64::try_from(desired.standalone.memory_and_swap).unwrap_or_default());
    let problems = [
        (memory > 0 && memory < MIN_MEMORY_BYTES, "Minimum memory limit allowed is 6MB"),
        (both > 0 && both < memory, "Minimum memoryswap limit should be larger than memory limit, see usage"),
        (both > 0 && memory == 0, "You should always set the Memory limit when using Memoryswap limit, see usage"),
        (desired.auto_remove && desired.restart != RestartPolicy::No, "can't create 'AutoRemove' container with restart policy"),
    ];
    problems.into_iter().find(|(is_so, _)| *is_so).map_or(Ok(()), |(_, problem)| Err(ApiError::bad_request(problem)))
}

impl RestartPolicyRequest {
    fn read(&self) -> Result<Option<RestartPolicy>, ApiError> {
        Ok(Some(match (self.name.as_str(), self.maximum_retry_count) {
            ("", _) => return Ok(None),
            ("on-failure", most) => RestartPolicy::OnFailure(most),
            ("no", 0) => RestartPolicy::No,
            ("always", 0) => RestartPolicy::Always,
            ("unless-stopped", 0) => RestartPolicy::UnlessStopped,
            ("no" | "always" | "unless-stopped", _) => {
                return Err(ApiError::bad_request("invalid restart policy: maximum retry count can only be used with 'on-failure'"));
            }
            (other, _) => {
                let known = "use one of 'no', 'always', 'on-failure', or 'unless-stopped'";
                return Err(ApiError::bad_request(format!("invalid restart policy: unknown policy '{other}'; {known}")));
            }
        }))
    }
}
