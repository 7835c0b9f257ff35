//! The daemon's handle to one router process, which it controls through a Unix socket named after
//! the router's PID.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::os::fd::{AsFd as _, BorrowedFd, OwnedFd};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::os::unix::net::UnixListener;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{fs, io};

use cluster_types::{Scheme, SyncItem, SyncSet, SyncUpdate, ViewItems};
use rustix::process::{Pid, Signal, WaitOptions, kill_process, waitpid};
use serde::de::DeserializeOwned;
use tokio::net::UnixStream;
use tokio::sync::Notify;

use crate::control_socket::{self, CertificateBundle, ControlRequest, HelloResponse};
use crate::process;

/// The running binary, even if its file has been replaced.
const CURRENT_EXE: &str = "/proc/self/exe";
/// The timeout of a control request. A router that takes longer is assumed to be hung.
const CONTROL_TIMEOUT: Duration = Duration::from_secs(20);

/// A handle to one router process.
#[derive(Default)]
pub(super) struct RouterHandle {
    pub(super) socket: PathBuf,
    pub(super) answering: BTreeSet<Ipv4Addr>,
    /// Whether the router runs a different binary or has asked to be replaced.
    is_stale: Arc<AtomicBool>,
    is_retired: bool,
    has_ended: Arc<AtomicBool>,
    ports: Vec<Scheme>,
    view: Option<Arc<ViewItems>>,
    certificates: Option<Arc<SyncSet<CertificateBundle>>>,
}

impl RouterHandle {
    /// Starts a router. It receives its control socket as standard input, and an empty working
    /// directory to use as its root.
    pub(super) fn start(directory: &Path) -> io::Result<Self> {
        let (empty, unnamed) = (directory.join("empty"), directory.join("next"));
        fs::DirBuilder::new().recursive(true).mode(0o700).create(&empty)?;
        let _ = fs::remove_file(&unnamed);
        let mut command = Command::new(CURRENT_EXE);
        command.arg0("cluster").args([process::SUBCOMMAND, &binary_id()?]).env_clear().current_dir(empty);
        let child = command.stdin(OwnedFd::from(UnixListener::bind(&unnamed)?)).stdout(Stdio::null()).spawn()?;
        let socket = directory.join(child.id().to_string());
        fs::rename(unnamed, &socket)?;
        tracing::info!(pid = child.id(), "starting a router");
        Ok(Self { socket, ..Self::default() })
    }

    /// Adopts a router that a previous daemon started, and adds its listening sockets to `ports`.
    pub(super) async fn adopt(socket: PathBuf, ports: &mut BTreeMap<Scheme, OwnedFd>, wake: &Arc<Notify>) -> Option<Self> {
        let mut member = Some(Self { socket, ..Self::default() }).filter(|member| !member.socket.is_dir())?;
        let (hello, sockets) =
            call::<HelloResponse>(&member.socket, &ControlRequest::Hello, &[]).await.inspect_err(|error| member.kill(error)).ok()?;
        ports.extend(hello.ports.iter().copied().zip(sockets));
        member.is_stale.store(binary_id().ok() != Some(hello.build), Ordering::Relaxed);
        member.ports = hello.ports;
        member.watch(wake);
        Some(member)
    }

    /// Notifies `wake` when the router asks to be replaced or exits.
    pub(super) fn watch(&self, wake: &Arc<Notify>) {
        let (socket, wake, [is_stale, has_ended]) =
            (self.socket.clone(), Arc::clone(wake), [&self.is_stale, &self.has_ended].map(Arc::clone));
        cluster_async::spawn(async move {
            while call_without_timeout::<()>(&socket, &ControlRequest::Watch, &[]).await.is_ok() {
                is_stale.store(true, Ordering::Relaxed);
                wake.notify_one();
            }
            has_ended.store(true, Ordering::Relaxed);
            wake.notify_one();
        });
    }

    pub(super) fn accepts(&self) -> bool {
        !self.ports.is_empty()
    }

    /// Returns whether the router is still serving with the view from a previous daemon.
    pub(super) fn serves_inherited_view(&self) -> bool {
        self.accepts() && self.view.is_none() && !self.has_ended.load(Ordering::Relaxed)
    }

