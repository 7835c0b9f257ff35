//! Maps resource limits to the control files of cgroup v1 and v2.

use std::{fs, io};

use cluster_types::Limits;
use cluster_types::limits::MAX_PIDS;

use super::Layout;
use crate::StandaloneOptions;
use crate::spec::{cpu_period, cpu_quota, max_processes, memory_and_swap};

impl Layout {
    /// Updates the limits of an existing cgroup.
    pub(crate) fn update_limits(&self, group: &str, limits: &Limits, more: &StandaloneOptions) -> io::Result<()> {
        let files = files(*self == Self::Unified, limits, more);
        // The memory limit may never exceed the memory+swap limit, so the required order depends on
        // the old values. Retry the writes that fail the first time.
        let refused: Vec<_> = files.iter().filter(|file| self.write(group, file).is_err()).collect();
        refused.into_iter().try_for_each(|file| self.write(group, file))?;
        for setting in self.tune(group, &more.cgroup)? {
            tracing::warn!(group, setting, "ignoring a cgroup setting that this host does not support");
        }
        Ok(())
    }

    /// Sets the limits of a new cgroup, skipping values that equal the kernel's defaults.
    pub(super) fn set_initial_limits(&self, group: &str, limits: &Limits, more: &StandaloneOptions) -> io::Result<()> {
        let free = files(*self == Self::Unified, &Limits { pids: MAX_PIDS, ..Limits::default() }, &StandaloneOptions::default());
        // If the spec sets no PID limit, `pids.max` is only our default, so skip it on hosts
        // without the pids controller instead of failing.
        let is_needed =
            |file: &&(&str, String)| !free.contains(file) && (file.0 != "pids.max" || limits.pids > 0 || self.has_controller("pids"));
        files(*self == Self::Unified, limits, more).iter().filter(is_needed).try_for_each(|file| self.write(group, file))
    }

    fn write(&self, group: &str, (file, value): &(&str, String)) -> io::Result<()> {
        let path = self.directory(file.split('.').next().unwrap_or_default(), group).map(|directory| directory.join(file));
        match path.filter(|path| path.exists()) {
            Some(path) => fs::write(path, value).map_err(|error| io::Error::new(error.kind(), format!("{file}: {error}"))),
            // Swap accounting may be disabled on this host.
            None if file.contains(".memsw.") || file.contains(".swap.") => Ok(()),
            None => Err(io::Error::new(io::ErrorKind::Unsupported, format!("this host does not support the cgroup setting {file}"))),
        }
    }
}

/// Returns the control files to write and their values.
fn files(is_unified: bool, limits: &Limits, more: &StandaloneOptions) -> Vec<(&'static str, String)> {
    let none = if is_unified { "max" } else { "-1" };
    let text = |value: Option<u64>| value.map_or(none.to_owned(), |value| value.to_string());
    let set = |value: u64| Some(value).filter(|value| *value > 0);
    let (memory, quota, shares) = (set(limits.memory), cpu_quota(limits, more), set(more.cpu_shares).unwrap_or(1024).clamp(2, 262_144));
    let both = memory.and_then(|_| u64::try_from(memory_and_swap(limits, more)).ok());
    let mut files = match is_unified {
        true => vec![
            ("memory.max", text(memory)),
            ("memory.swap.max", text(both.map(|both| both.saturating_sub(limits.memory)))),
            ("memory.low", more.memory_reservation.to_string()),
            ("cpu.max", format!("{} {}", text(quota), cpu_period(more))),
            ("cpu.weight", cpu_weight(shares).to_string()),
        ],
        false => vec![
            ("memory.limit_in_bytes", text(memory)),
            ("memory.memsw.limit_in_bytes", text(both)),
            ("memory.soft_limit_in_bytes", text(set(more.memory_reservation))),
            ("cpu.cfs_period_us", cpu_period(more).to_string()),
            ("cpu.cfs_quota_us", text(quota)),
            ("cpu.shares", shares.to_string()),
        ],
    };
    // v1 and v2 have different default weights, so set the weight only if shares were specified.
    files.retain(|(file, _)| *file != "cpu.weight" || more.cpu_shares > 0);
    files.push(("pids.max", max_processes(limits).map_or("max".to_owned(), |most| most.to_string())));
    files.extend(Some(("cpuset.cpus", more.cpus.clone())).filter(|_| !more.cpus.is_empty()));
    files
}

/// Converts v1 shares to a v2 weight as runc and crun do. On logarithmic scales, the curve is the
/// parabola through the minimums (2 and 1), the defaults (1024 and 100) and the maximums (262144
/// and 10000).
#[expect(clippy::cast_possible_truncation, reason = "the weight is at most 10000")]
fn cpu_weight(shares: u64) -> u64 {
    let x = (shares as f64).log2();
    10_f64.powf((x - 1.0) * (x + 126.0) / 612.0).ceil() as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn more_shares_than_the_default_give_more_weight_than_the_default() {
        let weight = |cpu_shares| {
            let files = files(true, &Limits::default(), &StandaloneOptions { cpu_shares, ..StandaloneOptions::default() });
            files.into_iter().find(|(name, _)| *name == "cpu.weight").unwrap().1
        };
        assert_eq!([1, 2, 512, 1024, 2048, 262_144, u64::MAX].map(weight), ["1", "1", "59", "100", "174", "10000", "10000"]);
    }

    #[test]
    fn a_quota_that_was_converted_to_a_ratio_is_restored_exactly() {
        let mut more = StandaloneOptions::default();
        more.cgroup.cpu_period = 30_000;
        let limits = Limits { nano_cpus: 333_333_333, ..Limits::default() };
        let has = |is_unified, file: &str| files(is_unified, &limits, &more).into_iter().find(|(name, _)| *name == file).unwrap().1;
        assert_eq!(
            [has(true, "cpu.max"), has(false, "cpu.cfs_quota_us"), has(false, "cpu.cfs_period_us")],
            ["10000 30000", "10000", "30000"]
        );
    }

    #[test]
    fn cgroup_v1_limits_memory_plus_swap_and_v2_limits_swap_separately() {
        let (limits, more) = (
            Limits { memory: 100, nano_cpus: 500_000_000, pids: 7 },
            StandaloneOptions { memory_and_swap: 250, ..StandaloneOptions::default() },
        );
        let has = |is_unified, file: &str| files(is_unified, &limits, &more).into_iter().find(|(name, _)| *name == file).unwrap().1;
        assert_eq!([has(true, "memory.swap.max"), has(true, "cpu.max"), has(true, "pids.max")], ["150", "50000 100000", "7"]);
        assert_eq!([has(false, "memory.memsw.limit_in_bytes"), has(false, "cpu.cfs_quota_us")], ["250", "50000"]);
    }
}
