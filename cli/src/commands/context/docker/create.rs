//! `cluster context docker create`: creates a context for the Docker CLI, optionally with a client
//! certificate.

use std::io::IsTerminal as _;
use std::net::{IpAddr, TcpStream, ToSocketAddrs as _};
use std::time::Duration;

use clap::Args;
use cluster_api::{DEFAULT_SOCKET, docker_socket};
use cluster_client::{Failure, Host};

use super::store::{self, Context, TlsFiles};
use super::{TargetHost, certificates};
use crate::print;

/// Docker's default port for TLS.
const DEFAULT_TLS_PORT: u16 = 2376;
/// The timeout for checking that the port accepts connections.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// Arguments of `cluster context docker create`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Point the Docker CLI at the local daemon
  cluster context docker create cluster
  docker context use cluster

  # Export a context with a client certificate, for another machine
  cluster context docker create laptop --tls 10.0.0.1 --export > laptop.tar")]
pub(crate) struct Create {
    /// Name of the context and its certificate
    #[arg(value_parser = store::parse_name)]
    name: String,
    /// Issue a client certificate for this host's TLS port (see `cluster daemon --docker-addr`).
    /// HOST is the name or address that the client connects to
    #[arg(long, value_name = "HOST[:PORT]", value_parser = parse_address)]
    tls: Option<(String, u16)>,
    /// Access level of the certificate: read, or full, which is equivalent to root on every node
    /// [default: full]
    #[arg(long, value_name = "ACCESS", value_parser = ["read", "full"], hide_possible_values = true, requires = "tls")]
    docker_access: Option<String>,
    /// Lifetime of the certificate, such as 12h or 90d [default: until revoked]
    #[arg(long, value_name = "DURATION", value_parser = humantime::parse_duration, requires = "tls")]
    ttl: Option<Duration>,
    /// Write the context to standard output instead of saving it, for
    /// `docker context import NAME -` on another machine
    #[arg(long)]
    export: bool,
}

impl Create {
    /// Creates the context. Revokes the new certificate if the context cannot be saved or exported.
    pub(super) fn run(self, place: &TargetHost<'_>) -> Result<(), Failure> {
        if self.export && std::io::stdout().is_terminal() {
            return Err(Failure::usage("refusing to write the context archive to a terminal")
                .fix("redirect the output to a file, or pipe it to: docker context import NAME -"));
        }
        let Some((host, port)) = &self.tls else { return self.save_or_export(docker_socket_url(&place.host)?, None) };
        let tls = certificates::issue(&self.name, host, self.docker_access.as_deref() == Some("read"), self.ttl, place)?;
        let address = if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") };
        self.save_or_export(format!("tcp://{address}"), Some(tls)).inspect_err(|_| drop(certificates::revoke(&self.name, place)))?;
        if !address.to_socket_addrs().into_iter().flatten().any(|address| TcpStream::connect_timeout(&address, PROBE_TIMEOUT).is_ok()) {
            print::status(&format!(
                "warning: cannot connect to {address} from this host; start the daemon with --docker-addr 0.0.0.0:{port}"
            ));
        }
        Ok(())
    }

    fn save_or_export(&self, host: String, tls: Option<TlsFiles>) -> Result<(), Failure> {
        let context = Context { name: &self.name, host, tls };
        if self.export {
            return print::bytes(&context.archive()?);
        }
        context.save(&store::contexts_dir()?)?;
        print::status(&format!(
            "ok  context created. To switch to it: docker context use {0}\n    For a single command: docker --context {0} COMMAND",
            self.name
        ));
        print::data(&format!("{}\n", self.name))
    }
}

/// Returns the URL of a daemon's Docker API socket, in the form of `DOCKER_HOST`.
fn docker_socket_url(host: &Host) -> Result<String, Failure> {
    match host {
        Host::Socket(path) => Ok(format!("unix://{}", docker_socket(path).display())),
        Host::Ssh(_) => Ok(format!("{host}{}", docker_socket(DEFAULT_SOCKET.as_ref()).display())),
        Host::Manager(address) => Err(Failure::usage(format!("the Docker CLI cannot connect to the manager port {address}"))
            .fix("connect over ssh with -H ssh://USER@HOST, or run this command on that host with --tls HOST")),
    }
}

fn parse_address(text: &str) -> Result<(String, u16), String> {
    let wrong = || format!("invalid address `{text}`: expected HOST[:PORT]");
    let address = text.strip_prefix("tcp://").unwrap_or(text);
    let (host, port) = match address.rsplit_once(':').filter(|(host, _)| !host.contains(':') || host.ends_with(']')) {
        Some((host, port)) => (host, port.parse().map_err(|_| wrong())?),
        None => (address, DEFAULT_TLS_PORT),
    };
    let host = host.trim_start_matches('[').trim_end_matches(']');
    let is_name = host.split('.').all(|part| !part.is_empty() && part.chars().all(|c| c.is_ascii_alphanumeric() || c == '-'));
    (is_name || host.parse::<IpAddr>().is_ok()).then(|| (host.to_owned(), port)).ok_or_else(wrong)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_may_have_a_port() {
        for (text, host, port) in [
            ("m1.example", "m1.example", DEFAULT_TLS_PORT),
            ("tcp://10.0.0.1:9", "10.0.0.1", 9),
            ("[::1]:9", "::1", 9),
            ("fd00::1", "fd00::1", DEFAULT_TLS_PORT),
        ] {
            assert_eq!(parse_address(text), Ok((host.to_owned(), port)));
        }
        assert!(["", "a b", "m1:x", "*.example", "a..b", "ssh://m1"].iter().all(|text| parse_address(text).is_err()));
    }
}
