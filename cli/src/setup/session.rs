//! The local side of host setup: one ssh connection that uploads this binary to the host, starts it
//! as root and sends it requests.

use std::path::Path;
use std::process::Stdio;

use cluster_client::{Destination, Exit, Failure};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader, Lines};
use tokio::process::{Child, ChildStderr, ChildStdin, ChildStdout};
use tokio::task::JoinHandle;

use crate::upgrade::BinarySources;
use cluster_client::setup::{BINARY_PATH, HostState, ReportLine, STAGED_BINARY_PATH, SetupRequest, SetupResponse, SshOrigin};

/// The prefix of the bootstrap script's first line. Earlier output, such as a login banner, is
/// ignored.
const GREETING: &str = "cluster-setup ";

/// A connection to the setup process on a remote host.
pub(crate) struct SetupSession {
    ssh: Child,
    hears: ChildStdin,
    said: Lines<BufReader<ChildStdout>>,
    errors: JoinHandle<String>,
    to: Destination,
}

/// The information about the host that the bootstrap script reports.
struct RemoteHostInfo {
    platform: String,
    is_root: bool,
    digest: String,
}

impl SetupSession {
    /// Connects to a host and starts this binary on it. Unless `asks` is set, ssh may not prompt
    /// for a password or for host key confirmation.
    pub(super) async fn open(to: &Destination, key: Option<&Path>, asks: bool, builds: &BinarySources) -> Result<Self, Failure> {
        let mut command = to.ssh();
        if let Some(key) = key {
            command.arg("-i").arg(key);
        }
        if !asks {
            command.args(["-o", "BatchMode=yes"]);
        }
        command.args(["-T", "--", &to.host, &bootstrap_command()]);
        let mut ssh = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true).spawn()?;
        let missing = || Failure::new("E0902", "cannot open a pipe to ssh");
        let said = BufReader::new(ssh.stdout.take().ok_or_else(missing)?).lines();
        let (hears, errors) =
            (ssh.stdin.take().ok_or_else(missing)?, cluster_async::spawn(stderr_tail(ssh.stderr.take().ok_or_else(missing)?)));
        let mut link = Self { ssh, hears, said, errors, to: to.clone() };
        link.upload_and_start(builds).await?;
        Ok(link)
    }

    /// Starts the binary on the host. Uploads it first, unless an identical binary is already
    /// installed there.
    async fn upload_and_start(&mut self, builds: &BinarySources) -> Result<(), Failure> {
        let machine = self.greeting().await?;
        let Some(architecture) = machine.platform.strip_prefix("Linux ") else {
            return Err(Failure::new("E0210", format!("{} runs {}", self.to.host, machine.platform)).fix("use a host that runs Linux"));
        };
        let Some(build) = builds.find(architecture).await? else {
            let available = builds.loaded().await.architectures();
            let what = format!("{} runs {}, but the available binaries are for Linux on {available}", self.to.host, machine.platform);
            return Err(Failure::new("E0210", what).fix("pass a release, or a file for that architecture: --binary URL|FILE"));
        };
        if !machine.is_root {
            let failure =
                Failure::new("E0410", format!("{} is not root and cannot use sudo without a password", self.to.host)).exit(Exit::Denied);
            return Err(failure.fix(
                "use root@HOST, or enable passwordless sudo on the host: echo \"$USER \
                 ALL=(ALL) NOPASSWD: ALL\" | sudo tee /etc/sudoers.d/$USER",
            ));
        }
        let sent: &[u8] = if machine.digest == build.digest { &[] } else { &build.program };
        let sending = async {
            self.hears.write_all(format!("{}\n", sent.len()).as_bytes()).await?;
            self.hears.write_all(sent).await?;
            self.hears.flush().await
        };
        match sending.await {
            Ok(()) => Ok(()),
            Err(_) => Err(self.connection_failure().await),
        }
    }

    async fn greeting(&mut self) -> Result<RemoteHostInfo, Failure> {
        while let Some(line) = self.said.next_line().await? {
            let Some(rest) = line.strip_prefix(GREETING) else { continue };
            let mut words = rest.split(' ');
            let mut word = || words.next().unwrap_or_default().to_owned();
            return Ok(RemoteHostInfo { platform: format!("{} {}", word(), word()), is_root: word() == "root", digest: word() });
        }
        Err(self.connection_failure().await)
    }

    /// Returns the address by which the host was reached.
    pub(crate) fn via(&self) -> SshOrigin {
        let host = self.to.host.rsplit('@').next().unwrap_or_default().to_owned();
        SshOrigin { host, is_default_port: self.to.port.is_none_or(|port| port == 22) }
    }

    /// Sends a request and waits for it to complete, passing progress lines to `tell`.
    pub(crate) async fn request(&mut self, ask: &SetupRequest, tell: impl Fn(ReportLine)) -> Result<HostState, Failure> {
        let words = serde_json::to_string(ask).map_err(|error| Failure::usage(error.to_string()))?;
        if self.hears.write_all(format!("{words}\n").as_bytes()).await.is_err() {
            return Err(self.connection_failure().await);
        }
        while let Some(line) = self.said.next_line().await? {
            match serde_json::from_str(&line) {
                Ok(SetupResponse::Line(line)) => tell(line),
                Ok(SetupResponse::Done(host_state)) => return Ok(host_state),
                Ok(SetupResponse::Failed(refusal)) => return Err(refusal.into()),
                Err(error) => return Err(Failure::new("E0901", format!("unexpected response from {}: {error}", self.to.host))),
            }
        }
        Err(self.connection_failure().await)
    }

    /// Closes the session and waits for unconfirmed changes to be rolled back.
    pub(crate) async fn close(mut self) {
        drop(self.hears);
        // The exit status of ssh no longer matters at this point.
        let _ = self.ssh.wait().await;
    }

    /// Builds the error for a closed connection from the last stderr lines of ssh and the remote
    /// shell.
    async fn connection_failure(&mut self) -> Failure {
        let said = (&mut self.errors).await.unwrap_or_default();
        let failure = Failure::new("E0101", format!("cannot set up {} over ssh", self.to.host)).exit(Exit::Unavailable);
        let failure = said.lines().fold(failure, |failure, line| failure.cause(line.trim()));
        if said.contains("GLIBC_") {
            return failure
                .fix("the host's glibc is too old for this binary: build `cluster` on a system whose glibc is no newer than the host's");
        }
        failure.fix(format!("test the connection: {}", self.to.command_line()))
    }
}

