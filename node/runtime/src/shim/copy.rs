//! Copies files into and out of a container. The copying process runs in the container's mount
//! namespace, so no symlink can escape the container's root, even if paths change concurrently. It
//! joins no other namespace, so it is invisible to the container.

use std::fs::File;
use std::io::{self, Write as _};
use std::os::fd::OwnedFd;

use nix::sched::{CloneFlags, setns};

use super::exec::{Execution, answer};
use super::guest::House;
use super::{fork, visit};
use crate::record::Folder;
use cluster_archive::Copy;

/// Runs a copy and sends the reply, like [`super::exec::run`].
pub(super) fn run(folder: &Folder, copy: &Copy, streams: Vec<OwnedFd>, reply: OwnedFd) -> i32 {
    let begun = begin(folder, copy, &streams);
    drop(streams);
    answer(begun.and_then(|execution| execution.attend(&reply)), &reply);
    0
}

/// Like [`run`], but for a stopped container, whose root is mounted just for this copy. The copy
/// stops when its streams are closed.
pub(super) fn visit(folder: &Folder, copy: &Copy, streams: Vec<OwnedFd>, reply: OwnedFd) -> i32 {
    let child = fork::child(|| code(work(|| visit::enter(folder), copy, &streams), &streams));
    drop(streams);
    answer(child.and_then(|child| Execution { child, group: None, spares: false }.attend(&reply)), &reply);
    0
}

fn begin(folder: &Folder, copy: &Copy, streams: &[OwnedFd]) -> io::Result<Execution> {
    let house = House::find(folder)?.ok_or_else(|| io::Error::other("the container has exited"))?;
    let group = house.record.layout.exec_group(&house.record.cgroup)?;
    nix::sys::prctl::set_dumpable(false)?;
    let enter = || group.join().and_then(|()| Ok(setns(&house.process, CloneFlags::CLONE_NEWNS)?));
    let child = fork::child(|| code(work(enter, copy, streams), streams))?;
    Ok(Execution { child, group: Some(group), spares: false })
}

fn work(enter: impl FnOnce() -> io::Result<()>, copy: &Copy, streams: &[OwnedFd]) -> io::Result<()> {
    let [input, output, _] = streams else { return Err(io::Error::other("the request does not include the standard streams")) };
    let descriptors = File::open("/proc/self/fd")?;
    enter()?;
    let (input, output) = (File::from(input.try_clone()?), File::from(output.try_clone()?));
    copy.run(&descriptors, io::BufReader::with_capacity(1 << 16, input), io::BufWriter::with_capacity(1 << 16, output))
}

fn code(outcome: io::Result<()>, streams: &[OwnedFd]) -> i32 {
    let Err(error) = outcome else { return 0 };
    let errors = streams.get(2).and_then(|errors| errors.try_clone().ok());
    // If the stream is closed, the error cannot be reported.
    let _ = errors.map(|errors| writeln!(File::from(errors), "{error}"));
    1
}
