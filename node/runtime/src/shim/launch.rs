//! The launcher: a process that the monitor creates in new namespaces. It sets up the container
//! from the inside and becomes its PID 1.
//!
//! When the setup is complete, the launcher notifies the monitor and waits. The command runs only
//! after the monitor has written the state file, so the agent can always find a running container.
//! The launcher exits if the monitor dies.

use std::fs::File;
use std::io;
use std::os::fd::{AsFd as _, BorrowedFd, OwnedFd};

use cluster_types::{Cause, HostNamespace};
use nix::sched::{CloneFlags, setns, unshare};
use nix::unistd::Pid;

use super::confinement::{self, PendingConfinement};
use super::empty_mount_ns::EmptyMountNamespace;
use super::message::{self, Reply};
use super::stdio::ContainerStdio;
use super::versioned_files::Contents;
use super::{filesystem, fork, init, loopback, mount, parent, resolve_path, root, staging, versioned_files, volumes};
use crate::cgroup::SKIPPED_SETTINGS_FILE;
use crate::docker_socket;
use crate::record::{ContainerDir, Record};
use crate::spec::{self, NetworkNamespace, Process, Spec, SpecError};

/// The maximum size of an error message from the launcher.
const MAX_ERROR_BYTES: usize = 2048;
/// The packet with which the launcher and the monitor signal success to each other.
const PROCEED: &[u8] = b"+";

/// The reason why a container did not start.
#[derive(Debug, thiserror::Error)]
pub(super) enum LaunchError {
    /// A problem with the spec, the image or the command. Retrying will not help.
    #[error("{0}")]
    Rejected(String),
    /// A possibly temporary failure on this host.
    #[error("{0}")]
    Failed(String),
    /// Another error, with the part of the spec that has caused it.
    #[error("{1}")]
    Caused(Cause, Box<Self>),
}

impl From<SpecError> for LaunchError {
    fn from(SpecError(cause, reason): SpecError) -> Self {
        Self::Rejected(reason).because(cause)
    }
}

impl From<LaunchError> for Reply {
    fn from(error: LaunchError) -> Self {
        match error {
            LaunchError::Rejected(reason) => Self::Rejected(reason),
            LaunchError::Failed(reason) => Self::Failed(reason),
            LaunchError::Caused(cause, error) => Self::Caused(cause, Box::new((*error).into())),
        }
    }
}

impl LaunchError {
    pub(super) fn because(self, cause: Cause) -> Self {
        Self::Caused(cause, Box::new(self))
    }

    /// Sends the error to the monitor, if it is still running.
    pub(super) fn report(&self, monitor: &OwnedFd) {
        let _ = message::send_packet(monitor.as_fd(), self.encode().as_bytes(), &[]);
    }

    /// The message comes last, because the monitor cuts off a long packet.
    fn encode(&self) -> String {
        match self {
            Self::Rejected(reason) => format!("R{reason}"),
            Self::Failed(reason) => format!("F{reason}"),
            Self::Caused(cause, error) => format!("C{}:{}", cause.word(), error.encode()),
        }
    }

    fn decode(packet: &str) -> Option<Self> {
        match packet.split_at_checked(1)? {
            ("R", reason) => Some(Self::Rejected(reason.to_owned())),
            ("F", reason) => Some(Self::Failed(reason.to_owned())),
            ("C", rest) => rest.split_once(':').and_then(|(cause, error)| Some(Self::decode(error)?.because(cause.to_owned().into()))),
            _ => None,
        }
    }
}

/// Returns a function that wraps an error with the action that failed.
pub(super) fn failed<E: std::fmt::Display>(what: &'static str) -> impl FnOnce(E) -> LaunchError {
    move |error| LaunchError::Failed(format!("cannot {what}: {error}"))
}

/// The inputs for launching a container.
pub(super) struct Launch<'a> {
    pub(super) directory: &'a ContainerDir,
    pub(super) record: &'a Record,
    pub(super) void: &'a EmptyMountNamespace,
    /// The size of each secret and config, and the file that holds their contents.
    pub(super) values: (Vec<usize>, Vec<OwnedFd>),
    pub(super) streams: ContainerStdio,
}

/// The monitor's handle to a launcher.
pub(super) struct Launcher {
    pub(super) pid: Pid,
    socket: OwnedFd,
}

impl Launcher {
    /// Waits until the container is set up.
    pub(super) fn wait_until_ready(&self) -> Result<(), LaunchError> {
        self.receive_status()?
            .then_some(())
            .ok_or_else(|| LaunchError::Failed("the container was killed during setup; its memory limit may be too low".to_owned()))
    }

