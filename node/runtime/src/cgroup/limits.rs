//! Changes the limits of a group that has processes. Those of a new one are libcontainer's to set.

use std::path::Path;
use std::{fs, io};

use cluster_types::Limits;

use super::{Layout, ROOT};
use crate::Standalone;
use crate::spec::{CPU_PERIOD, cpu_quota, memory_and_swap, most_processes};

impl Layout {
    /// See the module.
    pub(crate) fn limit(&self, group: &str, limits: &Limits, more: &Standalone) -> io::Result<()> {
        let write = |(file, value): &(&str, String)| {
            let controller = file.split('.').next().and_then(|controller| self.hierarchy(controller)).unwrap_or_default();
            let path = Path::new(ROOT).join(controller).join(group.trim_start_matches('/')).join(file);
            // A host may count no swap.
            if (file.contains(".memsw.") || file.contains(".swap.")) && !path.exists() {
                return Ok(());
            }
            fs::write(&path, value).map_err(|error| io::Error::new(error.kind(), format!("{file}: {error}")))
        };
        let files = files(*self == Self::Unified, limits, more);
        // Memory may never be more than memory and swap, so which of the two has to go first depends on the old values.
        let refused: Vec<_> = files.iter().filter(|file| write(file).is_err()).collect();
        refused.into_iter().try_for_each(write)
    }
}

/// What is written where.
fn files(is_unified: bool, limits: &Limits, more: &Standalone) -> Vec<(&'static str, String)> {
    let none = if is_unified { "max" } else { "-1" };
    let text = |value: Option<u64>| value.map_or(none.to_owned(), |value| value.to_string());
    let set = |value: u64| Some(value).filter(|value| *value > 0);
    let (memory, quota, shares) = (set(limits.memory), cpu_quota(limits), set(more.cpu_shares).unwrap_or(1024).clamp(2, 262_144));
    let both = memory.and_then(|_| u64::try_from(memory_and_swap(limits, more)).ok());
    let mut files = match is_unified {
        true => vec![
            ("memory.max", text(memory)),
            ("memory.swap.max", text(both.map(|both| both.saturating_sub(limits.memory)))),
            ("memory.low", more.memory_reservation.to_string()),
            ("cpu.max", format!("{} {CPU_PERIOD}", text(quota))),
            ("cpu.weight", (1 + (shares - 2) * 9999 / 262_142).to_string()),
        ],
        false => vec![
            ("memory.limit_in_bytes", text(memory)),
            ("memory.memsw.limit_in_bytes", text(both)),
            ("memory.soft_limit_in_bytes", text(set(more.memory_reservation))),
            ("cpu.cfs_quota_us", text(quota)),
            ("cpu.shares", shares.to_string()),
        ],
    };
    // The two versions mean another usual weight.
    files.retain(|(file, _)| *file != "cpu.weight" || more.cpu_shares > 0);
    files.push(("pids.max", most_processes(limits).map_or("max".to_owned(), |most| most.to_string())));
    files.extend(Some(("cpuset.cpus", more.cpus.clone())).filter(|_| !more.cpus.is_empty()));
    files
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_version_counts_swap_with_memory_and_the_other_alone() {
        let (limits, more) =
            (Limits { memory: 100, nano_cpus: 500_000_000, pids: 7 }, Standalone { memory_and_swap: 250, ..Standalone::default() });
        let has = |is_unified, file: &str| files(is_unified, &limits, &more).into_iter().find(|(name, _)| *name == file).unwrap().1;
        assert_eq!([has(true, "memory.swap.max"), has(true, "cpu.max"), has(true, "pids.max")], ["150", "50000 100000", "7"]);
        assert_eq!([has(false, "memory.memsw.limit_in_bytes"), has(false, "cpu.cfs_quota_us")], ["250", "50000"]);
    }
}
