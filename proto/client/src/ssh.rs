//! Connects to a remote daemon through the system's ssh, so that the user's keys, agent and
//! configuration apply. On the remote host, `cluster dial` bridges the session to the daemon's
//! socket.

use std::io;
use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use cluster_api::flow_control;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncReadExt as _, Join, join};
use tokio::process::{ChildStdin, ChildStdout, Command};
use tonic::transport::{Channel, Endpoint};

use crate::failure::{Exit, Failure};

/// The first bytes that `cluster dial` writes, once it has connected to the daemon.
pub const GREETING: &[u8] = b"cluster\n";

/// The remote command. It uses sudo if the user cannot access the socket but has passwordless sudo.
const DIAL_COMMAND: &str =
    "sh -c 'as=; [ $(id -u) = 0 ] || [ -w /run/cluster/api.sock ] || ! sudo -n true 2>/dev/null || as=\"sudo -n\"; exec $as cluster dial'";

/// `[USER@]HOST[:PORT]`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Destination {
    /// `[USER@]HOST`, as passed to ssh.
    pub host: String,
    /// The port. If `None`, ssh's configuration decides.
    pub port: Option<u16>,
}

impl Destination {
    /// Parses the part of an address after `ssh://`.
    pub fn parse(text: &str) -> Option<Self> {
        let text = text.trim_end_matches('/');
        let (host, port) = match text.rsplit_once(':').filter(|(host, _)| !host.contains(':') || host.ends_with(']')) {
            Some((host, port)) => (host, Some(port.parse().ok()?)),
            None => (text, None),
        };
        let host = host.replace(['[', ']'], "");
        // ssh would interpret a host that starts with a dash as an option.
        let plain = !host.is_empty() && !host.starts_with('-') && !host.contains(['/', ' ', '\'', '"']);
        plain.then_some(Self { host, port })
    }

    /// Returns an ssh command with the port set. The caller adds the host.
    pub fn ssh(&self) -> Command {
        let mut command = Command::new("ssh");
        if let Some(port) = self.port {
            command.args(["-p", &port.to_string()]);
        }
        command
    }

    /// Returns the ssh command line that a user would type to reach the host.
    pub fn command_line(&self) -> String {
        let port = self.port.map(|port| format!("-p {port} ")).unwrap_or_default();
        format!("ssh {port}{}", self.host)
    }
}

impl std::str::FromStr for Destination {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        Self::parse(text.trim_start_matches("ssh://")).ok_or_else(|| format!("`{text}` is not USER@HOST or USER@HOST:PORT"))
    }
}

impl std::fmt::Display for Destination {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        // An IPv6 address is put in brackets so that the result can be parsed again.
        let (user, address) = self.host.split_at(self.host.rfind('@').map_or(0, |at| at + 1));
        if address.contains(':') {
            write!(f, "ssh://{user}[{address}]")?
        } else {
            write!(f, "ssh://{user}{address}")?
        }
        self.port.map_or(Ok(()), |port| write!(f, ":{port}"))
    }
}

/// Connects to the daemon at `to`.
pub(crate) async fn connect(to: &Destination) -> Result<Channel, Failure> {
    let (destination, opened) = (to.clone(), Arc::new(AtomicBool::new(false)));
    let dial = tower::service_fn(move |_| {
        let (to, opened) = (destination.clone(), Arc::clone(&opened));
        async move {
            // Hide ssh's errors when reconnecting: a daemon restart is expected, and the caller
            // reports the failure.
            let errors = if opened.load(Ordering::Relaxed) { Stdio::null() } else { Stdio::inherit() };
            let stream = open(&to, errors).await?;
            opened.store(true, Ordering::Relaxed);
            Ok::<_, io::Error>(TokioIo::new(stream))
        }
    });
    flow_control::with_large_windows(Endpoint::from_static("http://cluster")).connect_with_connector(dial).await.map_err(|error| {
        Failure::new("E0101", format!("cannot connect to the daemon at {to}"))
            .exit(Exit::Unavailable)
            .cause(root_cause(&error))
            .fix(format!("test the connection: {} cluster status", to.command_line()))
    })
}

fn root_cause(error: &dyn std::error::Error) -> String {
    error.source().map_or_else(|| error.to_string(), root_cause)
}

/// Starts one ssh process. It exits when its streams are closed.
async fn open(to: &Destination, errors: Stdio) -> io::Result<Join<ChildStdout, ChildStdin>> {
    let mut command = to.ssh();
    command.args(["-T", "--", &to.host, DIAL_COMMAND]);
    let not_started = |error: io::Error| io::Error::other(format!("could not run ssh: {error}"));
    let mut ssh = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(errors).spawn().map_err(not_started)?;
    let missing = || io::Error::other("cannot open a pipe to ssh");
    let (mut output, input) = (ssh.stdout.take().ok_or_else(missing)?, ssh.stdin.take().ok_or_else(missing)?);
    let mut greeting = [0; GREETING.len()];
    output.read_exact(&mut greeting).await.map_err(|_| io::Error::other("ssh closed the connection; its messages are above"))?;
    if greeting != GREETING {
        return Err(io::Error::other("the host sent unexpected output; its shell must print nothing in a non-interactive session"));
    }
    Ok(join(output, input))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ssh_destinations_are_parsed_and_option_like_hosts_are_rejected() {
        let found = |text: &str| Destination::parse(text).map(|to| (to.host, to.port));
        assert_eq!(found("root@n1"), Some(("root@n1".to_owned(), None)));
        assert_eq!(found("n1:2222/"), Some(("n1".to_owned(), Some(2222))));
        assert_eq!(found("me@[fd00::1]:22"), Some(("me@fd00::1".to_owned(), Some(22))));
        for text in ["root@n1", "n1:2222", "me@[fd00::1]:22", "[fd00::1]"] {
            assert_eq!(Destination::parse(text).unwrap().to_string(), format!("ssh://{text}"));
        }
        for wrong in ["", "-oProxyCommand=x", "n1:port", "a b", "n1/run/x.sock"] {
            assert_eq!(found(wrong), None, "{wrong}");
        }
    }
}
