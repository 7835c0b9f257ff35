//! Types for running an additional process in a container: the request, and the client's handle to
//! the process.

use std::fmt;

use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite};

use crate::{Cut, OutputMask, RuntimeError};

/// A request to run a process in a running container. Anything not set here is the same as for the
/// container's main process.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Exec {
    /// The program and its arguments. The program is looked up inside the container.
    pub command: Vec<String>,
    /// Environment variables as `KEY=VALUE`. They override the container's.
    pub env: Vec<String>,
    /// The working directory. Defaults to the container's.
    pub dir: Option<String>,
    /// The user as `user[:group]`. Defaults to the container's.
    pub user: Option<String>,
    /// If set, the process gets a terminal of this size.
    pub terminal: Option<TerminalSize>,
    /// Whether the process runs in the background, without streams.
    pub detached: bool,
    /// Whether child processes keep running after the process exits normally, until the container
    /// exits.
    #[serde(default)]
    pub spares: bool,
}

/// The size of a terminal, in characters.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct TerminalSize {
    /// The number of rows.
    pub rows: u16,
    /// The number of columns.
    pub columns: u16,
}

/// A control message from the client to a process.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Control {
    /// Resizes the terminal.
    Size(TerminalSize),
    /// Sends a signal, given by name such as `SIGINT`.
    Signal(String),
}

/// The client's handle to a process in a container. Dropping `ended` kills the process and all its
/// descendants.
pub struct Execution {
    /// The standard input. Dropping it sends end-of-file.
    pub input: Box<dyn AsyncWrite + Send + Unpin>,
    /// The standard output. With a terminal, this includes standard error.
    pub output: Box<dyn AsyncRead + Send + Unpin>,
    /// The standard error.
    pub errors: Box<dyn AsyncRead + Send + Unpin>,
    /// Resizes the terminal or sends a signal.
    pub control: Box<dyn Fn(Control) + Send + Sync>,
    /// Resolves to the exit code, from 0 to 255.
    pub ended: BoxFuture<'static, Result<i32, RuntimeError>>,
}

impl fmt::Debug for Execution {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Execution")
    }
}

/// Reads an output of a process to its end, and returns its last `limit` bytes without secrets.
pub async fn last_output(mut stream: impl AsyncRead + Unpin, limit: usize, mask: &OutputMask) -> String {
    let (mut last, mut chunk, mut cut) = (Vec::new(), [0; 4096], Cut::Nowhere);
    while let Ok(count @ 1..) = stream.read(&mut chunk).await {
        last.extend(&chunk[..count]);
        if last.len() > limit {
            last.drain(..last.len() - limit);
            cut = Cut::AtStart;
        }
    }
    mask.apply(&String::from_utf8_lossy(&last), cut)
}
