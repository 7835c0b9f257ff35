//! The launcher: a process that the monitor creates in new namespaces. It sets up the container
//! from the inside and becomes its PID 1.
//!
//! When the setup is complete, the launcher notifies the monitor and waits. The command runs only
//! after the monitor has written the state file, so nothing runs that the agent could not find. The
//! launcher exits if the monitor dies.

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

/// The maximum size of an error message from the launcher.
const REASON: usize = 2048;
/// The packet with which the launcher and the monitor signal success to each other.
const GO_ON: &[u8] = b"+";

/// The reason why a container did not start.
#[derive(Debug, thiserror::Error)]
pub(super) enum LaunchError {
    /// A problem with the spec, the image or the command. Retrying will not help.
    #[error("{0}")]
    Rejected(String),
    /// A possibly temporary failure on this host.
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
    /// Sends the error to the monitor, if it is still running.
    pub(super) fn tell(&self, keeper: &OwnedFd) {
        let packet = format!("{}{self}", if matches!(self, Self::Rejected(_)) { 'R' } else { 'F' });
        let _ = message::post(keeper.as_fd(), packet.as_bytes(), &[]);
    }
}

/// Returns a function that wraps an error with the action that failed.
pub(super) fn failed<E: std::fmt::Display>(what: &'static str) -> impl FnOnce(E) -> LaunchError {
    move |error| LaunchError::Failed(format!("cannot {what}: {error}"))
}

/// The inputs for launching a container.
pub(super) struct Launch<'a> {
    pub(super) folder: &'a Folder,
    pub(super) record: &'a Record,
    pub(super) void: &'a Void,
    /// The size of each secret and config, and the file that holds their contents.
    pub(super) values: (Vec<usize>, Vec<OwnedFd>),
    pub(super) streams: Theirs,
}

/// The monitor's handle to a launcher.
pub(super) struct Launcher {
    pub(super) pid: Pid,
    socket: OwnedFd,
}

impl Launcher {
    /// Waits until the container is set up.
    pub(super) fn made(&self) -> Result<(), LaunchError> {
        self.hear()?
            .then_some(())
            .ok_or_else(|| LaunchError::Failed("the container was killed during setup; its memory limit may be too low".to_owned()))
    }

    /// Lets the command run and waits for the `exec`, which closes the socket.
    pub(super) fn run(self) -> Result<(), LaunchError> {
        message::post(self.socket.as_fd(), GO_ON, &[]).map_err(failed("contact the container's init process"))?;
        self.hear().map(drop)
    }

    /// Receives the launcher's next packet. Returns false if the socket was closed.
    fn hear(&self) -> Result<bool, LaunchError> {
        let mut packet = [0; REASON];
        let (length, _) =
            message::collect(self.socket.as_fd(), &mut packet).map_err(failed("read the status of the container's init process"))?;
        match &packet[..length] {
            [b'R', reason @ ..] => Err(LaunchError::Rejected(String::from_utf8_lossy(reason).into_owned())),
            [b'F', reason @ ..] => Err(LaunchError::Failed(String::from_utf8_lossy(reason).into_owned())),
            word => Ok(word == GO_ON),
        }
    }
}

impl Launch<'_> {
    /// Creates the cgroup and forks the launcher.
    pub(super) fn begin(self) -> Result<Launcher, LaunchError> {
        let Record { layout, cgroup, .. } = self.record;
        layout.make(self.record).map_err(failed("create the container's cgroup"))?;
        // Populating a volume must not count against the container's limits, so in that case the
        // launcher joins the cgroup later.
        let group = layout.unified(cgroup).filter(|_| !stage::is_needed(self.record)).map(File::open);
        let group = group.transpose().map_err(failed("open the container's cgroup"))?;
        let (socket, keeper) = message::pair().map_err(failed("create a socket pair"))?;
        match fork::split(self.namespaces(), group.as_ref()).map_err(failed("create the container's init process"))? {
            Some(pid) => Ok(Launcher { pid, socket }),
            None => {
                drop(socket);
                fork::end_with(|| self.run(group.is_some(), &keeper))
            }
        }
    }

    /// Returns the namespaces to create at fork. The mount, network and cgroup namespaces are
    /// entered later.
    fn namespaces(&self) -> CloneFlags {
        let isolation = &self.record.config.spec.container.isolation;
        let kinds =
            [(Shared::Pid, CloneFlags::CLONE_NEWPID), (Shared::Ipc, CloneFlags::CLONE_NEWIPC), (Shared::Uts, CloneFlags::CLONE_NEWUTS)];
        kinds.into_iter().filter(|(shared, _)| !isolation.has(*shared)).map(|(_, flag)| flag).collect()
    }

    /// The launcher's main function. Returns the container's exit code.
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
        // `init::run` closes all descriptors, so exit without dropping their owners.
        fork::exit_now(init::run(&process, self.record.config.spec.container.init, keeper, self.streams.console.as_ref()))
    }

    fn make(&mut self, is_in_group: bool) -> Result<Process, LaunchError> {
        let Record { layout, cgroup, config, .. } = self.record;
        // A process that could inspect this one could use its host descriptors.
        nix::sys::prctl::set_dumpable(false)
            .and_then(|()| nix::unistd::setsid())
            .map_err(failed("isolate the container's init process"))?;
        let (root, spec) = self.gather()?;
        let groups =
            layout.entrance(layout.folders(cgroup).into_iter().filter(|_| !is_in_group)).map_err(failed("open the container's cgroup"))?;
        std::fs::write("/proc/self/oom_score_adj", spec.process.oom_score.to_string()).map_err(failed("set the container's OOM score"))?;
        enter_network(spec::network(self.record)).map_err(failed("enter the container's network namespace"))?;
        name(&spec).map_err(failed("set the container's hostname"))?;
        let null = files::enter(self.void, root.as_fd(), &spec)?;
        groups.enter().map_err(failed("join the container's cgroup"))?;
        if !config.spec.container.isolation.has(Shared::Cgroup) {
            unshare(CloneFlags::CLONE_NEWCGROUP).map_err(failed("create the container's cgroup namespace"))?;
        }
        self.streams.take(&null, spec.process.uid).map_err(failed("set up the container's standard streams"))?;
        Ok(spec.process)
    }

    /// Performs the steps that need the host's file system and network. Returns the root mount and
    /// the spec.
    fn gather(&mut self) -> Result<(OwnedFd, Spec), LaunchError> {
        let is_staged = stage::is_needed(self.record);
        if is_staged {
            stage::enter(self.folder).map_err(failed("mount the staging tmpfs"))?;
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

    /// Puts the secrets, configs and volumes in the staging directory. Returns the secrets that are
    /// passed as environment variables.
    fn unpack(&mut self, root: BorrowedFd<'_>) -> Result<Vec<String>, LaunchError> {
        let ((sizes, file), wanted) = (std::mem::take(&mut self.values), &self.record.config.spec.container.values);
        let contents = Contents::of(wanted, &sizes, file).map_err(failed("read the container's secrets and configs"))?;
        values::unpack(&self.folder.values(), &contents).map_err(failed("write the container's secrets and configs"))?;
        volumes::stage(self.folder, self.record, root, &contents)?;
        if self.record.docker_socket.is_some() {
            std::os::unix::fs::symlink(docker_socket::inside(), self.folder.socket_link())
                .map_err(failed("create the symlink to the Docker socket"))?;
        }
        contents.variables().map_err(failed("read the secrets for the container's environment"))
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
