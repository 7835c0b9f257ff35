//! Where requests go: the socket of a daemon, here or through ssh, or a manager's port with a certificate or an access token.
//!
//! It connects before the first request, so that an unreachable daemon is told apart from a daemon that answers with an error.

use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::time::Duration;

use cluster_api::pb::ca_client::CaClient;
use cluster_api::status::{self, code};
use cluster_api::{Caller, Credentials, DEFAULT_PORT, DEFAULT_SOCKET, caller, flow, pb, tls};
use cluster_types::AccessToken;
use hyper_util::rt::TokioIo;
use tokio::io::DuplexStream;
use tokio::net::{TcpStream, UnixStream};
use tonic::metadata::AsciiMetadataValue;
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::{Channel, Endpoint};

use crate::failure::{Exit, Failure};
use crate::ssh::{self, Destination};

/// How long the daemon or manager may take to accept.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// A place to send requests to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Host {
    /// The unix socket of a daemon.
    Socket(PathBuf),
    /// The daemon of another host, through ssh.
    Ssh(Destination),
    /// `HOST:PORT` of a manager.
    Manager(String),
}

impl FromStr for Host {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if let Some(path) = text.strip_prefix("unix://").or_else(|| text.starts_with('/').then_some(text)) {
            return if path.starts_with('/') { Ok(Self::Socket(path.into())) } else { Err(format!("`{path}` is not an absolute path")) };
        }
        if let Some(to) = text.strip_prefix("ssh://") {
            return Destination::parse(to).map(Self::Ssh).ok_or_else(|| format!("`{text}` is not ssh://USER@HOST"));
        }
        let address = text.strip_prefix("tcp://").or_else(|| text.strip_prefix("https://")).unwrap_or(text).trim_end_matches('/');
        if address.contains("://") {
            return Err(format!("`{text}`: use unix:///PATH, ssh://USER@HOST or HOST:PORT"));
        }
        manager(address).map(Self::Manager).ok_or_else(|| format!("`{text}` is neither unix:///PATH, ssh://USER@HOST nor HOST:PORT"))
    }
}

