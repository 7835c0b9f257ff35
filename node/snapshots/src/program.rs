//! Runs the programs of btrfs-progs, coreutils and util-linux.

use std::ffi::OsStr;
use std::io;
use std::process::Stdio;

use tokio::io::AsyncReadExt as _;
use tokio::process::{Child, ChildStderr, Command};

use crate::SnapshotError;
use crate::error::failed;

/// How much of a program's error output is kept.
const MAX_MESSAGE_BYTES: u64 = 4_096;

/// A running program, which is killed if this is dropped.
pub(crate) struct Program {
    pub(crate) child: Child,
    command: String,
    errors: tokio::task::JoinHandle<String>,
}

impl Program {
    /// Starts a program with the words `arguments` and then `operands`. Its input and output are pipes.
    pub(crate) fn start(name: &'static str, arguments: &[&str], operands: &[&dyn Operand]) -> Result<Self, SnapshotError> {
        let mut command = Command::new(name);
        command.args(arguments).args(operands.iter().map(|operand| operand.as_ref())).env("LC_ALL", "C").kill_on_drop(true);
        let mut child = match command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Err(SnapshotError::NoProgram(name, package(name)));
            }
            started => started.map_err(failed("start a program"))?,
        };
        let errors = cluster_async::spawn(read_message(child.stderr.take()));
        let words = arguments.iter().copied().filter(|word| !word.starts_with('-')).take(2);
        Ok(Self { child, command: Vec::from_iter([name].into_iter().chain(words)).join(" "), errors })
    }

    /// Waits for the program to succeed, and returns the output that has not been taken.
    pub(crate) async fn finish(self) -> Result<String, SnapshotError> {
        let output = self.child.wait_with_output().await.map_err(failed("wait for a program"))?;
        let message = self.errors.await.map_err(failed("read a program's errors"))?;
        // `btrfs receive` skips data that it cannot clone, and still exits with 0.
        if output.status.success() && !message.contains("ERROR:") {
            return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
        }
        let message = if message.is_empty() { output.status.to_string() } else { message };
        Err(SnapshotError::Program { command: self.command, message })
    }
}

fn package(program: &str) -> &'static str {
    match program {
        "btrfs" | "mkfs.btrfs" => "btrfs-progs",
        "cp" => "coreutils",
        _ => "util-linux",
    }
}

/// A path or a text on a command line.
pub(crate) trait Operand: AsRef<OsStr> + Sync {}

impl<T: AsRef<OsStr> + Sync> Operand for T {}

pub(crate) async fn run(name: &'static str, arguments: &[&str], operands: &[&dyn Operand]) -> Result<String, SnapshotError> {
    Program::start(name, arguments, operands)?.finish().await
}

/// Reads all error output, so that the program never blocks on it, and returns its start as one line.
async fn read_message(errors: Option<ChildStderr>) -> String {
    let (Some(mut errors), mut start) = (errors, Vec::new()) else { return String::new() };
    // After a read error, the exit status still tells whether the program has failed.
    let _ = (&mut errors).take(MAX_MESSAGE_BYTES).read_to_end(&mut start).await;
    let _ = tokio::io::copy(&mut errors, &mut tokio::io::sink()).await;
    // The names in the text can come from another host.
    String::from_utf8_lossy(&start).trim().replace(char::is_control, " ")
}

/// Runs a system call that can wait for the disk.
pub(crate) async fn blocking<T: Send + 'static>(
    action: &'static str,
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T, SnapshotError> {
    cluster_async::spawn_blocking(work).await.map_err(failed(action))?.map_err(failed(action))
}
