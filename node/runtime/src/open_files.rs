//! Manages the open-file limit (`RLIMIT_NOFILE`). The daemon raises it to serve many clients.
//! Containers keep the original limit, because programs that use `select` break with a high one.

use std::io;
use std::sync::OnceLock;

use rustix::process::{Pid, Resource, Rlimit, getrlimit, prlimit, setrlimit};

/// The limit before it was raised.
static ORIGINAL_LIMIT: OnceLock<Rlimit> = OnceLock::new();

/// Raises the soft limit to the hard limit.
///
/// # Errors
/// Fails if the kernel rejects the change. The limit is then unchanged.
pub fn raise() -> io::Result<()> {
    let given = ORIGINAL_LIMIT.get_or_init(|| getrlimit(Resource::Nofile));
    Ok(setrlimit(Resource::Nofile, Rlimit { current: given.maximum, ..*given })?)
}

/// Restores the original limit for a child process, or for this process before it calls `exec`.
///
/// # Errors
/// Fails if the process does not exist.
pub fn restore(process: u32) -> io::Result<()> {
    let Some(given) = ORIGINAL_LIMIT.get() else { return Ok(()) };
    prlimit(Pid::from_raw(process.cast_signed()), Resource::Nofile, *given)?;
    Ok(())
}
