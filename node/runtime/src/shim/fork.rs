//! The few operations on processes that the compiler cannot check, each with the reason why it is sound here.

use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd as _, BorrowedFd};

use nix::sched::CloneFlags;
use nix::sys::signal::{SaFlags, SigAction, SigHandler, SigSet, Signal, sigaction};
use nix::unistd::{ForkResult, Pid, fork};

/// Refuses to go on in a process with several threads: its forks would inherit locks that nobody will open.
pub(super) fn require_single_thread() -> io::Result<()> {
    let threads = std::fs::read_dir("/proc/self/task")?.count();
    if threads == 1 {
        return Ok(());
    }
    Err(io::Error::other(format!("the shim must run before any thread is made, but there are {threads}")))
}

/// Runs `body` in a child process and ends that with its result. The caller must have a single thread (checked once by
/// [`require_single_thread`]; nothing in this module tree makes another).
pub(super) fn child(body: impl FnOnce() -> i32) -> io::Result<Pid> {
    // SAFETY: this process has one thread, so the child's memory is a consistent copy and no lock in it is held.
    #[expect(unsafe_code, reason = "fork has no safe form")]
    match unsafe { fork() }? {
        ForkResult::Parent { child } => Ok(child),
        ForkResult::Child => end_with(body),
    }
}

/// Ends a forked process with a result. No panic goes on into what its parent was doing.
pub(super) fn end_with(body: impl FnOnce() -> i32) -> ! {
    exit_now(std::panic::catch_unwind(std::panic::AssertUnwindSafe(body)).unwrap_or(70))
}

/// What `clone3` is told (`struct clone_args`).
#[repr(C)]
#[derive(Default)]
struct Birth {
    flags: u64,
    ids: [u64; 3],
    exit_signal: u64,
    stack_and_more: [u64; 5],
    group: u64,
}

/// `CLONE_INTO_CGROUP`.
const INTO_GROUP: u64 = 1 << 33;

/// Forks into new namespaces, and into a group of the unified tree. The result is the child, or none in the child.
pub(super) fn split(namespaces: CloneFlags, group: Option<&File>) -> io::Result<Option<Pid>> {
    let (flags, exit_signal) = (u64::from(namespaces.bits().cast_unsigned()), u64::from(libc::SIGCHLD.cast_unsigned()));
    // SAFETY: as for `child`. Without a stack of its own the child goes on with a copy of this one.
    #[expect(unsafe_code, reason = "the C library's fork takes no flags")]
    let result = unsafe {
        match group.map(|group| u64::from(group.as_raw_fd().cast_unsigned())) {
            Some(group) => {
                let birth = Birth { flags: flags | INTO_GROUP, exit_signal, group, ..Birth::default() };
                libc::syscall(libc::SYS_clone3, &raw const birth, size_of::<Birth>())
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

/// As [`child`], for a body that executes a program. The child borrows this process's memory until then, so none is copied and thrown away.
pub(super) fn to_execute(body: impl Fn() -> i32) -> io::Result<Pid> {
    let mut stack = [0; 64 << 10];
    let flags = CloneFlags::CLONE_VM | CloneFlags::CLONE_VFORK;
    // SAFETY: this process has one thread, which stands still until the child has executed or ended. The body does not recurse, so the stack is
    // far more than it needs.
    #[expect(unsafe_code, reason = "clone has no safe form")]
    Ok(unsafe { nix::sched::clone(Box::new(|| end_with(&body)), &mut stack, flags, Some(libc::SIGCHLD)) }?)
}

/// Closes all descriptors but the standard streams and these. Only for a process that never returns to their owners.
pub(super) fn close_all_but(kept: &[BorrowedFd<'_>]) -> io::Result<()> {
    let mut kept: Vec<u32> = kept.iter().map(|fd| fd.as_raw_fd().cast_unsigned()).chain([2, u32::MAX]).collect();
    kept.sort_unstable();
    for (first, last) in kept.windows(2).map(|pair| (pair[0] + 1, pair[1] - 1)).filter(|(first, last)| first <= last) {
        // SAFETY: none of them is used from here on.
        #[expect(unsafe_code, reason = "descriptors are closed behind the backs of their owners")]
        if unsafe { libc::syscall(libc::SYS_close_range, first, last, 0) } != 0 {
            return Err(io::Error::last_os_error());
        }
    }
    Ok(())
}

/// Ends this process without running what the parent registered for its exit.
pub(super) fn exit_now(code: i32) -> ! {
    // SAFETY: `_exit` takes any number and does not return.
    #[expect(unsafe_code, reason = "_exit has no safe form")]
    unsafe {
        libc::_exit(code)
    }
}

/// Children are reaped by the kernel.
pub(super) fn ignore_children() -> io::Result<()> {
    set_signal(Signal::SIGCHLD, SigHandler::SigIgn)
}

/// Gives a signal its default effect.
pub(super) fn default_signal(signal: Signal) -> io::Result<()> {
    set_signal(signal, SigHandler::SigDfl)
}

/// Gives every signal its default effect: an agent that was started in the background of a script ignores some, and what is ignored stays
/// so in every program that comes after.
pub(super) fn default_signals() {
    // What the kernel takes for the default effect, without flags or mask.
    let default = [0_u64; 4];
    for number in 1..=64 {
        // SAFETY: the action outlives the call, and names no code of ours. The two signals that cannot be set are refused.
        #[expect(
            unsafe_code,
            reason = "the C library refuses the signals that it keeps for itself, and its `posix_spawn` leaves them ignored"
        )]
        unsafe {
            libc::syscall(libc::SYS_rt_sigaction, number, &raw const default, 0, size_of::<u64>())
        };
    }
}

fn set_signal(signal: Signal, handler: SigHandler) -> io::Result<()> {
    let action = SigAction::new(handler, SaFlags::empty(), SigSet::empty());
    // SAFETY: only `SIG_IGN` and `SIG_DFL` are passed, no code of ours runs in a handler.
    #[expect(unsafe_code, reason = "sigaction has no safe form")]
    unsafe { sigaction(signal, &action) }?;
    Ok(())
}

/// Waits for one of the blocked signals and gives its number (real-time signals included, which nix's `SigSet::wait` cannot name).
pub(super) fn wait_for_signal(blocked: &SigSet) -> i32 {
    let mut number = 0;
    // SAFETY: both pointers are to live values of the right type.
    #[expect(unsafe_code, reason = "sigwait has no form that knows real-time signals")]
    unsafe {
        libc::sigwait(blocked.as_ref(), &raw mut number)
    };
    number
}

/// Sends a signal by number, real-time signals included.
pub(super) fn send(pid: Pid, number: i32) {
    // SAFETY: `kill` takes any numbers.
    #[expect(unsafe_code, reason = "kill has no form that knows real-time signals")]
    unsafe {
        libc::kill(pid.as_raw(), number)
    };
}
