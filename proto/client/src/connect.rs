//! Connects to a daemon's socket, locally or over ssh, or to a manager's port with a certificate or
//! an access token.
//!
//! The connection is made before the first request, so that an unreachable daemon can be
//! distinguished from one that returns an error.

use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::time::Duration;

use cluster_api::pb::ca_client::CaClient;
use cluster_api::status::{self, code};
use cluster_api::{Caller, Credentials, DEFAULT_PORT, DEFAULT_SOCKET, caller, flow_control, pb, tls};
use cluster_types::AccessToken;
use hyper_util::rt::TokioIo;
use tokio::io::DuplexStream;
use tokio::net::{TcpStream, UnixStream};
use tonic::transport::{Channel, Endpoint};

pub use crate::connection::Connection;
use crate::failure::{Exit, Failure};
use crate::ssh::{self, Destination};

/// The timeout for connecting to a daemon or manager.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// An address to send requests to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Host {
    /// The unix socket of a daemon.
    Socket(PathBuf),
    /// The daemon of another host, through ssh.
    Ssh(Destination),
    /// `HOST:PORT` of a manager, or those of several, separated by commas.
    Manager(String),
}

impl FromStr for Host {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if let Some(path) = text.strip_prefix("unix://").or_else(|| text.starts_with('/').then_some(text)) {
            return if path.starts_with('/') { Ok(Self::Socket(path.into())) } else { Err(format!("`{path}` is not an absolute path")) };
        }
        if let Some(to) = text.strip_prefix("ssh://") {
            return Destination::parse(to).map(Self::Ssh).ok_or_else(|| format!("invalid address `{text}`: expected ssh://USER@HOST"));
        }
        if text.contains(',') {
            let parse = |part: &str| match part.trim().parse()? {
                Self::Manager(address) => Ok(address),
                _ => Err(format!("invalid address `{text}`: only managers' ports can be listed, as in HOST:PORT,HOST:PORT")),
            };
            return Ok(Self::Manager(text.split(',').map(parse).collect::<Result<Vec<_>, String>>()?.join(",")));
        }
        let address = text.strip_prefix("tcp://").or_else(|| text.strip_prefix("https://")).unwrap_or(text).trim_end_matches('/');
        if address.contains("://") {
            return Err(format!("unsupported scheme in `{text}`: use unix:///PATH, ssh://USER@HOST or HOST:PORT"));
        }
        parse_manager_address(address)
            .map(Self::Manager)
            .ok_or_else(|| format!("invalid address `{text}`: expected unix:///PATH, ssh://USER@HOST or HOST:PORT"))
    }
}

/// Normalizes an address to `HOST:PORT`, adding the default port if needed.
fn parse_manager_address(address: &str) -> Option<String> {
    if let Ok(address) = address.parse::<std::net::Ipv6Addr>() {
        return Some(format!("[{address}]:{DEFAULT_PORT}"));
    }
    let (host, port) = match address.rsplit_once(':').filter(|(host, _)| !host.contains(':') || host.ends_with(']')) {
        Some((host, port)) => (host, port.parse::<u16>().ok()?),
        None => (address, DEFAULT_PORT),
    };
    let plain = !host.is_empty() && host.chars().all(|c| c.is_ascii_alphanumeric() || "-._[]:".contains(c));
    plain.then(|| format!("{host}:{port}"))
}

impl std::fmt::Display for Host {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Socket(path) => write!(f, "unix://{}", path.display()),
            Self::Ssh(to) => write!(f, "{to}"),
            Self::Manager(address) => f.write_str(address),
        }
    }
}

impl Default for Host {
    fn default() -> Self {
        Self::Socket(DEFAULT_SOCKET.into())
    }
}

/// How the client authenticates at a manager's port.
#[derive(Clone)]
pub enum Authentication {
    /// A manager's certificate. Anyone who can read its private key acts as the cluster's operator.
    Certificate(Credentials),
    /// An access token, for users and programs outside the cluster.
    Token(AccessToken),
}

/// An address and the credentials for it.
#[derive(Clone)]
pub struct Target {
    /// The address.
    pub host: Host,
    /// The credentials. Required for a manager's port, unused for a socket.
    pub proof: Option<Authentication>,
    /// The name under which the user knows the target, such as a context name.
    pub name: Option<String>,
}

/// Connects to `target`.
pub(crate) async fn connect(target: &Target) -> Result<Connection, Failure> {
    match (&target.host, &target.proof) {
        (Host::Socket(path), _) => Ok(Connection::new(connect_socket(path).await?)),
        (Host::Ssh(to), _) => Ok(Connection::new(ssh::connect(to).await?)),
        (Host::Manager(address), Some(Authentication::Certificate(credentials))) => {
            let connection = Connection::new(connect_with_certificate(address, credentials).await?);
            Ok(connection.with_identity(caller::FORWARDED_HEADER, &Caller::OPERATOR.to_forwarded()))
        }
        (Host::Manager(address), Some(Authentication::Token(token))) => {
            Ok(Connection::new(connect_with_token(address, token).await?).with_identity(caller::TOKEN_HEADER, &token.to_string()))
        }
        (Host::Manager(address), None) => {
            Err(Failure::new("E0107", format!("the manager {address} requires a certificate or an access token")).exit(Exit::Denied))
        }
    }
}

