//! This process, under the names that all programs have for Prometheus.

use std::fs;

use nix::sys::resource::{Resource, getrlimit};
use nix::unistd::{SysconfVar, sysconf};

use crate::page::Page;

/// Writes the version and what the process uses.
pub(crate) fn write(page: &mut Page) {
    page.gauge("cluster_build_info", "The version that runs; always 1.").sample(&[("version", env!("CARGO_PKG_VERSION"))], 1);
    let stat = fs::read_to_string("/proc/self/stat").unwrap_or_default();
    let fields = fields(&stat);
    // Numbers as proc(5) has them, but for the first two.
    let field = |number: usize| fields.get(number - 3).copied().unwrap_or_default();
    let size = |variable| sysconf(variable).ok().flatten().and_then(|size| u64::try_from(size).ok()).unwrap_or_default();
    let (ticks, page_bytes) = (size(SysconfVar::CLK_TCK).max(1) as f64, size(SysconfVar::PAGE_SIZE));
    page.counter("process_cpu_seconds_total", "Time of processors that the daemon used.").is((field(14) + field(15)) as f64 / ticks);
    page.gauge("process_resident_memory_bytes", "Memory that the daemon holds.").is(field(24) * page_bytes);
    page.gauge("process_virtual_memory_bytes", "Addresses that the daemon has taken.").is(field(23));
    page.gauge("process_threads", "Threads of the daemon.").is(field(20));
    page.gauge("process_start_time_seconds", "When the daemon started, since 1970.").is(booted() + field(22) as f64 / ticks);
    page.gauge("process_open_fds", "Files and sockets that the daemon has open.")
        .is(fs::read_dir("/proc/self/fd").map_or(0, Iterator::count));
    page.gauge("process_max_fds", "How many it may have open.").is(getrlimit(Resource::RLIMIT_NOFILE).map_or(0, |(soft, _)| soft));
}

/// The numbers behind the program's name and state, which may hold anything.
fn fields(stat: &str) -> Vec<u64> {
    let behind = stat.rsplit_once(')').map_or("", |(_, behind)| behind);
    behind.split_whitespace().map(|field| field.parse().unwrap_or_default()).collect()
}

/// When the machine started, in seconds since 1970.
fn booted() -> f64 {
    let stat = fs::read_to_string("/proc/stat").unwrap_or_default();
    stat.lines().find_map(|line| line.strip_prefix("btime ")?.trim().parse().ok()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_with_spaces_and_brackets_moves_no_field() {
        assert_eq!(fields("7 (a) b) S 1 2 3"), [0, 1, 2, 3]);
    }

    #[test]
    fn this_process_uses_something() {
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
