//! Synthetic resource usage for fake containers: a fixed amount of memory, and a constant CPU share
//! derived from the task ID.

use cluster_types::TaskId;

use cluster_runtime::usage::{Counters, Usage, now_ns};

/// The memory usage of each container.
const CONTAINER_MEMORY_BYTES: u64 = 16 << 20;
/// The size of the host's disk.
const DISK_BYTES: u64 = 100 << 30;

/// Returns a usage sample for these containers on an otherwise idle host.
pub(crate) fn of(tasks: &[TaskId]) -> Usage {
    let at_ns = now_ns();
    let containers: Vec<(TaskId, Counters)> = tasks.iter().map(|task| (*task, counters(*task, at_ns))).collect();
    let mut host = Counters { at_ns, ..Counters::default() };
    for (_, counters) in &containers {
        host.cpu_ns = host.cpu_ns.wrapping_add(counters.cpu_ns);
        host.memory += counters.memory;
        host.processes += counters.processes;
    }
    Usage { host, disk: (host.memory, DISK_BYTES), headroom: None, containers }
}

/// Returns the counters of a container, which uses up to a tenth of a CPU.
fn counters(task: TaskId, at_ns: u64) -> Counters {
    let thousandths = u64::try_from(task.bits() % 100).unwrap_or_default();
    let moved = at_ns / 1_000_000_000;
    let cpu_ns = at_ns / 1_000 * thousandths;
    Counters { at_ns, cpu_ns, memory: CONTAINER_MEMORY_BYTES, processes: 1, received: moved, sent: moved, read: 0, written: moved }
}
