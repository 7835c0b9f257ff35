//! Reads the usage counters of a cgroup, on v1 or v2. Counters that the host does not provide are
//! zero.

use std::path::Path;

use super::kernel_files::{ReadBuffer, field, number};
use super::{Counters, now_ns};
use crate::cgroup::Layout;

/// Reads the counter files of one cgroup.
pub(super) struct CgroupReader<'a> {
    /// The mount point of the hierarchies.
    pub(super) root: &'a Path,
    pub(super) layout: &'a Layout,
    /// The cgroup path, relative to the root of each hierarchy.
    pub(super) name: &'a str,
    pub(super) texts: &'a mut ReadBuffer,
}

impl CgroupReader<'_> {
    pub(super) fn read(mut self) -> Counters {
        match self.layout {
            Layout::Unified => self.unified(),
            Layout::Split { .. } => self.split(),
        }
    }

    fn unified(&mut self) -> Counters {
        let (at_ns, cpu_us) = (now_ns(), field(self.text("cpu", "cpu.stat"), "usage_usec"));
        let (memory, idle) = (number(self.text("memory", "memory.current")), field(self.text("memory", "memory.stat"), "inactive_file"));
        let (read, written) = per_device(self.text("io", "io.stat"));
        Counters {
            at_ns,
            cpu_ns: cpu_us.saturating_mul(1_000),
            memory: memory.saturating_sub(idle),
            processes: number(self.text("pids", "pids.current")),
            read,
            written,
            ..Counters::default()
        }
    }

    fn split(&mut self) -> Counters {
        let (at_ns, cpu_ns) = (now_ns(), number(self.text("cpuacct", "cpuacct.usage")));
        let memory = number(self.text("memory", "memory.usage_in_bytes"));
        let idle = field(self.text("memory", "memory.stat"), "total_inactive_file");
        let (read, written) = per_direction(self.text("blkio", "blkio.throttle.io_service_bytes_recursive"));
        Counters {
            at_ns,
            cpu_ns,
            memory: memory.saturating_sub(idle),
            processes: number(self.text("pids", "pids.current")),
            read,
            written,
            ..Counters::default()
        }
    }

    fn text(&mut self, controller: &str, file: &str) -> &str {
        match self.layout.hierarchy(controller) {
            Some(hierarchy) => self.texts.read(self.root.join(hierarchy).join(self.name.trim_start_matches('/')).join(file)),
            None => "",
        }
    }
}

/// Sums the bytes read and written from v2 lines such as `8:0 rbytes=4096 wbytes=0 rios=1 …`.
fn per_device(text: &str) -> (u64, u64) {
    let sum = |key: &str| text.split_whitespace().filter_map(|word| word.strip_prefix(key)?.parse::<u64>().ok()).sum();
    (sum("rbytes="), sum("wbytes="))
}

/// Sums the bytes read and written from v1 lines such as `8:0 Read 4096`.
fn per_direction(text: &str) -> (u64, u64) {
    let sum = |direction: &str| {
        let bytes = |line: &str| line.split_once(direction)?.1.trim().parse::<u64>().ok();
        text.lines().filter_map(bytes).sum()
    };
    (sum(" Read "), sum(" Write "))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn read(layout: &Layout, files: &[(&str, &str)]) -> Counters {
        let root = tempfile::tempdir().unwrap();
        for (path, text) in files {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        let counters = CgroupReader { root: root.path(), layout, name: "/cluster-a/web", texts: &mut ReadBuffer::default() }.read();
        assert!(counters.at_ns > 0);
        Counters { at_ns: 0, ..counters }
    }

    const USED: Counters =
        Counters { at_ns: 0, cpu_ns: 2_500_000, memory: 700, processes: 3, received: 0, sent: 0, read: 4_106, written: 20 };

    #[test]
    fn usage_is_read_from_a_v2_cgroup() {
        let files = [
            ("cluster-a/web/cpu.stat", "usage_usec 2500\nuser_usec 2000\nsystem_usec 500\n"),
            ("cluster-a/web/memory.current", "1000\n"),
            ("cluster-a/web/memory.stat", "anon 600\nfile 400\ninactive_file 300\nactive_file 100\n"),
            ("cluster-a/web/pids.current", "3\n"),
            ("cluster-a/web/io.stat", "8:0 rbytes=4096 wbytes=0 rios=1 wios=0 dbytes=9 dios=9\n259:1 rbytes=10 wbytes=20 rios=1 wios=1\n"),
        ];
        assert_eq!(read(&Layout::Unified, &files), USED);
        assert_eq!(read(&Layout::Unified, &[]), Counters::default(), "a removed cgroup reads as zero");
    }

    #[test]
    fn usage_is_read_from_v1_cgroups() {
        let files = [
            ("cpu,cpuacct/cluster-a/web/cpuacct.usage", "2500000\n"),
            ("memory/cluster-a/web/memory.usage_in_bytes", "1000\n"),
            ("memory/cluster-a/web/memory.stat", "inactive_file 1\ntotal_inactive_file 300\n"),
            ("pids/cluster-a/web/pids.current", "3\n"),
            (
                "blkio/cluster-a/web/blkio.throttle.io_service_bytes_recursive",
                "8:0 Read 4096\n8:0 Write 0\n8:0 Total 4096\n259:1 Read 10\n259:1 Write 20\n259:1 Total 30\nTotal 4126\n",
            ),
        ];
        let controllers = ["blkio", "cpu,cpuacct", "memory", "pids"].map(str::to_owned).to_vec();
        assert_eq!(read(&Layout::Split { controllers }, &files), USED);
        let without_disk = Layout::Split { controllers: ["cpu,cpuacct", "memory", "pids"].map(str::to_owned).to_vec() };
        assert_eq!(read(&without_disk, &files), Counters { read: 0, written: 0, ..USED });
    }
}
