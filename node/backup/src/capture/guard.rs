//! The pause guard: a process that freezes containers, and thaws them again within a limit.
//!
//! It depends on no other process. It thaws the containers when its input has data or ends, which
//! also happens when the backup process dies, and at the latest when the time is up.

use std::io::{self, BufRead as _, Write as _};
use std::os::fd::AsFd as _;
use std::time::{Duration, Instant};

use cluster_backup_host::protocol::encode;
use cluster_runtime::Freezer;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use serde::{Deserialize, Serialize};

const FREEZE_POLL_INTERVAL: Duration = Duration::from_micros(200);

/// The guard's input, as one line.
#[derive(Serialize, Deserialize)]
pub(super) struct Order {
    pub(super) freezers: Vec<Freezer>,
    pub(super) limit: Duration,
}

/// A line of the guard's output.
#[derive(Serialize, Deserialize)]
pub(super) enum Report {
    /// All containers are frozen, for at most this much longer.
    Frozen(Duration),
    /// The containers run again, after a pause of this length. The pause was cut short if there is a
    /// reason.
    Thawed(Duration, Option<String>),
}

/// Runs the guard.
pub(crate) fn guard_main() -> io::Result<()> {
    // Only SIGKILL can end the guard early, and the OOM killer spares it if it may.
    nix::sys::signal::SigSet::all().thread_block()?;
    let _ = std::fs::write("/proc/self/oom_score_adj", "-1000");
    let mut line = String::new();
    io::stdin().lock().read_line(&mut line)?;
    let order: Order = serde_json::from_str(&line)?;
    let start = Instant::now();
    // The rest of the limit allows for the time that the guard needs to wake up and to thaw.
    let held = hold(&order.freezers, start + order.limit.mul_f32(0.95));
    thaw(&order.freezers);
    report(&Report::Thawed(start.elapsed(), held.err().map(|error| error.to_string())))
}

/// Freezes the containers, and waits for the backup process to finish its copy.
fn hold(freezers: &[Freezer], deadline: Instant) -> io::Result<()> {
    let failed = || crate::context("a container cannot be paused");
    let are_frozen = || freezers.iter().try_fold(true, |all, freezer| Ok::<_, io::Error>(all && freezer.is_frozen()?)).map_err(failed());
    let remaining = || deadline.saturating_duration_since(Instant::now());
    freezers.iter().try_for_each(|freezer| freezer.set_frozen(true)).map_err(failed())?;
    while !are_frozen()? {
        if remaining().is_zero() {
            return Err(io::Error::other("a container did not pause in time, because it was waiting for the disk"));
        }
        std::thread::park_timeout(FREEZE_POLL_INTERVAL);
    }
    report(&Report::Frozen(remaining()))?;
    let (input, timeout) = (io::stdin(), Timespec::try_from(remaining()).map_err(io::Error::other)?);
    match poll(&mut [PollFd::new(&input.as_fd(), PollFlags::IN)], Some(&timeout))? {
        0 => Err(io::Error::other(super::pause::TOO_SLOW)),
        _ if !are_frozen()? => Err(io::Error::other("another program resumed a container during the pause")),
        _ => Ok(()),
    }
}

pub(super) fn thaw(freezers: &[Freezer]) {
    // This fails only for a container that has exited.
    freezers.iter().for_each(|freezer| drop(freezer.set_frozen(false)));
}

fn report(report: &Report) -> io::Result<()> {
    io::stdout().write_all(&encode(report)?)
}
