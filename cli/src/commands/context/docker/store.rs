//! Writes contexts in Docker's formats: to its context store, or as an archive for
//! `docker context import`.

use std::fs;
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use aws_lc_rs::digest::{SHA256, digest};
use cluster_api::status::code;
use cluster_client::{Exit, Failure};
use serde_json::json;

use crate::target::env_var;

/// The files with which a client connects over TLS, in PEM format.
pub(super) struct TlsFiles {
    /// The CA certificate that the client trusts.
    pub(super) authority: String,
    pub(super) certificate: String,
    pub(super) key: String,
}

/// A context for the Docker CLI.
pub(super) struct Context<'a> {
    pub(super) name: &'a str,
    /// The endpoint, in the form of `DOCKER_HOST`.
    pub(super) host: String,
    pub(super) tls: Option<TlsFiles>,
}

/// Returns the directory of the current user's Docker contexts.
pub(super) fn contexts_dir() -> Result<PathBuf, Failure> {
    let directory = env_var("DOCKER_CONFIG").or_else(|| env_var("HOME").map(|home| format!("{home}/.docker")));
    let missing = || Failure::usage("cannot locate the Docker contexts: neither $DOCKER_CONFIG nor $HOME is set");
    directory.map(|directory| Path::new(&directory).join("contexts")).ok_or_else(missing)
}

/// Validates a context name by Docker's rules.
pub(super) fn parse_name(text: &str) -> Result<String, String> {
    let letters =
        text.starts_with(|c: char| c.is_ascii_alphanumeric()) && text.chars().all(|c| c.is_ascii_alphanumeric() || "_.+-".contains(c));
    let wrong = || "use 2 to 64 letters, digits, `_`, `.`, `+` or `-`, starting with a letter or digit; `default` is reserved".to_owned();
    (letters && (2..=64).contains(&text.len()) && text != "default").then(|| text.to_owned()).ok_or_else(wrong)
}

impl Context<'_> {
    /// Saves the context in Docker's store. Writes `meta.json` last, because that file makes the
    /// context visible to Docker.
    pub(super) fn save(&self, contexts: &Path) -> Result<(), Failure> {
        let id: String = digest(&SHA256, self.name.as_bytes()).as_ref().iter().map(|byte| format!("{byte:02x}")).collect();
        let (meta, tls) = (contexts.join("meta").join(&id).join("meta.json"), contexts.join("tls").join(&id).join("docker"));
        if meta.exists() {
            let failure = Failure::new(code::NAME_TAKEN, format!("Docker context `{}` already exists", self.name)).exit(Exit::Conflict);
            return Err(failure.fix(format!("remove it first: docker context rm {}", self.name)).note("Nothing was changed."));
        }
        let mut files = self.pems().map(|(name, text)| (tls.join(name), text.to_owned())).chain([(meta, self.meta())]);
        files.try_for_each(|(path, text)| {
            write_private(&path, &text).map_err(|error| Failure::new("E0902", format!("{}: {error}", path.display())))
        })
    }

    pub(super) fn archive(&self) -> io::Result<Vec<u8>> {
        let mut archive = tar::Builder::new(Vec::new());
        let pems = self.pems().map(|(name, text)| (format!("tls/docker/{name}"), text.to_owned()));
        for (path, text) in [("meta.json".to_owned(), self.meta())].into_iter().chain(pems) {
            let mut header = tar::Header::new_ustar();
            header.set_entry_type(tar::EntryType::Regular);
            header.set_mode(0o600);
            header.set_size(text.len() as u64);
            archive.append_data(&mut header, path, text.as_bytes())?;
        }
        archive.into_inner()
    }

    fn meta(&self) -> String {
        let endpoint = json!({ "Host": self.host, "SkipTLSVerify": false });
        json!({ "Name": self.name, "Metadata": { "Description": "cluster" }, "Endpoints": { "docker": endpoint } }).to_string()
    }

    fn pems(&self) -> impl Iterator<Item = (&str, &str)> {
        self.tls.iter().flat_map(|tls| [("ca.pem", &*tls.authority), ("cert.pem", &tls.certificate), ("key.pem", &tls.key)])
    }
}

/// Writes a file that only its owner can access.
fn write_private(path: &Path, text: &str) -> io::Result<()> {
    fs::DirBuilder::new().recursive(true).mode(0o700).create(path.parent().unwrap_or(path))?;
    fs::OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(path)?.write_all(text.as_bytes())
}
