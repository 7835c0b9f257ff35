//! Runs long computations without holding up the manager's other requests.

use tokio::runtime::{Handle, RuntimeFlavor};

/// Runs `work` on this thread, after handing the thread's other tasks to another one. Validation needs
/// this where it compiles regular expressions, because a request may contain thousands of them.
pub(super) fn run<T>(work: impl FnOnce() -> T) -> T {
    let has_other_threads = Handle::try_current().is_ok_and(|runtime| runtime.runtime_flavor() == RuntimeFlavor::MultiThread);
    if has_other_threads { tokio::task::block_in_place(work) } else { work() }
}
