//! `cluster context docker create`.

use std::io::IsTerminal as _;
use std::net::{IpAddr, TcpStream, ToSocketAddrs as _};
use std::time::Duration;

use clap::Args;
use cluster_api::status::code;
use cluster_api::{DEFAULT_SOCKET, docker_socket};
use cluster_client::{Exit, Failure, Host};
use cluster_docker_api::listeners::{Client, Papers};

use super::Place;
use super::store::{self, Context};
use crate::print;
use crate::render::age;

/// Where docker's clients look for TLS.
const PORT: u16 = 2376;
/// How long it is tried whether somebody listens there.
const TRY: Duration = Duration::from_secs(1);

/// Flags of `context docker create`.
#[derive(Debug, Args)]
pub(crate) struct Create {
    /// Name of the context, and of its certificate
    #[arg(value_parser = store::name)]
    name: String,
    /// Make a certificate for this host's port (`cluster daemon --docker-addr`), which the client reaches under this name or address
    #[arg(long, value_name = "HOST[:PORT]", value_parser = address)]
    tls: Option<(String, u16)>,
    /// What the certificate is good for: read, or full (when absent): as much as root on every host
    #[arg(long, value_name = "ACCESS", value_parser = ["read", "full"], hide_possible_values = true, requires = "tls")]
    docker_access: Option<String>,
    /// For how long it is good, such as 12h or 90d; until it is revoked when absent
    #[arg(long, value_name = "DURATION", value_parser = humantime::parse_duration, requires = "tls")]
    ttl: Option<Duration>,
    /// Print the context for `docker context import NAME -` on another machine, instead of keeping it here
    #[arg(long)]
    export: bool,
}

impl Create {
    /// A certificate whose context reaches nobody is taken back.
    pub(super) fn run(self, place: &Place<'_>) -> Result<(), Failure> {
        if self.export && std::io::stdout().is_terminal() {
            return Err(Failure::usage("--export prints an archive").fix("send it to a file, or into: docker context import NAME -"));
        }
        let Some((host, port)) = &self.tls else { return self.give(socket(&place.host)?, None) };
        let papers = self.certify(place, host)?;
        let address = if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") };
        self.give(format!("tcp://{address}"), Some(papers)).inspect_err(|_| drop(place.clients(|clients| clients.revoke(&self.name))))?;
        if !address.to_socket_addrs().into_iter().flatten().any(|address| TcpStream::connect_timeout(&address, TRY).is_ok()) {
            print::words(&format!("warning: from here nobody answers at {address}: the daemon needs --docker-addr 0.0.0.0:{port}"));
        }
        Ok(())
    }

    fn certify(&self, place: &Place<'_>, host: &str) -> Result<Papers, Failure> {
        let (name, now, read_only) = (&self.name, age::now(), self.docker_access.as_deref() == Some("read"));
        let client =
            Client { name: name.clone(), host: host.to_owned(), read_only, created: now, expires: self.ttl.map(|ttl| now.plus(ttl)) };
        place.clients(|clients| clients.add(client))?.ok_or_else(|| {
            let failure = Failure::new(code::NAME_TAKEN, format!("there is a certificate `{name}` already")).exit(Exit::Conflict);
            failure.fix(format!("take another name, or end that one: cluster context docker revoke {name}")).note("Nothing was changed.")
        })
    }

    fn give(&self, host: String, papers: Option<Papers>) -> Result<(), Failure> {
        let context = Context { name: &self.name, host, papers };
        if self.export {
            return print::bytes(&context.archive()?);
        }
        context.keep(&store::own()?)?;
        print::words(&format!("ok  use it: docker context use {0}     or once: docker --context {0} COMMAND", self.name));
        print::data(&format!("{}\n", self.name))
    }
}

/// Docker's way to the socket of a daemon.
fn socket(host: &Host) -> Result<String, Failure> {
    match host {
        Host::Socket(path) => Ok(format!("unix://{}", docker_socket(path).display())),
        Host::Ssh(_) => Ok(format!("{host}{}", docker_socket(DEFAULT_SOCKET.as_ref()).display())),
        Host::Manager(address) => Err(Failure::usage(format!("docker cannot speak to the manager's port {address}"))
            .fix("go through ssh: -H ssh://USER@HOST     or make a certificate on that host: --tls HOST")),
    }
}

fn address(text: &str) -> Result<(String, u16), String> {
    let wrong = || format!("`{text}` is not HOST[:PORT]");
    let address = text.strip_prefix("tcp://").unwrap_or(text);
    let (host, port) = match address.rsplit_once(':').filter(|(host, _)| !host.contains(':') || host.ends_with(']')) {
        Some((host, port)) => (host, port.parse().map_err(|_| wrong())?),
        None => (address, PORT),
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
        for (text, host, port) in
            [("m1.example", "m1.example", PORT), ("tcp://10.0.0.1:9", "10.0.0.1", 9), ("[::1]:9", "::1", 9), ("fd00::1", "fd00::1", PORT)]
        {
            assert_eq!(address(text), Ok((host.to_owned(), port)));
        }
        assert!(["", "a b", "m1:x", "*.example", "a..b", "ssh://m1"].iter().all(|text| address(text).is_err()));
    }
}
