//! What a user runs in a container beside its own process: how it is asked for, and how its caller holds it.

use std::fmt;

use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncWrite};

use crate::RuntimeError;

/// A process that is wanted in a running container. It is what the container's own process is, but for what is said here.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Exec {
    /// The program, found as the container would find it, and its arguments.
    pub command: Vec<String>,
    /// `KEY=VALUE`, later than the container's.
    pub env: Vec<String>,
    /// Working directory; the container's when absent.
    pub dir: Option<String>,
    /// `user[:group]`; the container's when absent.
    pub user: Option<String>,
    /// It has a terminal of this size.
    pub terminal: Option<TerminalSize>,
    /// It runs on without its caller, and without streams.
    pub detached: bool,
    /// What it has started runs on when it ends by itself, until the container ends.
    #[serde(default)]
    pub spares: bool,
}

/// The size of a terminal, in characters.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct TerminalSize {
    /// Lines.
    pub rows: u16,
    /// Characters of a line.
    pub columns: u16,
}

/// What a caller does to a process beside its streams.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Control {
    /// His terminal has another size.
    Size(TerminalSize),
    /// A signal by its name, such as `SIGINT`.
    Signal(String),
}

/// A process in a container, as its caller holds it. Whoever drops `ended` wants it no longer: it is killed, with all that it started.
pub struct Execution {
    /// Its standard input. Dropped, it ends.
    pub input: Box<dyn AsyncWrite + Send + Unpin>,
    /// Its standard output; with a terminal, all that it prints.
    pub output: Box<dyn AsyncRead + Send + Unpin>,
    /// Its standard error.
    pub errors: Box<dyn AsyncRead + Send + Unpin>,
    /// Gives its terminal another size, or it a signal.
    pub control: Box<dyn Fn(Control) + Send + Sync>,
    /// Its exit code: 0 to 255.
    pub ended: BoxFuture<'static, Result<i32, RuntimeError>>,
}

impl fmt::Debug for Execution {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Execution")
    }
}
