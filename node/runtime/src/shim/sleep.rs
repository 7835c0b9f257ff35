//! Keeps a container frozen until a connection arrives. This process does not depend on the agent, so a
//! busy agent cannot delay a request, and a dead one cannot leave the container frozen.

use std::io;
use std::os::fd::{AsFd as _, OwnedFd};

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

use super::exec_process::TargetContainer;
use super::message::{self, Reply};
use crate::record::ContainerDir;

/// Freezes the container until one of `alarms` is readable or closed. Returns this process's exit code.
pub(super) fn run(directory: &ContainerDir, alarms: &[OwnedFd], reply: &OwnedFd) -> i32 {
    message::reply(reply, &sleep(directory, alarms).map_or_else(|error| Reply::Failed(error.to_string()), |()| Reply::Executed(0)));
    0
}

fn sleep(directory: &ContainerDir, alarms: &[OwnedFd]) -> io::Result<()> {
    let Some(TargetContainer { record, process, .. }) = TargetContainer::find(directory)? else { return Ok(()) };
    let freezer = record.freezer().ok_or_else(|| io::Error::other("this host has no cgroup freezer"))?;
    nix::sys::signal::SigSet::all().thread_block()?;
    nix::sys::prctl::set_name(c"cluster-sleep")?;
    let mut watched: Vec<_> = alarms.iter().chain([&process]).map(|fd| PollFd::new(fd.as_fd(), PollFlags::POLLIN)).collect();
    freezer.set_frozen(true)?;
    // After an error, waking up is the safe choice.
    let _ = poll(&mut watched, PollTimeout::NONE);
    freezer.set_frozen(false)
}
