//! The container monitor, which is the parent of one container. It copies the container's output to
//! the log, waits for it to exit, records the exit and removes its cgroup.
//!
//! A host can run thousands of monitors, so each allocates little and blocks only on its container.

mod fencing;
mod one_off;

use std::fs::File;
use std::io::{self, Read};
use std::os::fd::{AsFd, OwnedFd};
use std::time::{SystemTime, UNIX_EPOCH};

use cluster_types::LogDriver;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::signal::{SigSet, Signal};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::Pid;

use super::attach::AttachedClients;
use super::empty_mount_ns::EmptyMountNamespace;
use super::launch::{Launch, LaunchError, failed};
use super::message::{self, Reply};
use super::stdio::{self, MonitorStdio};
use crate::log::archive::{Handover, LiveLog, LogArchive};
use crate::log::writer::LogWriter;
use crate::process_id::ProcessId;
use crate::record::{self, ContainerDir, ExitRecord, Record, StartRecord};

/// The size of one read from a container's stream.
const READ_CHUNK_BYTES: usize = 8 * 1024;

/// The nice increment during cleanup, which gives the monitor about a tenth of the normal CPU
/// weight.
const CLEANUP_NICENESS: i32 = 10;

/// The exit code reported when the real one is unknown.
pub(crate) const UNKNOWN_EXIT_CODE: i32 = 255;

/// The data and descriptors that accompany a start request.
pub(super) enum StartPayload {
    /// The size of each secret and config, and the file that holds their contents.
    Files(Vec<usize>, Vec<OwnedFd>),
    /// The streams of an attached client, and whether the container's stdin closes with the
    /// client's.
    Client(Vec<OwnedFd>, bool),
}

/// Starts the container in a directory and monitors it until it exits. Returns the monitor's own
/// exit code.
pub(super) fn start(directory: &ContainerDir, void: &EmptyMountNamespace, given: StartPayload, reply: OwnedFd) -> i32 {
    let prepared = || {
        let lock = lock(directory)?;
        if directory.state().exists() {
            return Err(io::Error::other("it has already been started"));
        }
        let record: Record = record::load(&directory.container())?.ok_or_else(|| io::Error::other("container.json is missing"))?;
        Ok((lock, stdio::connect(&record.config.spec.container)?, record, child_signals()?))
    };
    let (lock, (mut ours, mut streams, terminal), record, children) = match prepared() {
        Ok(prepared) => prepared,
        Err(error) => {
            message::reply(&reply, &Reply::Failed(format!("cannot start the container: {error}")));
            return 1;
        }
    };
    let mut attached = AttachedClients::new(directory);
    let values = match given {
        StartPayload::Files(sizes, contents) => (sizes, contents),
        StartPayload::Client(mut callers, once) => {
            if let Some((input, theirs)) = callers.first_mut().zip(streams.input.as_mut()).filter(|_| once) {
                // Use the client's pipe directly as the container's stdin, so that stdin closes
                // when the client's input does. The client entry gets the original stdin pipe,
                // which stays unused.
                std::mem::swap(input, theirs);
                ours.input = None;
            }
            attached.add_initial_client(callers);
            Default::default()
        }
    };
    if one_off::awaits_client(&record) {
        let launch = Launch { directory, record: &record, void, values, streams };
        return one_off::start(launch, (ours, terminal), attached, &children, (lock, reply));
    }
    let (init, answer) = launch(Launch { directory, record: &record, void, values, streams });
    message::reply(&reply, &answer);
    drop((lock, reply));
    let Some(init) = init else { return 1 };
    let ours = match terminal {
        Some(comes) => ours.with_terminal(&comes),
        None => ours,
    };
    let mut monitor = Monitor::new(directory, &record, ours, attached);
    monitor.log = open_log(directory, &record);
    monitor.watch_child(init, &children);
    0
}

/// Launches the container. Returns its PID 1, if one was created, and the reply for the agent. If
/// setup fails, the process and the cgroup are cleaned up.
fn launch(launch: Launch<'_>) -> (Option<Pid>, Reply) {
    let (directory, record) = (launch.directory, launch.record);
    let made = launch.spawn().and_then(|launcher| {
        launcher.wait_until_ready().and_then(|()| write_start_record(directory, launcher.pid)).map(|started| (launcher, started))
    });
    match made {
        Ok((launcher, started)) => (Some(launcher.pid), launcher.run().map_or_else(Reply::from, |()| Reply::Started(started))),
        Err(error) => {
            while waitpid(None, None).is_ok() {}
            remove_cgroup(record);
            (None, error.into())
        }
    }
}

