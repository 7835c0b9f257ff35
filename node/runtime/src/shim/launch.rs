//! The launcher: a process that is born in new namespaces, makes a container around itself, and becomes its PID 1. Called by the keeper.
//!
//! It tells its keeper when the container is made, and waits. The keeper writes down that it exists, and only then its program runs: nothing
//! runs that an agent could not find. A launcher whose keeper has died ends.

use std::fs::File;
use std::io;
use std::os::fd::{AsFd as _, BorrowedFd, OwnedFd};

use cluster_types::Shared;
use nix::sched::{CloneFlags, setns, unshare};
use nix::unistd::Pid;

use super::message::{self, Reply};
use super::stdio::Theirs;
use super::values::Contents;
use super::void::Void;
use super::{files, fork, init, landing, loopback, root, stage, values, volumes};
use crate::docker_socket;
use crate::record::{Folder, Record};
use crate::spec::{self, Network, Process, Spec, SpecError};

/// Longest reason that a launcher gives, in bytes.
const REASON: usize = 2048;
/// What a launcher or its keeper says when all is well so far.
const GO_ON: &[u8] = b"+";

/// Why a container did not start.
#[derive(Debug, thiserror::Error)]
pub(super) enum LaunchError {
    /// The spec, the image or the program: it would fail again.
    #[error("{0}")]
    Rejected(String),
    /// This host, this time.
    #[error("{0}")]
    Failed(String),
}

impl From<SpecError> for LaunchError {
    fn from(error: SpecError) -> Self {
        Self::Rejected(error.0)
    }
}

impl From<LaunchError> for Reply {
    fn from(error: LaunchError) -> Self {
        match error {
            LaunchError::Rejected(reason) => Self::Rejected(reason),
            LaunchError::Failed(reason) => Self::Failed(reason),
        }
    }
}

impl LaunchError {
    /// Tells the keeper, if he still listens.
    pub(super) fn tell(&self, keeper: &OwnedFd) {
        let packet = format!("{}{self}", if matches!(self, Self::Rejected(_)) { 'R' } else { 'F' });
        let _ = message::post(keeper.as_fd(), packet.as_bytes(), &[]);
    }
}

/// Names what was being done when a call failed.
pub(super) fn failed<E: std::fmt::Display>(what: &'static str) -> impl FnOnce(E) -> LaunchError {
    move |error| LaunchError::Failed(format!("cannot {what}: {error}"))
}

/// What a container is made of.
pub(super) struct Launch<'a> {
    pub(super) folder: &'a Folder,
    pub(super) record: &'a Record,
    pub(super) void: &'a Void,
    /// How long the contents of its secrets and configs are, and the file with them.
    pub(super) values: (Vec<usize>, Vec<OwnedFd>),
    pub(super) streams: Theirs,
}

/// A launcher, as its keeper has it.
pub(super) struct Launcher {
    pub(super) pid: Pid,
    socket: OwnedFd,
}

impl Launcher {
    /// Waits until the container is made.
    pub(super) fn made(&self) -> Result<(), LaunchError> {
        self.hear()?
            .then_some(())
            .ok_or_else(|| LaunchError::Failed("it was killed while it was made: is its memory limit too low?".to_owned()))
    }

    /// Lets its program run, and waits until that is executed: the socket closes by itself then.
    pub(super) fn run(self) -> Result<(), LaunchError> {
        message::post(self.socket.as_fd(), GO_ON, &[]).map_err(failed("reach its first process"))?;
        self.hear().map(drop)
    }

    /// Whether it is still there.
    fn hear(&self) -> Result<bool, LaunchError> {
        let mut packet = [0; REASON];
        let (length, _) = message::collect(self.socket.as_fd(), &mut packet).map_err(failed("hear of its first process"))?;
        match &packet[..length] {
            [b'R', reason @ ..] => Err(LaunchError::Rejected(String::from_utf8_lossy(reason).into_owned())),
            [b'F', reason @ ..] => Err(LaunchError::Failed(String::from_utf8_lossy(reason).into_owned())),
            word => Ok(word == GO_ON),
        }
    }
}

