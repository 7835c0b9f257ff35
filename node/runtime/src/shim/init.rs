//! The container's PID 1 and the last steps before its command runs. The launcher calls this inside
//! the finished container.
//!
//! In init mode, PID 1 runs the command as its child, forwards all signals to it, reaps orphans,
//! and exits with the command's exit code. The kernel then kills the remaining processes. Otherwise
//! the command itself becomes PID 1.

use std::io;
use std::os::fd::{AsFd as _, OwnedFd};

use nix::sys::signal::{SigSet, Signal};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::{Pid, setpgid};

use super::confinement::PendingConfinement;
use super::launch::LaunchError;
use super::{credentials, fork, program, stdio, trim_memory};
use crate::spec::{Init, Process};

/// The exit code when the container could not be set up, as in Docker.
pub(crate) const START_FAILED_EXIT_CODE: i32 = 128;

/// Runs the command. Start errors are reported on the monitor's socket `monitor`. If the container
/// has a terminal, its master side is sent through `console`.
pub(super) fn run(
    process: &Process,
    confinement: PendingConfinement,
    init: Option<Init>,
    monitor: &OwnedFd,
    console: Option<&OwnedFd>,
) -> i32 {
    let terminal = match console.map(|console| stdio::create_terminal(console, process.uid)).transpose() {
        Ok(terminal) => terminal,
        Err(error) => return report(monitor, format!("cannot create the container's terminal: {error}"), START_FAILED_EXIT_CODE),
    };
    // Close descriptors before following any user-supplied path, because each host descriptor is an
    // escape route through `/proc` (CVE-2024-21626).
    let kept: Vec<_> = std::iter::once(monitor).chain(&terminal).map(|kept| kept.as_fd()).chain(confinement.descriptors()).collect();
    if let Err(error) = fork::close_all_except(&kept).and_then(|()| confinement.apply(|| credentials::apply(process))) {
        return report(monitor, format!("cannot set the user and privileges of the container's process: {error}"), START_FAILED_EXIT_CODE);
    }
    let execute = || execute(process, init, terminal.as_ref(), monitor);
    let Some(init) = init else { return execute() };
    if let Some(Err(error)) = terminal.as_ref().filter(|_| init == Init::Docker).map(rustix::process::ioctl_tiocsctty) {
        return report(monitor, format!("cannot set the container's controlling terminal: {error}"), START_FAILED_EXIT_CODE);
    }
    // This is the name that `ps` shows in the container.
    let _ = nix::sys::prctl::set_name(if init == Init::Docker { c"docker-init" } else { c"init" });
    let all = SigSet::all();
    match all.thread_block().map_err(Into::into).and_then(|()| fork::vfork_for_exec(execute)) {
        Ok(program) => supervise(program, all),
        Err(error) => report(monitor, format!("cannot fork: {error}"), START_FAILED_EXIT_CODE),
    }
}

/// Executes the command. Returns an exit code only on failure.
fn execute(process: &Process, init: Option<Init>, terminal: Option<&OwnedFd>, monitor: &OwnedFd) -> i32 {
    let entered = if init == Some(Init::Docker) { lead_process_group(terminal) } else { terminal.map_or(Ok(()), stdio::enter_terminal) };
    if let Err(error) = entered {
        return report(monitor, format!("cannot set the container's process group and terminal: {error}"), START_FAILED_EXIT_CODE);
    }
    // Reset signal state: Rust ignores SIGPIPE, the monitor blocks SIGCHLD, and the init blocks all
    // signals.
    fork::default_signals();
    let _ = SigSet::empty().thread_set_mask();
    let failure = program::execute(&process.args, &process.env);
    LaunchError::Rejected(process.without_values(failure.reason)).because(cluster_types::Cause::Executable).report(monitor);
    failure.code
}

/// Creates a process group and puts it in the terminal's foreground. The caller must block SIGTTOU,
/// which a background process gets for that.
fn lead_process_group(terminal: Option<&OwnedFd>) -> io::Result<()> {
    setpgid(Pid::from_raw(0), Pid::from_raw(0))?;
    let Some(terminal) = terminal else { return Ok(()) };
    nix::unistd::tcsetpgrp(terminal, nix::unistd::getpgrp())?;
    stdio::use_as_streams(terminal)
}

fn report(monitor: &OwnedFd, reason: String, code: i32) -> i32 {
    LaunchError::Rejected(reason).report(monitor);
    code
}

/// The init's main loop. Every container has an init, so the loop is kept small: it only makes
/// system calls, which lets it free all memory except its stack.
fn supervise(program: Pid, all: SigSet) -> ! {
    // Closing the socket signals to the monitor that the command is running. The standard streams
    // stay open so that a replacement monitor can find the log pipes.
    let _ = fork::close_all_except(&[]);
    trim_memory::discard_memory_and_run(|| {
        loop {
            match fork::wait_for_signal(&all) {
                number if number == Signal::SIGCHLD as i32 => {
                    if let Some(code) = reap(program) {
                        fork::exit_now(code);
                    }
                }
                number => fork::send_signal(program, number),
            }
        }
    })
}

fn reap(program: Pid) -> Option<i32> {
    let mut code = None;
    loop {
        match waitpid(None, Some(WaitPidFlag::WNOHANG)) {
            Ok(WaitStatus::Exited(pid, status)) if pid == program => code = Some(status),
            Ok(WaitStatus::Signaled(pid, signal, _)) if pid == program => code = Some(128 + signal as i32),
            Ok(WaitStatus::StillAlive) | Err(_) => return code,
            Ok(_) => {}
        }
    }
}