    pub(super) fn is_fresh(&self) -> bool {
        !self.is_stale.load(Ordering::Relaxed)
    }

    /// Sends the changes to the view and the certificates, and updates the set of draining
    /// replicas.
    pub(super) async fn sync(&mut self, view: &Arc<ViewItems>, certificates: Option<&Arc<SyncSet<CertificateBundle>>>) -> io::Result<()> {
        if let Some(news) = certificates.map(|certificates| delta(&mut self.certificates, certificates)).filter(|news| !news.is_empty()) {
            call::<()>(&self.socket, &ControlRequest::Certificates(news), &[]).await?;
        }
        let news = delta(&mut self.view, view);
        if !news.is_empty() || !self.answering.is_empty() || self.has_ended.load(Ordering::Relaxed) {
            (self.answering, _) = call(&self.socket, &ControlRequest::View(news), &[]).await?;
        }
        Ok(())
    }

    /// Clears the record of what was sent, so that the next `sync` sends everything.
    pub(super) fn reset_sync_state(self) -> Self {
        Self { view: None, certificates: None, ..self }
    }

    pub(super) async fn listen(&mut self, ports: &BTreeMap<Scheme, OwnedFd>) -> io::Result<()> {
        for (scheme, socket) in ports {
            if !self.ports.contains(scheme) {
                call::<()>(&self.socket, &ControlRequest::Listen(*scheme), &[socket.as_fd()]).await?;
                self.ports.push(*scheme);
            }
        }
        Ok(())
    }

    pub(super) async fn retire(&mut self) -> io::Result<()> {
        if !self.is_retired {
            call::<()>(&self.socket, &ControlRequest::Retire, &[]).await?;
            (self.is_retired, self.ports) = (true, Vec::new());
        }
        Ok(())
    }

    /// Kills an unresponsive router and removes its socket. If the socket refused the connection,
    /// no signal is sent, because the router has exited and the PID in the socket's name may now
    /// belong to another process.
    pub(super) fn kill(&self, error: &io::Error) {
        let pid = self.socket.file_name().and_then(|name| Pid::from_raw(name.to_str()?.parse().ok()?));
        if !self.is_retired {
            tracing::warn!(socket = %self.socket.display(), %error, "a router has exited or is not responding");
        }
        if let Some(pid) = pid {
            if error.kind() != io::ErrorKind::ConnectionRefused {
                let _ = kill_process(pid, Signal::KILL);
            }
            cluster_async::spawn(async move {
                tokio::time::sleep(Duration::from_secs(1)).await;
                // Reap the process. This fails harmlessly for a router started by a previous
                // daemon, which is not a child of this process.
                let _ = waitpid(Some(pid), WaitOptions::NOHANG);
            });
        }
        let _ = fs::remove_file(&self.socket);
    }
}

fn delta<T: SyncItem>(sent: &mut Option<Arc<SyncSet<T>>>, wanted: &Arc<SyncSet<T>>) -> SyncUpdate<T> {
    match sent.replace(Arc::clone(wanted)) {
        Some(sent) if Arc::ptr_eq(&sent, wanted) => SyncUpdate::default(),
        Some(sent) => SyncUpdate::between(&sent, wanted),
        None => SyncUpdate::full(wanted),
    }
}

/// Returns an identifier of the running binary from its inode and modification time, without
/// reading it.
fn binary_id() -> io::Result<String> {
    fs::metadata(CURRENT_EXE).map(|file| format!("{}.{}", file.ino(), file.mtime()))
}

pub(super) async fn call<T: DeserializeOwned>(
    socket: &Path,
    call: &ControlRequest,
    sockets: &[BorrowedFd<'_>],
) -> io::Result<(T, Vec<OwnedFd>)> {
    tokio::time::timeout(CONTROL_TIMEOUT, call_without_timeout(socket, call, sockets)).await?
}

pub(super) async fn call_without_timeout<T: DeserializeOwned>(
    socket: &Path,
    call: &ControlRequest,
    sockets: &[BorrowedFd<'_>],
) -> io::Result<(T, Vec<OwnedFd>)> {
    let mut line = UnixStream::connect(socket).await?;
    control_socket::send(&mut line, call, sockets).await?;
    control_socket::receive(&mut line).await
}
