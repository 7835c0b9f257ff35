//! Reads the resource usage of the host and its containers from kernel counters. Reading happens
//! only on request and starts no processes.
//!
//! All counters are cumulative, except for memory and processes. The client computes rates and
//! percentages from two samples.

mod group;
mod host;
mod kernel_files;

pub(crate) use self::host::is_full;

use std::path::Path;
use std::sync::LazyLock;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use cluster_types::TaskId;

use crate::cgroup::{Layout, ROOT};
use group::CgroupReader;
use host::InterfaceCounters;
use kernel_files::ReadBuffer;

/// The resource counters of a container or host.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Counters {
    /// The time of the sample in nanoseconds, on a monotonic clock.
    pub at_ns: u64,
    /// The total CPU time in nanoseconds.
    pub cpu_ns: u64,
    /// The memory in use, in bytes. As in Docker, inactive file cache is excluded.
    pub memory: u64,
    /// The number of processes and threads.
    pub processes: u64,
    /// The bytes received from the network.
    pub received: u64,
    /// The bytes sent to the network.
    pub sent: u64,
    /// Bytes read from disks.
    pub read: u64,
    /// Bytes written to disks.
    pub written: u64,
}

/// One usage sample of a host and its containers.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Usage {
    /// The counters of the whole host.
    pub host: Counters,
    /// The used and total bytes of the file system that holds images and containers.
    pub disk: (u64, u64),
    /// What is left of that file system.
    pub headroom: Option<DiskHeadroom>,
    /// The counters of each running container.
    pub containers: Vec<(TaskId, Counters)>,
}

/// The free space and the inodes of a file system.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DiskHeadroom {
    /// The free bytes, without those that are reserved for root.
    pub available: u64,
    /// The number of inodes in use.
    pub inodes_used: u64,
    /// The total number of inodes, or 0 if it is not fixed.
    pub inodes: u64,
}

/// The size of a volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct VolumeSize {
    /// The disk usage in bytes.
    pub bytes: u64,
    /// Whether the measurement timed out, so that `bytes` is a lower bound.
    pub is_partial: bool,
}

/// Identifies the cgroup and interface that hold a container's counters.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct UsageSource {
    pub(crate) task: TaskId,
    /// The container's cgroup.
    pub(crate) group: String,
    /// The host side of the container's veth pair, if it has its own interface.
    pub(crate) link: Option<String>,
}

/// Takes a sample, which describes the fuller of the disks of two directories. This blocks for a few
/// microseconds per container.
pub(crate) fn read(layout: &Layout, [data, volumes]: [&Path; 2], places: &[UsageSource]) -> Usage {
    let percent = |directory| Some(host::disk_space(directory)).and_then(|(used, size)| used.saturating_mul(100).checked_div(size));
    let data_dir = if percent(volumes) > percent(data) { volumes } else { data };
    let mut texts = ReadBuffer::default();
    let links = host::parse_net_dev(texts.read("/proc/self/net/dev"));
    let containers = places.iter().map(|place| (place.task, container(layout, place, &links, &mut texts))).collect();
    Usage {
        host: host::read(layout, &links, &mut texts),
        disk: host::disk_space(data_dir),
        headroom: host::disk_headroom(data_dir),
        containers,
    }
}

/// Returns the CPU time that a cgroup has used.
pub(crate) fn cpu_time(layout: &Layout, name: &str) -> std::time::Duration {
    std::time::Duration::from_nanos(CgroupReader { root: Path::new(ROOT), layout, name, texts: &mut ReadBuffer::default() }.read().cpu_ns)
}

fn container(layout: &Layout, place: &UsageSource, links: &InterfaceCounters, texts: &mut ReadBuffer) -> Counters {
    // The directions are swapped, because data sent by the host side of the veth pair is received
    // by the container.
    let (sent, received) = place.link.as_ref().and_then(|link| links.get(link)).copied().unwrap_or_default();
    Counters { received, sent, ..CgroupReader { root: Path::new(ROOT), layout, name: &place.group, texts }.read() }
}

/// Returns a monotonic time anchored to the wall clock at the first call. It never goes back, and
/// samples from a restarted daemon are later than earlier ones.
pub fn now_ns() -> u64 {
    static BEGUN: LazyLock<(Instant, Duration)> =
        LazyLock::new(|| (Instant::now(), SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()));
    let (begun, wall) = *BEGUN;
    u64::try_from((wall + begun.elapsed()).as_nanos()).unwrap_or(u64::MAX)
}
