//! Runs the command-line tools of other firewalls.

use std::io;
use std::process::{Output, Stdio};
use std::time::Duration;

use tokio::io::AsyncWriteExt as _;
use tokio::process::Command;

use crate::NetworkError;

/// The timeout of one command. It is long because reloading firewalld takes many seconds on a slow
/// host.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(120);

/// Runs a program and returns its output, whatever its exit code.
pub(super) async fn output(program: &str, arguments: &[&str], input: &str) -> io::Result<Output> {
    let mut command = Command::new(program);
    command.args(arguments).env("LC_ALL", "C").stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.kill_on_drop(true).spawn()?;
    let finished = async {
        if let Some(mut stdin) = child.stdin.take() {
            // A broken pipe means that the program exited early. Its exit code and message give the
            // cause.
            let _ = stdin.write_all(input.as_bytes()).await;
        }
        child.wait_with_output().await
    };
    tokio::time::timeout(COMMAND_TIMEOUT, finished).await?
}

/// Runs a program that must succeed, and returns its standard output.
pub(super) async fn run(program: &str, arguments: &[&str], input: &str) -> Result<String, NetworkError> {
    checked(program, arguments, output(program, arguments, input).await)
}

/// Returns the standard output of a program that succeeded, or an error that names the command.
pub(super) fn checked(program: &str, arguments: &[&str], output: io::Result<Output>) -> Result<String, NetworkError> {
    let reason = match output {
        Ok(output) if output.status.success() => return Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
        Ok(output) => format!("{}: {}", output.status, String::from_utf8_lossy(&output.stderr).lines().next().unwrap_or_default()),
        Err(error) => error.to_string(),
    };
    Err(NetworkError::Firewall { command: format!("{program} {}", arguments.join(" ")), reason })
}
