//! The agent's client for the shim. It keeps one spawner process running and sends requests to it.

use std::io;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tokio::io::AsyncReadExt;
use tokio::net::unix::pipe::Receiver;

use super::{ShimCommand, executable};
use crate::cgroup::scope;
use crate::shim::message::{self, Reply, Request};

/// How many times, and at what interval, joining the scope is retried.
const SCOPE_RETRIES: usize = 20;
const SCOPE_RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// How often a request is sent before it counts as lost. A killed spawner can lose it twice: the kernel
/// may close the reply pipe of a request that it has read before its socket, which then accepts the
/// request again.
const CALL_ATTEMPTS: usize = 3;

/// A handle to the spawner process, which starts container monitors on request.
pub(super) struct Spawner {
    /// The shim binary, on a read-only mount.
    program: OwnedFd,
    args: Vec<std::ffi::OsString>,
    process: Mutex<Option<Process>>,
}

struct Process {
    socket: OwnedFd,
    child: Child,
}

impl Spawner {
    /// Opens the shim binary. The spawner process is started on first use.
    pub(super) fn new(command: &ShimCommand) -> io::Result<Self> {
        Ok(Self { program: executable::open_protected(&command.program)?, args: command.args.clone(), process: Mutex::new(None) })
    }

    /// Ensures that the spawner runs in the containers' systemd scope, and thereby that the scope
    /// exists.
    pub(super) async fn join_scope(&self) -> io::Result<()> {
        static JOINING: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());
        let attempt = async || {
            let _one = JOINING.lock().await;
            let pid = self.pid()?;
            if scope::has_process(pid) { Ok(()) } else { cluster_async::spawn_blocking(move || scope::join(pid)).await? }
        };
        for _ in 0..SCOPE_RETRIES {
            if attempt().await.is_ok() {
                return Ok(());
            }
            tokio::time::sleep(SCOPE_RETRY_INTERVAL).await;
        }
        attempt().await
    }

    /// Returns the PID of the spawner, starting it if necessary.
    fn pid(&self) -> io::Result<u32> {
        let mut process = self.process.lock().unwrap_or_else(PoisonError::into_inner);
        process.take_if(|running| !matches!(running.child.try_wait(), Ok(None)));
        let running = process.take().map_or_else(|| self.spawn(), Ok)?;
        Ok(process.insert(running).child.id())
    }

    /// Sends a request and waits for the reply. Returns `None` if the shim died without replying.
    pub(super) async fn call(&self, request: &Request, streams: &[OwnedFd]) -> io::Result<Option<Reply>> {
        for _ in 0..CALL_ATTEMPTS {
            // Resending is safe: if a process were still handling the request, the reply pipe would
            // still be open. If the request was already carried out, the monitor rejects the duplicate.
            if let Some(reply) = self.submit(request, streams)?.await? {
                return Ok(Some(reply));
            }
        }
        Ok(None)
    }

    /// Sends a request with streams and returns a future for the reply. Dropping the future cancels
    /// the request.
    pub(super) fn submit(
        &self,
        request: &Request,
        streams: &[OwnedFd],
    ) -> io::Result<impl Future<Output = io::Result<Option<Reply>>> + Send + use<>> {
        let (reader, writer) = rustix::pipe::pipe_with(rustix::pipe::PipeFlags::CLOEXEC)?;
        self.send(request, &writer, streams)?;
        rustix::io::ioctl_fionbio(&reader, true)?;
        Ok(read_reply(Receiver::from_owned_fd(reader)?))
    }

    /// Sends a request to the spawner, restarting it if it has died.
    fn send(&self, request: &Request, reply: &OwnedFd, streams: &[OwnedFd]) -> io::Result<()> {
        let mut process = self.process.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(running) = process.as_ref() {
            match message::send(running.socket.as_fd(), request, reply, streams) {
                Ok(()) => return Ok(()),
                Err(error) => tracing::warn!(%error, "the shim has exited; restarting it"),
            }
        }
        *process = None;
        let running = self.spawn()?;
        message::send(running.socket.as_fd(), request, reply, streams)?;
        *process = Some(running);
        Ok(())
    }

    fn spawn(&self) -> io::Result<Process> {
        let (ours, theirs) = message::pair()?;
        // Executing the binary through `/proc/self/fd` works despite close-on-exec, because the
        // kernel resolves the path before it closes the descriptor.
        let child = Command::new(format!("/proc/self/fd/{}", self.program.as_raw_fd()))
            .arg0("cluster-shim")
            .args(&self.args)
            .env_clear()
            .stdin(Stdio::from(theirs))
            .stdout(Stdio::null())
            .current_dir("/")
            .spawn()?;
        let process = Process { socket: ours, child };
        // Restore the open-file limit before the first request, because containers inherit it from
        // the spawner.
        crate::open_files::restore(process.child.id())?;
        Ok(process)
    }
}

async fn read_reply(mut pipe: Receiver) -> io::Result<Option<Reply>> {
    let mut answer = Vec::new();
    pipe.read_to_end(&mut answer).await?;
    if answer.is_empty() {
        return Ok(None);
    }
    serde_json::from_slice(&answer).map(Some).map_err(io::Error::other)
}

impl Drop for Process {
    fn drop(&mut self) {
        // The spawner exits when the socket is shut down. Wait for it so that it does not become a
        // zombie.
        let _ = rustix::net::shutdown(&self.socket, rustix::net::Shutdown::Both);
        let _ = self.child.wait();
    }
}
