//! `cluster context docker`: creates contexts for the Docker CLI and manages the client
//! certificates for this host's Docker API port.
//!
//! These commands do not contact the daemon. The certificate list is a local file that only root
//! can access.

mod create;
mod store;

use std::io;
use std::path::Path;

use clap::{Args, Subcommand};
use cluster_api::status::code;
use cluster_client::{Exit, Failure, Host, suggest};
use cluster_docker_api::listeners::Clients;
use cluster_host::config::DEFAULT_DATA_DIR;

use crate::commands::batch::BatchResults;
use crate::contexts::{Contexts, DEFAULT};
use crate::print;
use crate::render::output::ListFlags;
use crate::target::TargetSelection;

/// Subcommands of `cluster context docker`.
#[derive(Debug, Subcommand)]
pub(crate) enum Docker {
    /// Create a Docker context for a daemon's socket, or for this host's TLS port with a new client
    /// certificate
    Create(create::Create),
    /// List the client certificates for this host's Docker API port
    #[command(visible_alias = "list")]
    Ls(ListFlags),
    /// Revoke client certificates and close their connections
    Revoke(Revoke),
}

/// Arguments of `cluster context docker revoke`.
#[derive(Debug, Args)]
pub(crate) struct Revoke {
    /// Names of the certificates
    #[arg(value_name = "NAME", required = true)]
    names: Vec<String>,
}

/// The host that the command applies to, and the local daemon's data directory.
struct TargetHost<'a> {
    host: Host,
    data_dir: &'a Path,
}

impl Docker {
    pub(super) fn run(self, said: &TargetSelection, identity: Option<&Path>) -> Result<(), Failure> {
        let host = match (said, said.context()?.filter(|name| name != DEFAULT)) {
            (TargetSelection::Host(host), _) => host.clone(),
            (_, Some(name)) => Contexts::for_current_user()?.get(&name)?.host,
            (_, None) => Host::default(),
        };
        let place = TargetHost { host, data_dir: identity.unwrap_or(Path::new(DEFAULT_DATA_DIR)) };
        match self {
            Self::Create(create) => create.run(&place),
            Self::Ls(list) => ls(&list, &place),
            Self::Revoke(Revoke { names }) => {
                let mut each = BatchResults::default();
                for name in names {
                    if each.record(revoke(&name, &place)).is_some() {
                        print::data(&format!("{name}\n"))?;
                    }
                }
                each.finish()
            }
        }
    }
}

fn ls(list: &ListFlags, place: &TargetHost<'_>) -> Result<(), Failure> {
    let (mut clients, filters) = (place.with_clients(Clients::all)?, list.filters(&["name"])?);
    clients.retain(|client| filters.values().all(|values| values.iter().any(|value| client.name.starts_with(value))));
    clients.sort_by(|one, other| one.name.cmp(&other.name));
    list.show(&clients)
}

fn revoke(name: &str, place: &TargetHost<'_>) -> Result<(), Failure> {
    if place.with_clients(|clients| clients.revoke(name))? {
        return Ok(());
    }
    let failure = Failure::new(code::NOT_FOUND, format!("certificate `{name}` not found on this host")).exit(Exit::NotFound);
    let names = place.with_clients(Clients::all)?.into_iter().map(|client| client.name).collect();
    Err(suggest::with_suggestions(failure, name, names, "list the certificates: cluster context docker ls"))
}

impl TargetHost<'_> {
    /// Calls `work` with this host's list of client certificates. Fails if the target host is
    /// remote.
    fn with_clients<T>(&self, work: impl FnOnce(&Clients) -> io::Result<T>) -> Result<T, Failure> {
        if !matches!(self.host, Host::Socket(_)) {
            return Err(Failure::usage(format!(
                "client certificates can only be managed on their own host, but this command is directed at {}",
                self.host
            ))
            .fix(
                "run it on that host: ssh root@HOST cluster context docker create NAME \
                 --tls HOST --export | docker context import NAME -",
            )
            .fix("to manage this host's certificates, add --context default"));
        }
        work(&Clients::of(self.data_dir)).map_err(|error| {
            let failure =
                Failure::new("E0902", format!("cannot access the Docker client certificates in {}: {error}", self.data_dir.display()));
            match error.kind() {
                io::ErrorKind::PermissionDenied => failure.exit(Exit::Denied).fix("run the command with sudo"),
                _ => failure.fix("if the daemon uses another data directory, add --identity DIR"),
            }
        })
    }
}
