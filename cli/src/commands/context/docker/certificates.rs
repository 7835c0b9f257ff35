//! The client certificates for this host's Docker API port.

use std::io;
use std::time::Duration;

use cluster_api::status::code;
use cluster_client::{Exit, Failure, Host, suggest};
use cluster_docker_api::listeners::{Client, Clients};

use super::TargetHost;
use super::store::TlsFiles;
use crate::commands::batch::BatchResults;
use crate::print;
use crate::render::age;
use crate::render::output::ListFlags;

/// Issues a certificate for a client that connects to `host`.
pub(super) fn issue(name: &str, host: &str, read_only: bool, ttl: Option<Duration>, place: &TargetHost<'_>) -> Result<TlsFiles, Failure> {
    let now = age::now();
    let client = Client { name: name.to_owned(), host: host.to_owned(), read_only, created: now, expires: ttl.map(|ttl| now.plus(ttl)) };
    let issued = place.with_clients(|clients| clients.add(client))?.ok_or_else(|| {
        let failure = Failure::new(code::NAME_TAKEN, format!("certificate `{name}` already exists")).exit(Exit::Conflict);
        failure
            .fix(format!("choose another name, or revoke the certificate: cluster context docker revoke {name}"))
            .note("Nothing was changed.")
    })?;
    Ok(TlsFiles { authority: issued.authority, certificate: issued.certificate, key: issued.key })
}

pub(super) fn revoke_all(names: &[String], place: &TargetHost<'_>) -> Result<(), Failure> {
    let mut each = BatchResults::default();
    for name in names {
        if each.record(revoke(name, place)).is_some() {
            print::data(&format!("{name}\n"))?;
        }
    }
    each.finish()
}

pub(super) fn ls(list: &ListFlags, place: &TargetHost<'_>) -> Result<(), Failure> {
    let (mut clients, filters) = (place.with_clients(Clients::all)?, list.filters(&["name"])?);
    clients.retain(|client| filters.values().all(|values| values.iter().any(|value| client.name.starts_with(value))));
    clients.sort_by(|one, other| one.name.cmp(&other.name));
    list.show(&clients)
}

pub(super) fn revoke(name: &str, place: &TargetHost<'_>) -> Result<(), Failure> {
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
                "client certificates can only be managed locally, on the host that issues them, but this command targets {}",
                self.host
            ))
            .fix(
                "run it on that host: ssh root@HOST cluster context docker create NAME \
                 --tls HOST --export | docker context import NAME -",
            )
            .fix("to manage this host's certificates, add --context default"));
        }
        work(&Clients::new(self.data_dir)).map_err(|error| {
            let failure =
                Failure::new("E0902", format!("cannot access the Docker client certificates in {}: {error}", self.data_dir.display()));
            match error.kind() {
                io::ErrorKind::PermissionDenied => failure.exit(Exit::Denied).fix("run the command with sudo"),
                _ => failure.fix("if the daemon uses another data directory, add --identity DIR"),
            }
        })
    }
}
