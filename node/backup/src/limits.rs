//! Limits the resources of the backup process, so that it cannot harm the host's services.

use std::io;
use std::path::Path;

use cluster_backup_host::protocol::MEMORY_LIMIT_BYTES;
use rustix::process::{Resource, Rlimit, setpriority_process, setrlimit};
use rustix::thread::{CpuSet, gettid, sched_getaffinity, sched_setaffinity};

/// The most CPUs that the process uses. rustic starts threads with large buffers for each CPU.
pub(crate) const MAX_CPUS: usize = 4;
/// The number of threads for work that also waits for I/O. In a restore, each holds one pack in memory.
const WORKER_THREADS: usize = 5;
/// The nice value, from which the kernel also derives a low I/O priority. With the highest value, a
/// backup on a busy host takes so long that the data changes faster than it is copied.
const LOW_PRIORITY: i32 = 10;

/// Applies the limits to this process. It must not have started any thread yet.
pub(crate) fn apply() -> io::Result<()> {
    setrlimit(Resource::Data, Rlimit { current: Some(MEMORY_LIMIT_BYTES), maximum: Some(MEMORY_LIMIT_BYTES) })?;
    // A core dump would contain keys.
    setrlimit(Resource::Core, Rlimit { current: Some(0), maximum: Some(0) })?;
    // The following limits are best effort, because a host may forbid them.
    let _ = std::fs::write("/proc/self/oom_score_adj", "500");
    if let Ok(allowed) = sched_getaffinity(None) {
        let mut chosen = CpuSet::new();
        (0..CpuSet::MAX_CPU).rev().filter(|cpu| allowed.is_set(*cpu)).take(MAX_CPUS).for_each(|cpu| chosen.set(cpu));
        let _ = sched_setaffinity(None, &chosen);
    }
    Ok(())
}

/// Runs `work` on a thread with low CPU and I/O priority, which the threads that it starts inherit.
/// The calling thread keeps its priority, for the work that containers wait for.
pub(crate) fn in_background<T: Send>(work: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
    std::thread::scope(|scope| {
        let thread = scope.spawn(|| {
            setpriority_process(Some(gettid()), LOW_PRIORITY)?;
            work()
        });
        thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}

/// Calls `work` for each item on several threads, and stops at the first error.
pub(crate) fn in_parallel<T: Sync>(items: &[T], work: impl Fn(&T) -> io::Result<()> + Sync) -> io::Result<()> {
    use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
    let next = AtomicUsize::new(0);
    let take = || std::iter::from_fn(|| items.get(next.fetch_add(1, Relaxed)));
    let run = || take().try_for_each(&work).inspect_err(|_| next.store(items.len(), Relaxed));
    std::thread::scope(|scope| {
        let others: Vec<_> = (1..WORKER_THREADS.min(items.len())).map(|_| scope.spawn(run)).collect();
        let own = run();
        others.into_iter().map(|thread| thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))).fold(own, Result::and)
    })
}

/// Fails if writing `bytes` below `directory` would leave too little space for the daemon and the
/// containers.
pub(crate) fn check_space(directory: &Path, bytes: u64) -> io::Result<()> {
    if bytes <= cluster_backup_store::spare_bytes(directory)? {
        return Ok(());
    }
    Err(io::Error::new(io::ErrorKind::StorageFull, "the disk of the data directory is nearly full"))
}
