//! Starts the container of `cluster run`. The container is set up and reported as running, but its
//! command waits for the first client. That client therefore gets all output, and a replacement
//! task, to which no client attaches, never runs the command a second time.

use std::fs::File;
use std::io;
use std::os::fd::{AsFd as _, OwnedFd};

use cluster_types::ONE_OFF_LABEL;
use nix::sys::signalfd::SignalFd;
use nix::sys::wait::waitpid;
use rustix::fs::{FlockOperation, flock};
use rustix::pipe::{PipeFlags, pipe_with};

use super::{Monitor, now_ns, open_log, remove_cgroup, write_start_record};
use crate::record::{Record, StartRecord};
use crate::shim::attach::AttachedClients;
use crate::shim::launch::{Launch, LaunchError, Launcher, failed};
use crate::shim::message::{self, Reply};
use crate::shim::stdio::MonitorStdio;

/// Returns whether the container's command waits for a client.
pub(super) fn awaits_client(record: &Record) -> bool {
    record.config.standalone.is_none() && record.config.spec.container.labels.contains_key(ONE_OFF_LABEL)
}

/// Starts the container and monitors it until it exits. Returns the monitor's own exit code.
pub(super) fn start(
    launch: Launch<'_>,
    (mut ours, terminal): (MonitorStdio, Option<OwnedFd>),
    mut attached: AttachedClients,
    children: &SignalFd,
    (lock, reply): (File, OwnedFd),
) -> i32 {
    let (directory, record) = (launch.directory, launch.record);
    let Ok((prepared, reply)) = without_inheriting(reply, || set_up(launch, &mut ours)) else { return 1 };
    let (launcher, started) = match prepared {
        Ok(ready) => ready,
        Err(error) => {
            while waitpid(None, None).is_ok() {}
            remove_cgroup(record);
            message::reply(&reply, &error.into());
            return 1;
        }
    };
    message::reply(&reply, &Reply::Started(started));
    // Closing the file would not release the lock, because the launcher has inherited it.
    let _ = flock(&lock, FlockOperation::Unlock);
    drop((lock, reply));
    let init = launcher.pid;
    // A launcher that is dropped exits without running the command.
    let launched = match attached.wait_for_first_client(children.as_fd(), terminal.is_some()) {
        true => launcher.run(),
        false => {
            drop(launcher);
            Err(LaunchError::Failed("the command was not run, because no client attached".to_owned()))
        }
    };
    if let Some(socket) = &terminal {
        ours = ours.with_terminal(socket);
    }
    let mut monitor = Monitor::new(directory, record, ours, attached);
    monitor.log = open_log(directory, record);
    if let Err(error) = launched {
        let line = format!("cluster: {error}\n");
        monitor.attached.broadcast_output(1, line.as_bytes());
        if let Some(log) = &mut monitor.log {
            log.push(true, line.as_bytes(), now_ns());
        }
    }
    monitor.watch_child(init, children);
    0
}

/// Calls `fork` while `reply` is in transit in a socket, where the child cannot inherit it. The
/// agent reads a reply until its pipe is closed, so the waiting launcher must not hold that pipe.
fn without_inheriting<T>(reply: OwnedFd, fork: impl FnOnce() -> T) -> io::Result<(T, OwnedFd)> {
    let (sender, receiver) = message::pair()?;
    message::send_packet(sender.as_fd(), &[0], &[reply.as_fd()])?;
    drop(reply);
    let forked = fork();
    let (_, mut received) = message::receive_packet(receiver.as_fd(), &mut [0])?;
    Ok((forked, received.pop().ok_or_else(|| io::Error::other("the reply pipe was lost"))?))
}

/// Sets the container up, without running its command.
fn set_up(mut launch: Launch<'_>, ours: &mut MonitorStdio) -> Result<(Launcher, StartRecord), LaunchError> {
    if launch.streams.input.is_some() {
        let (reader, writer) = closable_input().map_err(failed("create the container's standard input"))?;
        (launch.streams.input, ours.input) = (Some(reader), Some(writer));
    }
    let directory = launch.directory;
    let launcher = launch.spawn()?;
    launcher.wait_until_ready()?;
    let started = write_start_record(directory, launcher.pid)?;
    Ok((launcher, started))
}

/// Creates an input pipe that, unlike that of a service's container, can reach end-of-file.
fn closable_input() -> io::Result<(OwnedFd, File)> {
    let (reader, writer) = pipe_with(PipeFlags::CLOEXEC)?;
    rustix::io::ioctl_fionbio(&writer, true)?;
    Ok((reader, writer.into()))
}
