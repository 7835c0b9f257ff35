//! What fake containers use: each always the same share of a processor, told by its task, and so much memory.

use cluster_types::TaskId;

use cluster_runtime::usage::{Counters, Usage, now_ns};

/// Bytes of memory of each.
const MEMORY: u64 = 16 << 20;
/// Bytes of the machine's disk.
const DISK: u64 = 100 << 30;

/// A reading of these containers, and of a machine that does nothing else.
pub(crate) fn of(tasks: &[TaskId]) -> Usage {
    let at_ns = now_ns();
    let containers: Vec<(TaskId, Counters)> = tasks.iter().map(|task| (*task, counters(*task, at_ns))).collect();
    let mut host = Counters { at_ns, ..Counters::default() };
    for (_, counters) in &containers {
        host.cpu_ns += counters.cpu_ns;
        host.memory += counters.memory;
        host.processes += counters.processes;
    }
    Usage { host, disk: (host.memory, DISK), containers }
}

/// Up to a tenth of a processor.
fn counters(task: TaskId, at_ns: u64) -> Counters {
    let thousandths = u64::try_from(task.bits() % 100).unwrap_or_default();
    let moved = at_ns / 1_000_000_000;
    let cpu_ns = at_ns / 1_000 * thousandths;
    Counters { at_ns, cpu_ns, memory: MEMORY, processes: 1, received: moved, sent: moved, read: 0, written: moved }
}