/// Writes `state.json`, after which the container counts as started.
fn write_start_record(directory: &ContainerDir, init: Pid) -> Result<StartRecord, LaunchError> {
    let identify = |pid: Pid| ProcessId::of(pid.as_raw()).map_err(failed("find the container's process"));
    let started = StartRecord { monitor: identify(Pid::this())?, init: identify(init)?, at: now_ns() / 1_000_000 };
    record::save(&directory.state(), &started, false).map_err(failed("write the container's state"))?;
    Ok(started)
}

/// Takes the lock that marks a start as in progress.
fn lock(directory: &ContainerDir) -> io::Result<File> {
    let file = File::open(directory.lock())?;
    rustix::fs::flock(&file, rustix::fs::FlockOperation::NonBlockingLockExclusive)?;
    Ok(file)
}

/// Adopts a container whose monitor was killed. Logging resumes and the exit is detected, but the
/// exit code is unavailable.
pub(super) fn adopt(directory: &ContainerDir, reply: OwnedFd) -> i32 {
    let loaded =
        record::load::<Record>(&directory.container()).and_then(|record| Ok((record, record::load::<StartRecord>(&directory.state())?)));
    let Ok((Some(record), Some(started))) = loaded else {
        message::reply(&reply, &Reply::Failed("the container's state files are missing".to_owned()));
        return 1;
    };
    let Ok(monitor_id) = ProcessId::of(std::process::id().cast_signed()) else { return 1 };
    let started = StartRecord { monitor: monitor_id, ..started };
    // Open the attach socket first, because clients may connect as soon as the state file names
    // this monitor.
    let attached = AttachedClients::new(directory);
    if let Err(error) = record::save(&directory.state(), &started, false) {
        message::reply(&reply, &Reply::Failed(format!("cannot write the container's state: {error}")));
        return 1;
    }
    let ours = MonitorStdio::recover(started.init, &record.config.spec.container);
    let mut monitor = Monitor::new(directory, &record, ours, attached);
    message::reply(&reply, &Reply::Started(started.clone()));
    drop(reply);
    monitor.log = open_log(directory, &record);
    monitor.watch_adopted(started.init);
    0
}

/// Opens the container's log, unless logging is disabled.
fn open_log(directory: &ContainerDir, record: &Record) -> Option<LogWriter> {
    let is_kept = record.config.spec.container.logging.driver != LogDriver::None;
    // The directory is `containers/TASK` in the data directory.
    let archive = directory.0.ancestors().nth(2).map(LogArchive::new);
    let handover = archive.zip(LiveLog::of(&record.config, &directory.0)).map(|(archive, log)| Handover::new(archive, log));
    Some(is_kept.then(|| LogWriter::open(&directory.0, record.log))?.ok()?.with_archive(handover))
}

fn child_signals() -> io::Result<SignalFd> {
    let mut set = SigSet::empty();
    set.add(Signal::SIGCHLD);
    set.thread_block()?;
    Ok(SignalFd::with_flags(&set, SfdFlags::SFD_CLOEXEC | SfdFlags::SFD_NONBLOCK)?)
}

struct Monitor<'a> {
    directory: &'a ContainerDir,
    record: &'a Record,
    ours: MonitorStdio,
    log: Option<LogWriter>,
    attached: AttachedClients,
    guard: Option<fencing::Guard>,
}

impl<'a> Monitor<'a> {
    fn new(directory: &'a ContainerDir, record: &'a Record, mut ours: MonitorStdio, mut attached: AttachedClients) -> Self {
        attached.input = ours.input.take();
        Self { directory, record, ours, log: None, attached, guard: fencing::Guard::start(record) }
    }

    /// Monitors a container that is this process's child until it exits.
    fn watch_child(mut self, init: Pid, children: &SignalFd) {
        let code = loop {
            if let Some(code) = reap(init, children) {
                break code;
            }
            self.pump(children.as_fd());
        };
        self.finish(code, None);
    }

    /// Monitors an adopted container, which is not a child, until it exits.
    fn watch_adopted(mut self, init: ProcessId) {
        let Some(process) = init.open() else {
            return self.finish(UNKNOWN_EXIT_CODE, Some(UNKNOWN_EXIT_REASON.to_owned()));
        };
        while init.is_alive() {
            self.pump(process.as_fd());
        }
        self.finish(UNKNOWN_EXIT_CODE, Some(UNKNOWN_EXIT_REASON.to_owned()));
    }

