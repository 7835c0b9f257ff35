//! The standard Prometheus `process_*` metrics of the daemon.

use std::fs;

use nix::sys::resource::{Resource, getrlimit};
use nix::unistd::{SysconfVar, sysconf};

use crate::page::Page;

/// Writes the version and the resource usage of the process.
pub(crate) fn write(page: &mut Page) {
    page.gauge("cluster_build_info", "A constant 1, labeled with the daemon's version.")
        .sample(&[("version", env!("CARGO_PKG_VERSION"))], 1);
    let stat = fs::read_to_string("/proc/self/stat").unwrap_or_default();
    let fields = fields(&stat);
    // Fields are numbered as in proc(5). The first two are not in `fields`.
    let field = |number: usize| fields.get(number - 3).copied().unwrap_or_default();
    let size = |variable| sysconf(variable).ok().flatten().and_then(|size| u64::try_from(size).ok()).unwrap_or_default();
    let (ticks, page_bytes) = (size(SysconfVar::CLK_TCK).max(1) as f64, size(SysconfVar::PAGE_SIZE));
    page.counter("process_cpu_seconds_total", "Total user and system CPU time spent in seconds.")
        .set((field(14) + field(15)) as f64 / ticks);
    page.gauge("process_resident_memory_bytes", "Resident memory size in bytes.").set(field(24) * page_bytes);
    page.gauge("process_virtual_memory_bytes", "Virtual memory size in bytes.").set(field(23));
    page.gauge("process_threads", "Number of OS threads in the process.").set(field(20));
    page.gauge("process_start_time_seconds", "Start time of the process, in seconds since the Unix epoch.")
        .set(boot_time() + field(22) as f64 / ticks);
    page.gauge("process_open_fds", "Number of open file descriptors.").set(fs::read_dir("/proc/self/fd").map_or(0, Iterator::count));
    page.gauge("process_max_fds", "Maximum number of open file descriptors.")
        .set(getrlimit(Resource::RLIMIT_NOFILE).map_or(0, |(soft, _)| soft));
}

/// Parses the fields after the command name, which may contain any character. Non-numeric fields
/// become zero.
fn fields(stat: &str) -> Vec<u64> {
    let behind = stat.rsplit_once(')').map_or("", |(_, behind)| behind);
    behind.split_whitespace().map(|field| field.parse().unwrap_or_default()).collect()
}

/// Returns the host's boot time, in seconds since the Unix epoch.
fn boot_time() -> f64 {
    let stat = fs::read_to_string("/proc/stat").unwrap_or_default();
    stat.lines().find_map(|line| line.strip_prefix("btime ")?.trim().parse().ok()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_name_with_spaces_and_parentheses_does_not_shift_stat_fields() {
        assert_eq!(fields("7 (a) b) S 1 2 3"), [0, 1, 2, 3]);
    }

    #[test]
    fn process_metrics_report_plausible_memory_open_fds_and_start_time() {
        let mut page = Page::default();
        write(&mut page);
        let text = page.into_text();
        let value = |name: &str| text.lines().find_map(|line| line.strip_prefix(name)?.trim().parse::<f64>().ok()).unwrap();
        assert!(value("process_resident_memory_bytes ") > 1e5 && value("process_open_fds ") >= 3.0, "{text}");
        let started = value("process_start_time_seconds ");
        let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap().as_secs_f64();
        assert!(started > now - 86_400.0 && started < now + 5.0, "{started} {now}");
    }
}
