//! Identifies a process by PID and start time, which makes it safe against PID reuse.

use std::io;
use std::os::fd::{AsRawFd, OwnedFd};

use rustix::process::{Pid, PidfdFlags, pidfd_open};
use serde::{Deserialize, Serialize};

/// Uniquely identifies a process within one boot.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ProcessId {
    /// The PID in the agent's PID namespace.
    pub(crate) pid: i32,
    /// The start time in clock ticks since boot (field 22 of `/proc/PID/stat`).
    pub(crate) started: u64,
}

impl ProcessId {
    /// Identifies the process that currently has this PID.
    pub(crate) fn of(pid: i32) -> io::Result<Self> {
        let (_, started) = stat(pid)?;
        Ok(Self { pid, started })
    }

    /// Returns whether the process is still running. Zombies do not count.
    pub(crate) fn is_alive(self) -> bool {
        stat(self.pid).is_ok_and(|(state, started)| started == self.started && !matches!(state, 'Z' | 'X'))
    }

    /// Returns whether the process is in uninterruptible sleep, where it cannot be killed.
    pub(crate) fn is_stuck(self) -> bool {
        stat(self.pid).is_ok_and(|(state, started)| started == self.started && state == 'D')
    }

    /// Opens a pidfd, which becomes readable when the process exits. Returns `None` if it has
    /// already exited.
    pub(crate) fn open(self) -> Option<OwnedFd> {
        let fd = pidfd_open(Pid::from_raw(self.pid)?, PidfdFlags::empty()).ok()?;
        // Verify the start time after opening. The PID may have been reused before this point, but
        // an open pidfd always refers to the same process.
        self.is_alive().then_some(fd)
    }
}

impl ProcessId {
    /// Sends a signal if the process is still running. A process that reuses the PID is never
    /// signaled.
    pub(crate) fn signal(self, number: i32) {
        let Some(fd) = self.open() else { return };
        // SAFETY: the descriptor is open, and a null `siginfo_t` pointer is allowed.
        #[expect(unsafe_code, reason = "the rustix wrapper does not support real-time signals")]
        unsafe {
            libc::syscall(libc::SYS_pidfd_send_signal, fd.as_raw_fd(), number, std::ptr::null::<libc::siginfo_t>(), 0)
        };
    }
}

/// Returns a process's state letter and start time. The command name can contain any character, so
/// fields are counted from the last parenthesis.
fn stat(pid: i32) -> io::Result<(char, u64)> {
    let text = std::fs::read_to_string(format!("/proc/{pid}/stat"))?;
    let invalid = || io::Error::new(io::ErrorKind::InvalidData, "malformed process status in /proc");
    let (_, fields) = text.rsplit_once(')').ok_or_else(invalid)?;
    let mut fields = fields.split_whitespace();
    let state = fields.next().and_then(|field| field.chars().next()).ok_or_else(invalid)?;
    let started = fields.nth(18).and_then(|field| field.parse().ok()).ok_or_else(invalid)?;
    Ok((state, started))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_is_alive_only_if_its_pid_and_start_time_match() {
        let me = ProcessId::of(std::process::id().cast_signed()).unwrap();
        assert!(me.is_alive() && me.open().is_some());
        assert!(!ProcessId { started: me.started + 1, ..me }.is_alive());
    }
}
