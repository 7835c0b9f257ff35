//! What a host and its containers use, as the kernel counts it. Read when somebody asks and never else; no process is started.
//!
//! Counters only grow, but for memory and processes: what was used between two readings is their difference. Whoever asks makes shares of it.

mod group;
mod machine;
mod text;

use std::path::Path;
use std::sync::LazyLock;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use cluster_types::TaskId;

use crate::cgroup::{Layout, ROOT};
use group::Group;
use machine::Links;
use text::Texts;

/// What something has used since it began, and holds now.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Counters {
    /// When it was read, by a clock that never jumps, in nanoseconds.
    pub at_ns: u64,
    /// Time of processors, in nanoseconds.
    pub cpu_ns: u64,
    /// Bytes of memory that cannot simply be given back: caches of files that nobody uses are not in it, as docker has it.
    pub memory: u64,
    /// Processes and threads.
    pub processes: u64,
    /// Bytes that came over the network.
    pub received: u64,
    /// Bytes that went over the network.
    pub sent: u64,
    /// Bytes read from disks.
    pub read: u64,
    /// Bytes written to disks.
    pub written: u64,
}

/// One reading of a host.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Usage {
    /// The machine as a whole.
    pub host: Counters,
    /// Bytes in use of the file system that holds images and containers, and its size.
    pub disk: (u64, u64),
    /// The containers that run.
    pub containers: Vec<(TaskId, Counters)>,
}

/// How much is in a volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct VolumeSize {
    /// What it takes on the disk.
    pub bytes: u64,
    /// Counting took too long: it has more.
    pub is_partial: bool,
}

/// Where the counters of one container are.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Place {
    pub(crate) task: TaskId,
    /// Its control group.
    pub(crate) group: String,
    /// The host's end of its link; none where it has no link of its own.
    pub(crate) link: Option<String>,
}

/// Reads everything. It takes some microseconds for each container, in which the thread waits for the kernel.
pub(crate) fn read(layout: &Layout, data_dir: &Path, places: &[Place]) -> Usage {
    let mut texts = Texts::default();
    let links = machine::links(texts.read("/proc/self/net/dev"));
    let containers = places.iter().map(|place| (place.task, container(layout, place, &links, &mut texts))).collect();
    Usage { host: machine::read(layout, &links, &mut texts), disk: machine::space(data_dir), containers }
}

fn container(layout: &Layout, place: &Place, links: &Links, texts: &mut Texts) -> Counters {
    // What comes out of the host's end has gone into the container's.
    let (sent, received) = place.link.as_ref().and_then(|link| links.get(link)).copied().unwrap_or_default();
    Counters { received, sent, ..Group { root: Path::new(ROOT), layout, name: &place.group, texts }.read() }
}

/// The wall clock of the moment when this was asked first, and the time since: nobody can set it back, and readings of a daemon that was started
/// anew are later than those before.
pub fn now_ns() -> u64 {
    static BEGUN: LazyLock<(Instant, Duration)> =
        LazyLock::new(|| (Instant::now(), SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()));
    let (begun, wall) = *BEGUN;
    u64::try_from((wall + begun.elapsed()).as_nanos()).unwrap_or(u64::MAX)
}
