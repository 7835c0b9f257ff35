//! `cluster context docker`: contexts for docker's own command, and the list of those who may come to this host's port with one.
//!
//! No daemon is asked: the list is a file of the host, for root alone.

mod create;
mod store;

use std::io;
use std::path::Path;

use clap::{Args, Subcommand};
use cluster_api::status::code;
use cluster_client::{Exit, Failure, Host, suggest};
use cluster_docker_api::listeners::Clients;
use cluster_host::config::DEFAULT_DATA_DIR;

use crate::commands::each::Each;
use crate::contexts::{Contexts, DEFAULT};
use crate::print;
use crate::render::output::ListFlags;
use crate::target::Said;

/// What can be done for docker's command.
#[derive(Debug, Subcommand)]
pub(crate) enum Docker {
    /// Write a context for docker: to a daemon's socket, or with a new certificate to this host's port
    Create(create::Create),
    /// List the certificates that open this host's port
    #[command(visible_alias = "list")]
    Ls(ListFlags),
    /// End certificates, and what is under way with them
    Revoke(Revoke),
}

/// Flags of `context docker revoke`.
#[derive(Debug, Args)]
pub(crate) struct Revoke {
    /// Names of certificates
    #[arg(value_name = "NAME", required = true)]
    names: Vec<String>,
}

/// The host that the command is for.
struct Place<'a> {
    host: Host,
    data_dir: &'a Path,
}

impl Docker {
    pub(super) fn run(self, said: &Said, identity: Option<&Path>) -> Result<(), Failure> {
        let host = match (said, said.context()?.filter(|name| name != DEFAULT)) {
            (Said::Host(host), _) => host.clone(),
            (_, Some(name)) => Contexts::own()?.get(&name)?.host,
            (_, None) => Host::default(),
        };
        let place = Place { host, data_dir: identity.unwrap_or(Path::new(DEFAULT_DATA_DIR)) };
        match self {
            Self::Create(create) => create.run(&place),
            Self::Ls(list) => ls(&list, &place),
            Self::Revoke(Revoke { names }) => {
                let mut each = Each::default();
                for name in names {
                    if each.note(revoke(&name, &place)).is_some() {
                        print::data(&format!("{name}\n"))?;
                    }
                }
                each.end()
            }
        }
    }
}

fn ls(list: &ListFlags, place: &Place<'_>) -> Result<(), Failure> {
    let (mut clients, filters) = (place.clients(Clients::all)?, list.filters(&["name"])?);
    clients.retain(|client| filters.values().all(|values| values.iter().any(|value| client.name.starts_with(value))));
    clients.sort_by(|one, other| one.name.cmp(&other.name));
    list.show(&clients)
}

fn revoke(name: &str, place: &Place<'_>) -> Result<(), Failure> {
    if place.clients(|clients| clients.revoke(name))? {
        return Ok(());
    }
    let failure = Failure::new(code::NOT_FOUND, format!("there is no certificate `{name}` on this host")).exit(Exit::NotFound);
    let names = place.clients(Clients::all)?.into_iter().map(|client| client.name).collect();
    Err(suggest::name(failure, name, names, "see all: cluster context docker ls"))
}

impl Place<'_> {
    /// Does something with this host's list.
    fn clients<T>(&self, work: impl FnOnce(&Clients) -> io::Result<T>) -> Result<T, Failure> {
        if !matches!(self.host, Host::Socket(_)) {
            return Err(Failure::usage(format!("each host keeps the certificates for its port, and this command goes to {}", self.host))
                .fix("give it there: ssh root@HOST cluster context docker create NAME --tls HOST --export | docker context import NAME -")
                .fix("for this host's: --context default"));
        }
        work(&Clients::of(self.data_dir)).map_err(|error| {
            let failure = Failure::new("E0902", format!("the list of docker's clients in {}: {error}", self.data_dir.display()));
            match error.kind() {
                io::ErrorKind::PermissionDenied => failure.exit(Exit::Denied).fix("run it with sudo"),
                _ => failure.fix("where the daemon has another data directory: --identity DIR"),
            }
        })
    }
}
