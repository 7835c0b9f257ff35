//! Reads the resource usage of the whole host.

use std::collections::BTreeMap;
use std::path::Path;

use cluster_network::naming::{LINK_PREFIX, OVERLAY_PREFIX, TUNNEL_PREFIX};
use rustix::fs::statvfs;

use super::group::CgroupReader;
use super::kernel_files::{ReadBuffer, field};
use super::{Counters, DiskHeadroom};
use crate::cgroup::{Layout, ROOT};

/// The sector size in the kernel's statistics, regardless of the disk's real one.
const SECTOR_BYTES: u64 = 512;
/// The name prefixes of interfaces that are excluded from the host's traffic. Their traffic either
/// stays on the host or is already counted on another interface.
const INTERNAL_INTERFACE_PREFIXES: [&str; 9] = [LINK_PREFIX, OVERLAY_PREFIX, TUNNEL_PREFIX, "lo", "veth", "docker", "br-", "virbr", "tap"];
/// Block devices that are backed by another disk or by memory.
const VIRTUAL_DISK_PREFIXES: [&str; 6] = ["loop", "ram", "zram", "dm-", "md", "sr"];

/// The bytes received and sent, by interface name.
pub(super) type InterfaceCounters = BTreeMap<String, (u64, u64)>;

/// Reads the host's counters. CPU time comes from the root cgroup, which is more precise than
/// `/proc/stat`.
pub(super) fn read(layout: &Layout, links: &InterfaceCounters, texts: &mut ReadBuffer) -> Counters {
    let root = CgroupReader { root: Path::new(ROOT), layout, name: "", texts }.read();
    let memory = texts.read("/proc/meminfo");
    let memory = field(memory, "MemTotal").saturating_sub(field(memory, "MemAvailable")).saturating_mul(1024);
    let (received, sent) = traffic(links);
    let (read, written) = disks(texts.read("/proc/diskstats"));
    Counters { memory, processes: thread_count(texts.read("/proc/loadavg")), received, sent, read, written, ..root }
}

/// Returns the used and total bytes of the file system that contains a directory.
pub(super) fn disk_space(directory: &Path) -> (u64, u64) {
    statvfs(directory).map(|disk| ((disk.f_blocks - disk.f_bfree) * disk.f_frsize, disk.f_blocks * disk.f_frsize)).unwrap_or_default()
}

/// Returns whether writes to the file system of a directory fail for lack of space, or are about to.
pub(crate) fn is_full(directory: &Path) -> bool {
    const MIN_BYTES: u64 = 8 << 20;
    const MIN_INODES: u64 = 32;
    // A small file system would otherwise be full from the start.
    let min_bytes = MIN_BYTES.min(disk_space(directory).1 / 8);
    // A file system that creates its inodes on demand reports none.
    disk_headroom(directory)
        .is_some_and(|disk| disk.available < min_bytes || disk.inodes > 0 && disk.inodes - disk.inodes_used < MIN_INODES)
}

pub(super) fn disk_headroom(directory: &Path) -> Option<DiskHeadroom> {
    let disk = statvfs(directory).ok()?;
    Some(DiskHeadroom {
        available: disk.f_bavail * disk.f_frsize,
        inodes_used: disk.f_files.saturating_sub(disk.f_ffree),
        inodes: disk.f_files,
    })
}

/// Parses the bytes received and sent per interface from `/proc/net/dev`.
pub(super) fn parse_net_dev(table: &str) -> InterfaceCounters {
    let link = |line: &str| {
        let (name, numbers) = line.split_once(':')?;
        let mut numbers = numbers.split_ascii_whitespace().map(|number| number.parse().unwrap_or_default());
        Some((name.trim().to_owned(), (numbers.next()?, numbers.nth(7)?)))
    };
    table.lines().filter_map(link).collect()
}

/// Sums the bytes received and sent on external interfaces.
fn traffic(links: &InterfaceCounters) -> (u64, u64) {
    let outer = links.iter().filter(|(name, _)| !INTERNAL_INTERFACE_PREFIXES.iter().any(|inner| name.starts_with(inner)));
    outer.fold((0, 0), |(received, sent), (_, (more, out))| (received + more, sent + out))
}

/// Sums the bytes read and written from `/proc/diskstats`. Partitions, which are listed after their
/// disk, are skipped because the disk's counters already include them.
fn disks(table: &str) -> (u64, u64) {
    let (mut disk, mut sum) = ("", (0, 0));
    for line in table.lines() {
        let words: Vec<&str> = line.split_whitespace().collect();
        let [_, _, name, _, _, read, _, _, _, written, ..] = words.as_slice() else { continue };
        if is_partition(name, disk) || VIRTUAL_DISK_PREFIXES.iter().any(|layered| name.starts_with(layered)) {
            continue;
        }
        disk = name;
        let bytes = |sectors: &str| sectors.parse::<u64>().unwrap_or_default().saturating_mul(SECTOR_BYTES);
        sum = (sum.0 + bytes(read), sum.1 + bytes(written));
    }
    sum
}

/// Returns whether `name` is a partition of `disk`, as `sda1` is of `sda` and `nvme0n1p1` of
/// `nvme0n1`.
fn is_partition(name: &str, disk: &str) -> bool {
    let rest = name.strip_prefix(disk).filter(|rest| !disk.is_empty() && !rest.is_empty());
    rest.is_some_and(|rest| rest.strip_prefix('p').unwrap_or(rest).chars().all(|character| character.is_ascii_digit()))
}

/// Parses the number of processes and threads from `/proc/loadavg`, such as
/// `0.20 0.18 0.12 1/234 5678`.
fn thread_count(line: &str) -> u64 {
    line.split(['/', ' ']).nth(4).and_then(|count| count.parse().ok()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_traffic_excludes_loopback_and_container_interfaces() {
        let table = "Inter-|   Receive                                                |  Transmit\n \
                     face |bytes    packets errs drop fifo frame compressed multicast|bytes    packets errs drop fifo colls carrier compressed\n    \
                     lo:     999       9    0    0    0     0          0         0      999       9    0    0    0     0       0          0\n  \
                     eth0:     100       2    0    0    0     0          0         0       30       1    0    0    0     0       0          0\n\
                     clua1b2c7:   70       2    0    0    0     0          0         0       80       1    0    0    0     0       0          0\n  \
                     eth1:5       2    0    0    0     0          0         0        6       1    0    0    0     0       0          0\n";
        let links = parse_net_dev(table);
        assert_eq!((traffic(&links), links["clua1b2c7"]), ((105, 36), (70, 80)));
    }

    #[test]
    fn disk_io_excludes_partitions_and_virtual_devices() {
        let table = "   7       0 loop0 9 0 90 0 9 0 90 0 0 0 0\n   8       0 sda 4 0 10 0 5 0 20 0 0 0 0\n   8       1 sda1 4 0 10 0 5 0 20 0 0 0 0\n \
                       65     160 sdaa 1 0 1 0 1 0 1 0 0 0 0\n 259       0 nvme0n1 1 0 2 0 1 0 3 0 0 0 0\n 259       1 nvme0n1p1 1 0 2 0 1 0 3 0 0 0 0\n \
                     253       0 dm-0 1 0 10 0 1 0 10 0 0 0 0\n";
        assert_eq!(disks(table), (13 * SECTOR_BYTES, 24 * SECTOR_BYTES));
    }

    #[test]
    fn the_host_thread_count_and_disk_space_are_read() {
        assert_eq!(thread_count("0.20 0.18 0.12 1/234 5678\n"), 234);
        let (used, size) = disk_space(Path::new("/"));
        assert!(used <= size && size > 0);
    }
}