/// Returns the last lines that ssh and the remote processes wrote to stderr.
async fn stderr_tail(mut errors: ChildStderr) -> String {
    let mut said = Vec::new();
    // After a read error, use what was read so far.
    let _ = errors.read_to_end(&mut said).await;
    let said = String::from_utf8_lossy(&said);
    let lines: Vec<&str> = said.lines().filter(|line| !line.trim().is_empty()).collect();
    lines[lines.len().saturating_sub(4)..].join("\n")
}

/// Returns the remote shell command, which prints information about the host, receives the binary
/// and executes it. The command is a single line so that it works in any login shell.
fn bootstrap_command() -> String {
    let root = format!(
        "umask 022; PATH=$PATH:/usr/local/sbin:/usr/sbin:/sbin; rm -f {STAGED_BINARY_PATH}; if [ $0 = 0 ]; then exec {BINARY_PATH} setup; fi; \
         trap \"rm -f {STAGED_BINARY_PATH}; exit\" HUP INT TERM PIPE; head -c $0 >{STAGED_BINARY_PATH}; \
         [ $(wc -c <{STAGED_BINARY_PATH}) = $0 ] && chmod 755 {STAGED_BINARY_PATH} && {STAGED_BINARY_PATH} --version >/dev/null && exec {STAGED_BINARY_PATH} setup; rm -f {STAGED_BINARY_PATH}"
    );
    let script = [
        "as=; may=root; if [ $(id -u) != 0 ]; then as=\"sudo -n\"; sudo -n true 2>/dev/null || may=user; fi".to_owned(),
        format!("echo {GREETING}$(uname -sm) $may $(sha256sum {BINARY_PATH} 2>/dev/null | cut -c1-64)"),
        format!("read -r size && exec $as sh -c \"{}\" $size", root.replace('\\', "\\\\").replace('"', "\\\"").replace('$', "\\$")),
    ];
    format!("sh -c '{}'", script.join("; "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bootstrap_command_has_one_quoted_argument_on_one_line() {
        let shell = bootstrap_command();
        assert_eq!((shell.matches('\'').count(), shell.lines().count()), (2, 1), "{shell}");
    }
}
