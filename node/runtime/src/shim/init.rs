//! PID 1 of a container, and the last steps before its program. The launcher calls this inside the finished container.
//!
//! As init it runs the program as its child, passes every signal on to it, reaps whatever is orphaned, and ends with the program's code:
//! the kernel then kills what is left. Otherwise the program becomes PID 1 itself.

use std::os::fd::{AsFd as _, OwnedFd};

use nix::sys::signal::{SigSet, Signal};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::Pid;

use super::launch::LaunchError;
use super::{credentials, fork, program, slim, stdio};
use crate::spec::Process;

/// Exit code when the container could not be made what it has to be, as docker uses it.
pub(crate) const NOT_STARTED: i32 = 128;

/// Runs the program. `keeper` hears why it did not start; through `console` its terminal is handed out, if it has one.
pub(super) fn run(process: &Process, as_init: bool, keeper: &OwnedFd, console: Option<&OwnedFd>) -> i32 {
    let terminal = match console.map(|console| stdio::make_terminal(console, process.uid)).transpose() {
        Ok(terminal) => terminal,
        Err(error) => return report(keeper, format!("cannot make its terminal: {error}"), NOT_STARTED),
    };
    // Before any path of the user's is followed: each descriptor of the host is a way there through `/proc` (CVE-2024-21626).
    let kept: Vec<_> = std::iter::once(keeper).chain(&terminal).map(|kept| kept.as_fd()).collect();
    if let Err(error) = fork::close_all_but(&kept).and_then(|()| credentials::apply(process)) {
        return report(keeper, format!("cannot give the process its user and privileges: {error}"), NOT_STARTED);
    }
    let execute = || execute(process, terminal.as_ref(), keeper);
    if !as_init {
        return execute();
    }
    // What `ps` in the container shows.
    let _ = nix::sys::prctl::set_name(c"init");
    let all = SigSet::all();
    match all.thread_block().map_err(Into::into).and_then(|()| fork::to_execute(execute)) {
        Ok(program) => attend(program, all),
        Err(error) => report(keeper, format!("cannot fork: {error}"), NOT_STARTED),
    }
}

/// Becomes the program.
fn execute(process: &Process, terminal: Option<&OwnedFd>, keeper: &OwnedFd) -> i32 {
    if let Some(Err(error)) = terminal.map(stdio::enter_terminal) {
        return report(keeper, format!("cannot use its terminal: {error}"), NOT_STARTED);
    }
    // Rust ignores SIGPIPE, the keeper blocks SIGCHLD, the init blocks all: the program starts with none of that.
    fork::default_signals();
    let _ = SigSet::empty().thread_set_mask();
    let failure = program::execute(&process.args, &process.env);
    report(keeper, failure.reason, failure.code)
}

fn report(keeper: &OwnedFd, reason: String, code: i32) -> i32 {
    LaunchError::Rejected(reason).tell(keeper);
    code
}

/// The life of the init: system calls only. It holds no memory but its stack, for there is one in every container.
fn attend(program: Pid, all: SigSet) -> ! {
    // The end of its socket tells the keeper that the program runs. The streams stay: a keeper that takes over finds the log's pipes here.
    let _ = fork::close_all_but(&[]);
    slim::slim_without_heap(|| {
        loop {
            match fork::wait_for_signal(&all) {
                number if number == Signal::SIGCHLD as i32 => {
                    if let Some(code) = reap(program) {
                        fork::exit_now(code);
                    }
                }
                number => fork::send(program, number),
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
