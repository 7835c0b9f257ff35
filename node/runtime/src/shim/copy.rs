//! Copies files into and out of a container. The copying process runs in the container's mount
//! namespace, so no symlink can escape the container's root, even if paths change concurrently. It
//! joins no other namespace, so it is invisible to the container.

use std::fs::File;
use std::io::{self, Write as _};
use std::os::fd::OwnedFd;

use nix::sched::{CloneFlags, setns};

use super::exec::{ExecChild, send_result};
use super::exec_process::TargetContainer;
use super::{fork, offline_root};
use crate::record::ContainerDir;
use cluster_archive::CopyOperation;

/// Runs a copy and sends the reply, like [`super::exec::run`].
pub(super) fn run(directory: &ContainerDir, copy: &CopyOperation, streams: Vec<OwnedFd>, reply: OwnedFd) -> i32 {
    let begun = spawn_copy(directory, copy, &streams);
    drop(streams);
    send_result(begun.and_then(|execution| execution.supervise(&reply)), &reply);
    0
}

/// Like [`run`], but for a stopped container, whose root is mounted just for this copy. The copy
/// stops when its streams are closed.
pub(super) fn run_offline(directory: &ContainerDir, copy: &CopyOperation, streams: Vec<OwnedFd>, reply: OwnedFd) -> i32 {
    let child = fork::child(|| report_exit_code(enter_and_copy(|| offline_root::enter(directory), copy, &streams), &streams));
    drop(streams);
    send_result(child.and_then(|child| ExecChild { child, group: None, spares: false }.supervise(&reply)), &reply);
    0
}

fn spawn_copy(directory: &ContainerDir, copy: &CopyOperation, streams: &[OwnedFd]) -> io::Result<ExecChild> {
    let house = TargetContainer::find(directory)?.ok_or_else(|| io::Error::other("the container has exited"))?;
    let group = house.record.layout.exec_group(&house.record.cgroup)?;
    nix::sys::prctl::set_dumpable(false)?;
    let enter = || group.join().and_then(|()| Ok(setns(&house.process, CloneFlags::CLONE_NEWNS)?));
    let child = fork::child(|| report_exit_code(enter_and_copy(enter, copy, streams), streams))?;
    Ok(ExecChild { child, group: Some(group), spares: false })
}

fn enter_and_copy(enter: impl FnOnce() -> io::Result<()>, copy: &CopyOperation, streams: &[OwnedFd]) -> io::Result<()> {
    let [input, output, _] = streams else { return Err(io::Error::other("the request does not include the standard streams")) };
    let descriptors = File::open("/proc/self/fd")?;
    enter()?;
    let (input, output) = (File::from(input.try_clone()?), File::from(output.try_clone()?));
    copy.run(&descriptors, io::BufReader::with_capacity(1 << 16, input), io::BufWriter::with_capacity(1 << 16, output))
}

fn report_exit_code(outcome: io::Result<()>, streams: &[OwnedFd]) -> i32 {
    let Err(error) = outcome else { return 0 };
    let errors = streams.get(2).and_then(|errors| errors.try_clone().ok());
    // If the stream is closed, the error cannot be reported.
    let _ = errors.map(|errors| writeln!(File::from(errors), "{error}"));
    1
}
