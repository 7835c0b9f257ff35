//! Wrappers for the unsafe process and signal operations that the shim needs, each with its safety
//! argument.

use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd as _, BorrowedFd};

use nix::sched::CloneFlags;
use nix::sys::signal::{SaFlags, SigAction, SigHandler, SigSet, Signal, sigaction};
use nix::unistd::{ForkResult, Pid, fork};

/// Fails if the process has more than one thread, because forked children could inherit locks that
/// are never released.
pub(super) fn require_single_thread() -> io::Result<()> {
    let threads = std::fs::read_dir("/proc/self/task")?.count();
    if threads == 1 {
        return Ok(());
    }
    Err(io::Error::other(format!("the shim must run before any thread is spawned, but the process has {threads} threads")))
}

/// Forks a child that runs `body` and exits with its result. The caller must be single-threaded.
/// [`require_single_thread`] checks this once, and the shim never spawns a thread.
pub(super) fn child(body: impl FnOnce() -> i32) -> io::Result<Pid> {
    // SAFETY: this process has one thread, so the child's memory is a consistent copy and no lock
    // in it is held.
    #[expect(unsafe_code, reason = "fork has no safe wrapper")]
    match unsafe { fork() }? {
        ForkResult::Parent { child } => Ok(child),
        ForkResult::Child => run_and_exit(body),
    }
}

/// Runs `body` and exits with its result. Panics are caught so that they do not unwind into the
/// parent's code.
pub(super) fn run_and_exit(body: impl FnOnce() -> i32) -> ! {
    exit_now(std::panic::catch_unwind(std::panic::AssertUnwindSafe(body)).unwrap_or(70))
}

/// The arguments of `clone3` (`struct clone_args`).
#[repr(C)]
#[derive(Default)]
struct CloneArgs {
    flags: u64,
    ids: [u64; 3],
    exit_signal: u64,
    stack_and_more: [u64; 5],
    group: u64,
}

/// Creates the child in the cgroup given by `CloneArgs::group`.
const CLONE_INTO_CGROUP: u64 = 1 << 33;

/// Forks into new namespaces and optionally into a v2 cgroup. Returns the child's PID in the
/// parent, and `None` in the child.
pub(super) fn fork_into(namespaces: CloneFlags, group: Option<&File>) -> io::Result<Option<Pid>> {
    let (flags, exit_signal) = (u64::from(namespaces.bits().cast_unsigned()), u64::from(libc::SIGCHLD.cast_unsigned()));
    // SAFETY: as for `child`. No stack is passed, so the child continues on a copy of this one.
    #[expect(unsafe_code, reason = "libc's fork takes no clone flags")]
    let result = unsafe {
        match group.map(|group| u64::from(group.as_raw_fd().cast_unsigned())) {
            Some(group) => {
                let birth = CloneArgs { flags: flags | CLONE_INTO_CGROUP, exit_signal, group, ..CloneArgs::default() };
                libc::syscall(libc::SYS_clone3, &raw const birth, size_of::<CloneArgs>())
            }
            None => libc::syscall(libc::SYS_clone, flags | exit_signal, 0, 0, 0, 0),
        }
    };
    match i32::try_from(result) {
        Ok(0) => Ok(None),
        Ok(child @ 1..) => Ok(Some(Pid::from_raw(child))),
        _ => Err(io::Error::last_os_error()),
    }
}

/// Like [`child`], for a body that calls `exec`. The child shares this process's memory until then,
/// which avoids copying it.
pub(super) fn vfork_for_exec(body: impl Fn() -> i32) -> io::Result<Pid> {
    let mut stack = [0; 64 << 10];
    let flags = CloneFlags::CLONE_VM | CloneFlags::CLONE_VFORK;
    // SAFETY: this process has one thread, which is suspended until the child calls `exec` or
    // exits. The body does not recurse, so the stack is more than large enough.
    #[expect(unsafe_code, reason = "clone has no safe wrapper")]
    Ok(unsafe { nix::sched::clone(Box::new(|| run_and_exit(&body)), &mut stack, flags, Some(libc::SIGCHLD)) }?)
}

/// Closes all descriptors except the standard streams and `kept`. The caller must never return to
/// code that owns the closed descriptors.
pub(super) fn close_all_except(kept: &[BorrowedFd<'_>]) -> io::Result<()> {
    let mut kept: Vec<u32> = kept.iter().map(|fd| fd.as_raw_fd().cast_unsigned()).chain([2, u32::MAX]).collect();
    kept.sort_unstable();
    for (first, last) in kept.windows(2).map(|pair| (pair[0] + 1, pair[1] - 1)).filter(|(first, last)| first <= last) {
        // SAFETY: none of these descriptors is used again.
        #[expect(unsafe_code, reason = "descriptors are closed while other values still own them")]
        if unsafe { libc::syscall(libc::SYS_close_range, first, last, 0) } != 0 {
            return Err(io::Error::last_os_error());
        }
    }
    Ok(())
}

/// Exits without running the exit handlers inherited from the parent.
pub(super) fn exit_now(code: i32) -> ! {
    // SAFETY: `_exit` takes any number and does not return.
    #[expect(unsafe_code, reason = "_exit has no safe wrapper")]
    unsafe {
        libc::_exit(code)
    }
}

/// Ignores SIGCHLD, so that the kernel reaps children automatically.
pub(super) fn ignore_children() -> io::Result<()> {
    set_signal(Signal::SIGCHLD, SigHandler::SigIgn)
}

/// Restores a signal's default disposition.
pub(super) fn default_signal(signal: Signal) -> io::Result<()> {
    set_signal(signal, SigHandler::SigDfl)
}

/// Restores the default disposition of every signal. An agent started in the background by a script
/// ignores some signals, and that is inherited across `exec`.
pub(super) fn default_signals() {
    // The kernel's `sigaction` for `SIG_DFL`, with no flags and an empty mask.
    let default = [0_u64; 4];
    for number in 1..=64 {
        // SAFETY: the action outlives the call and has no handler function. The kernel rejects
        // SIGKILL and SIGSTOP.
        #[expect(unsafe_code, reason = "libc's sigaction rejects its internal signals, which its `posix_spawn` leaves ignored")]
        unsafe {
            libc::syscall(libc::SYS_rt_sigaction, number, &raw const default, 0, size_of::<u64>())
        };
    }
}

fn set_signal(signal: Signal, handler: SigHandler) -> io::Result<()> {
    let action = SigAction::new(handler, SaFlags::empty(), SigSet::empty());
    // SAFETY: only `SIG_IGN` and `SIG_DFL` are passed, so no handler function runs.
    #[expect(unsafe_code, reason = "sigaction has no safe wrapper")]
    unsafe { sigaction(signal, &action) }?;
    Ok(())
}

/// Waits for one of the blocked signals and returns its number. Unlike nix's `SigSet::wait`, this
/// supports real-time signals.
pub(super) fn wait_for_signal(blocked: &SigSet) -> i32 {
    let mut number = 0;
    // SAFETY: both pointers refer to live values of the right type.
    #[expect(unsafe_code, reason = "no safe wrapper of sigwait supports real-time signals")]
    unsafe {
        libc::sigwait(blocked.as_ref(), &raw mut number)
    };
    number
}

/// Sends a signal by number, including real-time signals.
pub(super) fn send_signal(pid: Pid, number: i32) {
    // SAFETY: `kill` accepts any integer arguments.
    #[expect(unsafe_code, reason = "no safe wrapper of kill supports real-time signals")]
    unsafe {
        libc::kill(pid.as_raw(), number)
    };
}