    /// Waits until there is output or `other` is readable, and processes any output.
    fn pump(&mut self, other: std::os::fd::BorrowedFd<'_>) {
        let mut fds = vec![PollFd::new(other, PollFlags::POLLIN)];
        let readers = self.ours.readers.iter().flatten().filter(|_| !self.attached.has_pending_output());
        fds.extend(readers.map(|reader| PollFd::new(reader.as_fd(), PollFlags::POLLIN)));
        let own = fds.len();
        fds.extend(self.attached.poll_fds());
        // An error means a signal or a temporary lack of memory. The caller's loop retries.
        let _ = poll(&mut fds, PollTimeout::NONE);
        let is_called = fds[own..].iter().any(|fd| fd.any().unwrap_or(true));
        drop(fds);
        if is_called {
            self.attached.handle_events();
        }
        if !self.attached.has_pending_output() {
            self.drain();
        }
    }

    /// Reads one chunk from each stream without blocking.
    fn drain(&mut self) {
        let mut chunk = [0; READ_CHUNK_BYTES];
        for number in 0..2 {
            let Some(reader) = &mut self.ours.readers[number] else { continue };
            match reader.read(&mut chunk) {
                Ok(0) => self.ours.readers[number] = None,
                Ok(count) => {
                    if let Some(log) = &mut self.log {
                        log.push(number == 1, &chunk[..count], now_ns());
                    }
                    self.attached.broadcast_output(number, &chunk[..count]);
                }
                Err(error) if matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted) => {}
                Err(_) => self.ours.readers[number] = None,
            }
        }
    }

    /// Cleans up after the container has exited: drains its output, removes its cgroup, and then
    /// records the exit.
    fn finish(mut self, code: i32, error: Option<String>) {
        self.guard.take().into_iter().for_each(fencing::Guard::stop);
        // Lower the priority. Hundreds of containers may exit at once, and the daemon must stay
        // responsive to its peers.
        let _ = rustix::process::nice(CLEANUP_NICENESS);
        while self.has_output() {
            self.drain();
        }
        if let Some(log) = &mut self.log {
            log.finish(now_ns(), self.record.config.standalone.is_some());
        }
        let oom = code != 0 && self.record.layout.oom_kills(&self.record.cgroup) > 0;
        remove_cgroup(self.record);
        let exit = ExitRecord { code, oom, at: now_ns() / 1_000_000, error };
        // If this fails, for example on a full disk, the agent reports an unknown exit.
        let _ = record::save(&self.directory.exit(), &exit, self.record.config.is_durable());
        self.attached.flush_in_background();
    }

    fn has_output(&self) -> bool {
        let readers = self.ours.readers.iter().flatten();
        let mut fds: Vec<PollFd<'_>> = readers.map(|reader| PollFd::new(reader.as_fd(), PollFlags::POLLIN)).collect();
        poll(&mut fds, PollTimeout::ZERO).is_ok_and(|ready| ready > 0)
    }
}

/// Removes the cgroup with retries, because it can stay busy briefly after its processes have
/// exited.
fn remove_cgroup(record: &Record) {
    for _ in 0..50 {
        if record.layout.remove(&record.cgroup).is_ok() {
            return;
        }
        record.layout.kill(&record.cgroup);
        let _ = poll(&mut [], 10_u8);
    }
}

/// The error reported for a container whose exit was not observed.
pub(crate) const UNKNOWN_EXIT_REASON: &str = "the container's exit was not observed, so its exit code is unknown";

/// Reaps exited children. Returns the exit code of `init` if it is among them.
fn reap(init: Pid, children: &SignalFd) -> Option<i32> {
    while let Ok(Some(_)) = children.read_signal() {}
    let mut code = None;
    loop {
        match waitpid(None, Some(WaitPidFlag::WNOHANG)) {
            Ok(WaitStatus::Exited(pid, status)) if pid == init => code = Some(status),
            Ok(WaitStatus::Signaled(pid, signal, _)) if pid == init => code = Some(128 + signal as i32),
            Ok(WaitStatus::StillAlive) | Err(_) => return code,
            Ok(_) => {}
        }
    }
}

fn now_ns() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_nanos()).unwrap_or(u64::MAX)
}
