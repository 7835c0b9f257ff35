//! WireGuard in user space, for kernels without it. This module starts and controls the process, and
//! `server` is the process itself.
//!
//! The process reads its settings from stdin. It then accepts connections on a Unix socket, each with
//! a list of changes as JSON, and responds with its state.

mod server;
mod tun;
mod udp;

use std::io::{self, ErrorKind};
use std::os::fd::AsRawFd as _;
use std::process::Stdio;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::UnixStream;
use tokio::time::timeout;

pub use self::server::main;
use crate::{Device, Key, PeerChange, Status};

/// The hidden subcommand that runs the process.
pub const SUBCOMMAND: &str = "wireguard";
/// The packet buffers of `gotatun` have 4,096 bytes.
pub(crate) const MAX_MTU: u16 = 4000;
/// The line that the process prints when it has started. Any other line is an error message.
const READY: &str = "ready";
const START_TIMEOUT: Duration = Duration::from_secs(30);
const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(20);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Serialize, Deserialize)]
struct Settings {
    name: String,
    private: Key,
    port: u16,
}

fn socket_name(device: &str) -> String {
    format!("{device}.sock")
}

pub(crate) async fn spawn(device: &Device, private: Key, port: u16) -> io::Result<()> {
    let mut command = tokio::process::Command::new("/proc/self/exe");
    command.arg0("cluster").args([SUBCOMMAND, &device.name]).env_clear().current_dir(&device.dir);
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn()?;
    let (mut stdin, stdout) = child.stdin.take().zip(child.stdout.take()).ok_or(ErrorKind::BrokenPipe)?;
    tokio::spawn(async move { child.wait().await });
    stdin.write_all(&serde_json::to_vec(&Settings { name: device.name.clone(), private, port })?).await?;
    drop(stdin);
    match timeout(START_TIMEOUT, BufReader::new(stdout).lines().next_line()).await?? {
        Some(line) if line == READY => Ok(()),
        error => Err(io::Error::other(error.unwrap_or_else(|| "the WireGuard process exited".to_owned()))),
    }
}

/// Each request makes the process check whether its interface still exists.
pub(crate) async fn wait_for_exit(device: &Device) {
    let exited = async {
        while !matches!(update(device, &[]).await, Ok(None)) {
            tokio::time::sleep(EXIT_POLL_INTERVAL).await;
        }
    };
    // A process that hangs is reported by whatever needs its port next.
    let _ = timeout(REQUEST_TIMEOUT, exited).await;
}

pub(crate) async fn update(device: &Device, changes: &[PeerChange]) -> io::Result<Option<Status>> {
    let exchange = async {
        // The directory's own path may be too long for a socket address.
        let dir = std::fs::File::open(&device.dir)?;
        let mut stream = UnixStream::connect(format!("/proc/self/fd/{}/{}", dir.as_raw_fd(), socket_name(&device.name))).await?;
        stream.write_all(&serde_json::to_vec(changes)?).await?;
        stream.shutdown().await?;
        let mut response = Vec::new();
        stream.read_to_end(&mut response).await?;
        io::Result::Ok(serde_json::from_slice(&response)?)
    };
    match timeout(REQUEST_TIMEOUT, exchange).await? {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::ConnectionRefused) => Ok(None),
        status => status.map(Some),
    }
}