impl Launch<'_> {
    /// Makes the control group and the launcher.
    pub(super) fn begin(self) -> Result<Launcher, LaunchError> {
        let Record { layout, cgroup, .. } = self.record;
        layout.make(self.record).map_err(failed("make its control group"))?;
        // To fill a volume is none of the container's work, and must not meet its limits.
        let group = layout.unified(cgroup).filter(|_| !stage::is_needed(self.record)).map(File::open);
        let group = group.transpose().map_err(failed("open its control group"))?;
        let (socket, keeper) = message::pair().map_err(failed("make a socket"))?;
        match fork::split(self.namespaces(), group.as_ref()).map_err(failed("make its first process"))? {
            Some(pid) => Ok(Launcher { pid, socket }),
            None => {
                drop(socket);
                fork::end_with(|| self.run(group.is_some(), &keeper))
            }
        }
    }

    /// Those that it is born in. Its mounts and its control groups come later.
    fn namespaces(&self) -> CloneFlags {
        let isolation = &self.record.config.spec.container.isolation;
        let kinds =
            [(Shared::Pid, CloneFlags::CLONE_NEWPID), (Shared::Ipc, CloneFlags::CLONE_NEWIPC), (Shared::Uts, CloneFlags::CLONE_NEWUTS)];
        kinds.into_iter().filter(|(shared, _)| !isolation.has(*shared)).map(|(_, flag)| flag).collect()
    }

    /// The life of the launcher. The result is the container's exit code.
    fn run(mut self, is_in_group: bool, keeper: &OwnedFd) -> i32 {
        let process = match self.make(is_in_group) {
            Ok(process) => process,
            Err(error) => {
                error.tell(keeper);
                return init::NOT_STARTED;
            }
        };
        let answer = message::post(keeper.as_fd(), GO_ON, &[]).and_then(|()| message::collect(keeper.as_fd(), &mut [0]));
        if !matches!(answer, Ok((1, _))) {
            return init::NOT_STARTED;
        }
        // It closes all descriptors, so their owners must never be dropped.
        fork::exit_now(init::run(&process, self.record.config.spec.container.init, keeper, self.streams.console.as_ref()))
    }

    fn make(&mut self, is_in_group: bool) -> Result<Process, LaunchError> {
        let Record { layout, cgroup, config, .. } = self.record;
        // What can look into this process could use its descriptors of the host.
        nix::sys::prctl::set_dumpable(false).and_then(|()| nix::unistd::setsid()).map_err(failed("set its first process apart"))?;
        let (root, spec) = self.gather()?;
        let groups =
            layout.entrance(layout.folders(cgroup).into_iter().filter(|_| !is_in_group)).map_err(failed("open its control group"))?;
        std::fs::write("/proc/self/oom_score_adj", spec.process.oom_score.to_string()).map_err(failed("set its OOM score"))?;
        enter_network(spec::network(self.record)).map_err(failed("enter its network"))?;
        name(&spec).map_err(failed("give it its host name"))?;
        let null = files::enter(self.void, root.as_fd(), &spec)?;
        groups.enter().map_err(failed("enter its control group"))?;
        if !config.spec.container.isolation.has(Shared::Cgroup) {
            unshare(CloneFlags::CLONE_NEWCGROUP).map_err(failed("hide the other control groups"))?;
        }
        self.streams.take(&null, spec.process.uid).map_err(failed("give it its streams"))?;
        Ok(spec.process)
    }

    /// What is done while the host's files and network are still in reach.
    fn gather(&mut self) -> Result<(OwnedFd, Spec), LaunchError> {
        let is_staged = stage::is_needed(self.record);
        if is_staged {
            stage::enter(self.folder).map_err(failed("mount a file system in memory"))?;
        }
        let root = root::make(self.folder, self.record, is_staged).map_err(failed("mount the root file system"))?;
        landing::check(root.as_fd()).map_err(LaunchError::Rejected)?;
        let mut spec = spec::build(self.record, self.folder, &root::accounts(root.as_fd()))?;
        spec.process.add(self.unpack(root.as_fd())?);
        let dir = &spec.process.dir;
        landing::ensure_dir(root.as_fd(), dir)
            .map_err(|error| LaunchError::Rejected(format!("cannot use `{dir}` as the working directory: {error}")))?;
        Ok((root, spec))
    }

    /// Puts its secrets, configs and volumes on the stage; the result is what its process gets of them as variables.
    fn unpack(&mut self, root: BorrowedFd<'_>) -> Result<Vec<String>, LaunchError> {
        let ((sizes, file), wanted) = (std::mem::take(&mut self.values), &self.record.config.spec.container.values);
        let contents = Contents::of(wanted, &sizes, file).map_err(failed("read its secrets and configs"))?;
        values::unpack(&self.folder.values(), &contents).map_err(failed("give it its secrets and configs"))?;
        volumes::stage(self.folder, self.record, root, &contents)?;
        if self.record.docker_socket.is_some() {
            std::os::unix::fs::symlink(docker_socket::inside(), self.folder.socket_link()).map_err(failed("give it docker's socket"))?;
        }
        contents.variables().map_err(failed("give it its secrets"))
    }
}

fn enter_network(network: Network<'_>) -> io::Result<()> {
    match network {
        Network::Hosts => Ok(()),
        Network::Kept(path) => Ok(setns(File::open(path)?, CloneFlags::CLONE_NEWNET)?),
        Network::Empty => unshare(CloneFlags::CLONE_NEWNET).map_err(io::Error::from).and_then(|()| loopback::bring_up()),
    }
}

fn name(spec: &Spec) -> rustix::io::Result<()> {
    spec.hostname.iter().try_for_each(|name| rustix::system::sethostname(name.as_bytes()))?;
    spec.domain.iter().try_for_each(|name| rustix::system::setdomainname(name.as_bytes()))
}