/// Creates a connection over an existing stream. It cannot reconnect once the stream is closed.
pub(crate) async fn connect_over_stream(stream: DuplexStream) -> Result<Connection, Failure> {
    let mut stream = Some(TokioIo::new(stream));
    let dial =
        tower::service_fn(move |_| std::future::ready(stream.take().ok_or_else(|| std::io::Error::other("the connection is closed"))));
    let channel = flow_control::with_large_windows(Endpoint::from_static("http://cluster")).connect_with_connector(dial).await;
    let channel =
        channel.map_err(|error| Failure::new("E0101", format!("cannot connect to the node's daemon: {error}")).exit(Exit::Unavailable))?;
    Ok(Connection::new(channel))
}

async fn connect_socket(path: &Path) -> Result<Channel, Failure> {
    let tried = tokio::time::timeout(CONNECT_TIMEOUT, UnixStream::connect(path)).await;
    tried.unwrap_or_else(|_| Err(std::io::ErrorKind::TimedOut.into())).map_err(|error| daemon_connect_error(path, &error))?;
    let endpoint = Endpoint::from_shared(format!("unix://{}", path.display()));
    let endpoint = endpoint.map_err(|_| Failure::usage(format!("{} is not a valid socket path", path.display())))?;
    Ok(flow_control::with_large_windows(endpoint).connect_lazy())
}

/// Explains an error from connecting to the daemon's socket.
pub fn daemon_connect_error(path: &Path, error: &std::io::Error) -> Failure {
    let failure = Failure::new("E0101", format!("cannot connect to the daemon at {}", path.display())).exit(Exit::Unavailable);
    match error.kind() {
        std::io::ErrorKind::PermissionDenied => Failure::new("E0410", format!("permission denied for {}", path.display()))
            .exit(Exit::Denied)
            .cause("only root and members of the group `cluster` can use the socket")
            .fix("run it with sudo, or join the group: sudo usermod -aG cluster $USER (then log in again)"),
        std::io::ErrorKind::NotFound => failure
            .cause("the socket does not exist: the daemon is not running, or listens on another path")
            .fix("start it: sudo systemctl start cluster     or: sudo cluster daemon")
            .fix("or connect to a remote cluster: -H ssh://USER@HOST     to save the address: cluster context create --help"),
        std::io::ErrorKind::ConnectionRefused => failure
            .cause("the socket exists but refuses connections: the daemon has stopped")
            .fix("start it: sudo systemctl start cluster     or check its log: journalctl -u cluster"),
        _ => failure.cause(error.to_string()).fix("check the daemon: systemctl status cluster"),
    }
}

async fn connect_with_certificate(address: &str, credentials: &Credentials) -> Result<Channel, Failure> {
    with_connect_timeout(address, futures::future::select_ok(address.split(',').map(|one| Box::pin(TcpStream::connect(one)))))
        .await?
        .map_err(|error| unreachable(address, error.to_string()))?;
    tls::connect(address, credentials).map_err(|error| Failure::new("E0107", error.to_string()).exit(Exit::Denied))
}

/// Connects and verifies, with a first request, that the manager belongs to the cluster that issued
/// the token. That request does not carry the token.
async fn connect_with_token(address: &str, token: &AccessToken) -> Result<Channel, Failure> {
    let channel = tls::connect_pinned(address, token.ca_digest).map_err(|error| Failure::usage(error.to_string()))?;
    match with_connect_timeout(address, CaClient::new(channel.clone()).get_root(pb::GetRootRequest {})).await? {
        Ok(_) => Ok(channel),
        Err(status) => match status::root_cause(&status) {
            cause if cause.contains("UnknownIssuer") => {
                Err(Failure::new(code::TOKEN, format!("the manager {address} does not belong to the cluster that issued the access token"))
                    .exit(Exit::Denied)
                    .cause("the token was not sent")
                    .fix("check the address, or create a token on a manager: cluster token create NAME"))
            }
            cause => Err(unreachable(address, cause)),
        },
    }
}

async fn with_connect_timeout<T>(address: &str, answer: impl Future<Output = T>) -> Result<T, Failure> {
    let silence = |_| unreachable(address, format!("no response within {} s", CONNECT_TIMEOUT.as_secs()));
    tokio::time::timeout(CONNECT_TIMEOUT, answer).await.map_err(silence)
}

fn unreachable(address: &str, cause: impl Into<String>) -> Failure {
    Failure::new(code::MANAGER_UNREACHABLE, format!("cannot connect to the manager {address}"))
        .exit(Exit::Unavailable)
        .cause(cause)
        .fix("check the address and the port, or name several managers: -H HOST:PORT,HOST:PORT")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_parses_as_a_unix_socket_or_a_manager_address() {
        let manager = |text: &str| Ok(Host::Manager(text.to_owned()));
        assert_eq!("unix:///run/a.sock".parse(), Ok(Host::Socket("/run/a.sock".into())));
        assert_eq!("/run/a.sock".parse(), Ok(Host::Socket("/run/a.sock".into())));
        assert_eq!("10.0.0.1:99".parse(), manager("10.0.0.1:99"));
        assert_eq!("tcp://n1".parse(), manager("n1:4740"));
        assert_eq!("fd00::1".parse(), manager("[fd00::1]:4740"));
        assert_eq!("[fd00::1]:99".parse(), manager("[fd00::1]:99"));
        for wrong in ["unix://a", "ssh://-a", "n1:port", "", "a b"] {
            assert!(wrong.parse::<Host>().is_err(), "{wrong}");
        }
    }
}