/// `HOST:PORT` with the default port where none is given.
fn manager(address: &str) -> Option<String> {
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

/// What each request says of who asks: a header that the guard of a manager reads.
#[derive(Debug, Clone, Default)]
pub struct Badge(Option<(&'static str, AsciiMetadataValue)>);

impl Badge {
    fn new(header: &'static str, text: &str) -> Self {
        let value = AsciiMetadataValue::try_from(text).ok();
        Self(value.map(|mut value| {
            value.set_sensitive(true);
            (header, value)
        }))
    }
}

impl Interceptor for Badge {
    fn call(&mut self, mut request: tonic::Request<()>) -> Result<tonic::Request<()>, tonic::Status> {
        if let Some((header, value)) = &self.0 {
            request.metadata_mut().insert(*header, value.clone());
        }
        Ok(request)
    }
}

/// An open way to a daemon or manager.
pub type Connection = InterceptedService<Channel, Badge>;

/// What is shown at a manager's port.
#[derive(Clone)]
pub enum Proof {
    /// A manager's certificate: whoever can read its key is the cluster's operator.
    Certificate(Credentials),
    /// An access token, for people and programs elsewhere.
    Token(AccessToken),
}

/// A place, and what is shown there.
#[derive(Clone)]
pub struct Target {
    /// The place.
    pub host: Host,
    /// A port asks for it, a socket does not.
    pub proof: Option<Proof>,
    /// The name that the user knows the place by.
    pub name: Option<String>,
}

/// Connects.
pub(crate) async fn connect(target: &Target) -> Result<Connection, Failure> {
    let (channel, badge) = match (&target.host, &target.proof) {
        (Host::Socket(path), _) => (socket(path).await?, Badge::default()),
        (Host::Ssh(to), _) => (ssh::connect(to).await?, Badge::default()),
        (Host::Manager(address), Some(Proof::Certificate(credentials))) => {
            (port(address, credentials).await?, Badge::new(caller::FORWARDED, &Caller::OPERATOR.forwarded()))
        }
        (Host::Manager(address), Some(Proof::Token(token))) => {
            (pinned(address, token).await?, Badge::new(caller::TOKEN, &token.to_string()))
        }
        (Host::Manager(address), None) => {
            return Err(Failure::new("E0107", format!("the manager {address} wants a certificate or an access token")).exit(Exit::Denied));
        }
    };
    Ok(InterceptedService::new(channel, badge))
}

/// Speaks over a connection that is there. When it ends, that is the end.
pub(crate) async fn over(stream: DuplexStream) -> Result<Connection, Failure> {
    let mut stream = Some(TokioIo::new(stream));
    let dial =
        tower::service_fn(move |_| std::future::ready(stream.take().ok_or_else(|| std::io::Error::other("the connection has ended"))));
    let channel = flow::wide(Endpoint::from_static("http://cluster")).connect_with_connector(dial).await;
    let channel = channel.map_err(|error| Failure::new("E0101", format!("its daemon does not answer: {error}")).exit(Exit::Unavailable))?;
    Ok(InterceptedService::new(channel, Badge::default()))
}

async fn socket(path: &Path) -> Result<Channel, Failure> {
    let tried = tokio::time::timeout(CONNECT_TIMEOUT, UnixStream::connect(path)).await;
    tried.unwrap_or_else(|_| Err(std::io::ErrorKind::TimedOut.into())).map_err(|error| no_daemon(path, &error))?;
    let endpoint = Endpoint::from_shared(format!("unix://{}", path.display()));
    let endpoint = endpoint.map_err(|_| Failure::usage(format!("{} cannot be a socket's path", path.display())))?;
    Ok(flow::wide(endpoint).connect_lazy())
}

/// Why a socket does not answer.
pub fn no_daemon(path: &Path, error: &std::io::Error) -> Failure {
    let failure = Failure::new("E0101", format!("no daemon answers at {}", path.display())).exit(Exit::Unavailable);
    match error.kind() {
        std::io::ErrorKind::PermissionDenied => Failure::new("E0410", format!("you may not use {}", path.display()))
            .exit(Exit::Denied)
            .cause("the socket is for root and the group `cluster`")
            .fix("run it with sudo, or join the group: sudo usermod -aG cluster $USER (then log in again)"),
        std::io::ErrorKind::NotFound => failure
            .cause("there is no such socket: the daemon does not run, or listens elsewhere")
            .fix("start it: sudo systemctl start cluster     or: sudo cluster daemon")
            .fix("or say where the cluster is: -H ssh://USER@HOST, or for good: cluster context create --help"),
        std::io::ErrorKind::ConnectionRefused => failure
            .cause("the socket is there but nobody listens: the daemon has stopped")
            .fix("start it: sudo systemctl start cluster     or see why: journalctl -u cluster"),
        _ => failure.cause(error.to_string()).fix("see how it is: systemctl status cluster"),
    }
}

async fn port(address: &str, credentials: &Credentials) -> Result<Channel, Failure> {
    in_time(address, TcpStream::connect(address)).await?.map_err(|error| unreachable(address, error.to_string()))?;
    tls::connect(address, credentials).map_err(|error| Failure::new("E0107", error.to_string()).exit(Exit::Denied))
}

/// The first answer tells whether it is the cluster of the token. Until then the token is not said.
async fn pinned(address: &str, token: &AccessToken) -> Result<Channel, Failure> {
    let channel = tls::connect_pinned(address, token.ca_digest).map_err(|error| Failure::usage(error.to_string()))?;
    match in_time(address, CaClient::new(channel.clone()).get_root(pb::GetRootRequest {})).await? {
        Ok(_) => Ok(channel),
        Err(status) => match status::cause(&status) {
            cause if cause.contains("UnknownIssuer") => {
                Err(Failure::new(code::TOKEN, format!("the manager {address} belongs to another cluster than the access token"))
                    .exit(Exit::Denied)
                    .cause("the token was not shown there")
                    .fix("check the address, or get a token on a manager's host: cluster token create NAME"))
            }
            cause => Err(unreachable(address, cause)),
        },
    }
}

async fn in_time<T>(address: &str, answer: impl Future<Output = T>) -> Result<T, Failure> {
    let silence = |_| unreachable(address, format!("no answer within {} s", CONNECT_TIMEOUT.as_secs()));
    tokio::time::timeout(CONNECT_TIMEOUT, answer).await.map_err(silence)
}

fn unreachable(address: &str, cause: impl Into<String>) -> Failure {
    Failure::new(code::MANAGER_UNREACHABLE, format!("the manager {address} does not answer"))
        .exit(Exit::Unavailable)
        .cause(cause)
        .fix("check the address and the port, or use another manager: -H HOST:PORT")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hosts_are_sockets_or_managers() {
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