    /// Lets the command run and waits for the `exec`, which closes the socket.
    pub(super) fn run(self) -> Result<(), LaunchError> {
        message::send_packet(self.socket.as_fd(), PROCEED, &[]).map_err(failed("contact the container's init process"))?;
        self.receive_status().map(drop)
    }

    /// Receives the launcher's next packet. Returns false if the socket was closed.
    fn receive_status(&self) -> Result<bool, LaunchError> {
        let mut packet = [0; MAX_ERROR_BYTES];
        let (length, _) =
            message::receive_packet(self.socket.as_fd(), &mut packet).map_err(failed("read the status of the container's init process"))?;
        LaunchError::decode(&String::from_utf8_lossy(&packet[..length])).map_or(Ok(&packet[..length] == PROCEED), Err)
    }
}

impl Launch<'_> {
    /// Creates the cgroup and forks the launcher.
    pub(super) fn spawn(self) -> Result<Launcher, LaunchError> {
        let Record { layout, cgroup, .. } = self.record;
        let skipped = layout.create(self.record).map_err(failed("create the container's cgroup"))?;
        if !skipped.is_empty() {
            // The shim has no logger, so the agent logs the warning. Losing it must not fail the start.
            let _ = std::fs::write(self.directory.0.join(SKIPPED_SETTINGS_FILE), skipped.join(", "));
        }
        // Populating a volume must not count against the container's limits, so in that case the
        // launcher joins the cgroup later.
        let group = layout.unified(cgroup).filter(|_| !staging::is_needed(self.record)).map(File::open);
        let group = group.transpose().map_err(failed("open the container's cgroup"))?;
        let (socket, monitor) =
            confinement::with_socket_label(self.record.label(), message::pair).map_err(failed("create a socket pair"))?;
        if let Some(process) = self.record.pid_parent() {
            parent::enter(process, "pid").map_err(failed("join the PID namespace"))?;
        }
        match fork::fork_into(self.namespaces(), group.as_ref()).map_err(failed("create the container's init process"))? {
            Some(pid) => Ok(Launcher { pid, socket }),
            None => {
                drop(socket);
                fork::run_and_exit(|| self.run(group.is_some(), &monitor))
            }
        }
    }

    /// Returns the namespaces to create at fork. The mount, network and cgroup namespaces are
    /// entered later.
    fn namespaces(&self) -> CloneFlags {
        let isolation = &self.record.config.spec.container.isolation;
        let kinds = [
            (HostNamespace::Pid, CloneFlags::CLONE_NEWPID),
            (HostNamespace::Ipc, CloneFlags::CLONE_NEWIPC),
            (HostNamespace::Uts, CloneFlags::CLONE_NEWUTS),
        ];
        let own: CloneFlags = kinds.into_iter().filter(|(shared, _)| !isolation.shares_namespace(*shared)).map(|(_, flag)| flag).collect();
        if self.record.pid_parent().is_some() { own - CloneFlags::CLONE_NEWPID } else { own }
    }

    /// The launcher's main function. Returns the container's exit code.
    fn run(mut self, is_in_group: bool, monitor: &OwnedFd) -> i32 {
        let (process, confinement) = match self.set_up_container(is_in_group) {
            Ok(prepared) => prepared,
            Err(error) => {
                error.report(monitor);
                return init::START_FAILED_EXIT_CODE;
            }
        };
        let answer = message::send_packet(monitor.as_fd(), PROCEED, &[]).and_then(|()| message::receive_packet(monitor.as_fd(), &mut [0]));
        if !matches!(answer, Ok((1, _))) {
            return init::START_FAILED_EXIT_CODE;
        }
        // `init::run` closes all descriptors, so exit without dropping their owners.
        fork::exit_now(init::run(&process, confinement, spec::init(self.record), monitor, self.streams.console.as_ref()))
    }

    fn set_up_container(&mut self, is_in_group: bool) -> Result<(Process, PendingConfinement), LaunchError> {
        let Record { layout, cgroup, config, .. } = self.record;
        // Make this process non-dumpable, because a process that could inspect it could use its
        // open host file descriptors.
        nix::sys::prctl::set_dumpable(false)
            .and_then(|()| nix::unistd::setsid())
            .map_err(failed("isolate the container's init process"))?;
        let confinement = PendingConfinement::open(&self.record.confinement.clone().unwrap_or_default());
        let confinement = confinement.map_err(failed("confine the container"))?;
        let host = mount::HostMounts::open(self.record).map_err(failed("open the host's mount namespace"))?;
        let (root, spec) = self.prepare_root()?;
        let groups = layout
            .joiner(layout.directories(cgroup).into_iter().filter(|_| !is_in_group))
            .map_err(failed("open the container's cgroup"))?;
        std::fs::write("/proc/self/oom_score_adj", spec.process.oom_score.to_string()).map_err(failed("set the container's OOM score"))?;
        enter_network(spec::network(self.record)).map_err(failed("enter the container's network namespace"))?;
        if let Some(process) = self.record.ipc_parent() {
            parent::enter(process, "ipc").map_err(failed("join the IPC namespace"))?;
        }
        set_hostname(&spec).map_err(failed("set the container's hostname"))?;
        let null = filesystem::enter(self.void, root.as_fd(), &spec, &host)?;
        groups.enter().map_err(failed("join the container's cgroup"))?;
        if !config.spec.container.isolation.shares_namespace(HostNamespace::Cgroup) {
            unshare(CloneFlags::CLONE_NEWCGROUP).map_err(failed("create the container's cgroup namespace"))?;
        }
        self.streams.install(&null, spec.process.uid).map_err(failed("set up the container's standard streams"))?;
        Ok((spec.process, confinement))
    }

    /// Performs the steps that need the host's file system and network. Returns the root mount and
    /// the spec.
    fn prepare_root(&mut self) -> Result<(OwnedFd, Spec), LaunchError> {
        let is_staged = staging::is_needed(self.record);
        if is_staged {
            staging::enter(self.directory, self.record).map_err(failed("mount the staging tmpfs"))?;
        }
        let root = root::create(self.directory, self.record, is_staged).map_err(failed("mount the root file system"))?;
        resolve_path::check_system_dirs(root.as_fd()).map_err(LaunchError::Rejected)?;
        root::restore_mtab(self.directory, self.record, root.as_fd());
        let mut spec = spec::build(self.record, self.directory, &root::accounts(root.as_fd()))?;
        self.stage_files(root.as_fd(), &mut spec.process)?;
        let dir = &spec.process.dir;
        resolve_path::ensure_dir(root.as_fd(), dir)
            .map_err(|error| LaunchError::Rejected(format!("cannot use `{dir}` as the working directory: {error}")))?;
        Ok((root, spec))
    }

    /// Puts the secrets, configs and volumes in the staging directory, and gives the process
    /// the secrets that are passed as environment variables.
    fn stage_files(&mut self, root: BorrowedFd<'_>, process: &mut Process) -> Result<(), LaunchError> {
        let ((sizes, file), wanted) = (std::mem::take(&mut self.values), &self.record.config.spec.container.values);
        let contents = Contents::of(wanted, &sizes, file).map_err(failed("read the container's secrets and configs"))?;
        versioned_files::unpack(&self.directory.staged_files(), &contents, self.record.mount_context().as_deref())
            .map_err(failed("write the container's secrets and configs"))?;
        volumes::stage(self.directory, self.record, root, &contents)?;
        volumes::create_bind_sources(self.record)
            .and_then(|()| volumes::relabel_binds(self.directory, self.record))
            .and_then(|()| volumes::stage_isolated_binds(self.directory, self.record))
            .map_err(|error| error.because(Cause::Mount))?;
        if self.record.docker_socket.is_some() {
            std::os::unix::fs::symlink(docker_socket::container_socket_path(), self.directory.socket_link())
                .map_err(failed("create the symlink to the Docker socket"))?;
        }
        process.fill_variables(&contents.stored_variables().map_err(failed("read the container's stored variables"))?);
        process.set_env(contents.variables().map_err(failed("read the secrets for the container's environment"))?);
        Ok(())
    }
}

fn enter_network(network: NetworkNamespace<'_>) -> io::Result<()> {
    match network {
        NetworkNamespace::Host => Ok(()),
        NetworkNamespace::Existing(path) => Ok(setns(File::open(path)?, CloneFlags::CLONE_NEWNET)?),
        NetworkNamespace::Empty => unshare(CloneFlags::CLONE_NEWNET).map_err(io::Error::from).and_then(|()| loopback::bring_up()),
    }
}

fn set_hostname(spec: &Spec) -> rustix::io::Result<()> {
    spec.hostname.iter().try_for_each(|name| rustix::system::sethostname(name.as_bytes()))?;
    spec.domain.iter().try_for_each(|name| rustix::system::setdomainname(name.as_bytes()))
}
