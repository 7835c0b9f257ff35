//! Starts the upgrade supervisor (`cluster successor`), which installs a new binary on this host.
//! It runs the current binary in a separate process that outlives this daemon.

use std::ffi::{OsStr, OsString};
use std::io;
use std::process::Stdio;

use cluster_runtime::{Execution, RuntimeError};
use futures::FutureExt as _;
use tokio::process::Command;
use tonic::async_trait;

use cluster_host::config::DaemonConfig;

/// Spawns the upgrade supervisor on behalf of the agent.
pub(crate) struct UpgradeLauncher {
    words: Vec<OsString>,
}

impl UpgradeLauncher {
    /// Creates the launcher for the daemon with this configuration.
    pub(crate) fn new(config: &DaemonConfig) -> Self {
        let (own, note) = (std::process::id().to_string(), config.data_dir.join("given-up"));
        let flags: [(&str, &OsStr); 3] = [("--daemon", own.as_ref()), ("--socket", config.socket.as_ref()), ("--note", note.as_ref())];
        let words = flags.into_iter().flat_map(|(flag, value)| [flag.into(), value.to_owned()]);
        Self { words: std::iter::once("successor".into()).chain(words).collect() }
    }
}

#[async_trait]
impl cluster_agent::Upgrader for UpgradeLauncher {
    async fn start_upgrade(&self, digest: Option<&str>) -> Result<Execution, RuntimeError> {
        let broken = |error: io::Error| RuntimeError::Failed(format!("failed to run the upgrade supervisor: {error}"));
        let mut command = Command::new("/proc/self/exe");
        command.args(&self.words).args(digest.map(|digest| format!("--take={digest}")));
        let mut process =
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true).spawn().map_err(broken)?;
        let (Some(input), Some(output), Some(errors)) = (process.stdin.take(), process.stdout.take(), process.stderr.take()) else {
            return Err(broken(io::ErrorKind::BrokenPipe.into()));
        };
        let ended = async move { process.wait().await.map(|status| status.code().unwrap_or(1)).map_err(broken) };
        Ok(Execution {
            input: Box::new(input),
            output: Box::new(output),
            errors: Box::new(errors),
            control: Box::new(|_| ()),
            ended: ended.boxed(),
        })
    }
}
