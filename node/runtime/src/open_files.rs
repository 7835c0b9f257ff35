//! How many files this process may have open. A daemon takes all that it can get, for its clients; containers keep the limit that it was
//! started with, since programs with `select` break on a high one.

use std::io;
use std::sync::OnceLock;

use rustix::process::{Pid, Resource, Rlimit, getrlimit, prlimit, setrlimit};

/// The limit before it was raised.
static GIVEN: OnceLock<Rlimit> = OnceLock::new();

/// Raises the soft limit to the hard one.
///
/// # Errors
/// When the kernel refuses; the limit stays then.
pub fn raise() -> io::Result<()> {
    let given = GIVEN.get_or_init(|| getrlimit(Resource::Nofile));
    Ok(setrlimit(Resource::Nofile, Rlimit { current: given.maximum, ..*given })?)
}

/// Gives a process the limit that this one was started with: a child, or this one before it becomes another program.
///
/// # Errors
/// When there is no such process.
pub fn restore(process: u32) -> io::Result<()> {
    let Some(given) = GIVEN.get() else { return Ok(()) };
    prlimit(Pid::from_raw(process.cast_signed()), Resource::Nofile, *given)?;
    Ok(())
}
