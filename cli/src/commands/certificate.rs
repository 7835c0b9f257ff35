//! `cluster certificate`: the certificates of routes. The cluster orders and renews them by itself.

mod issuer;

use std::io::Read as _;
use std::path::{Path, PathBuf};

use clap::Subcommand;
use cluster_api::pb;
use cluster_client::{CertificateView, Client, Failure, answer, request_id};

use super::each::remove_each;
use crate::print;
use crate::render::output::ListFlags;

/// Bytes that are read of a file: more than any chain has.
const BYTES: u64 = 256 << 10;

/// The verbs of certificates.
#[derive(Debug, Subcommand)]
pub(crate) enum Certificate {
    /// List the certificates, and the names that wait for one
    #[command(visible_alias = "list")]
    Ls(ListFlags),
    /// Serve a certificate of your own for the names that it has
    Import {
        /// File with the certificate and those above it, as PEM; - for standard input
        #[arg(value_name = "FILE")]
        chain: PathBuf,
        /// File with its key, unless the first has that too
        #[arg(value_name = "KEY_FILE")]
        key: Option<PathBuf>,
    },
    /// Order the next one now; it counts against the authority's limits
    Renew {
        /// Its name
        name: String,
    },
    /// Remove certificates; for a name that a route has, another is ordered
    #[command(visible_alias = "remove")]
    Rm {
        /// Their names
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
    },
    /// The authorities that certificates are ordered from
    #[command(subcommand)]
    Issuer(issuer::Issuer),
}

impl Certificate {
    /// Runs the verb.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let remove = async |reference: String| {
            answer(client.control().remove_certificate(pb::RemoveNamedRequest { reference, request_id: request_id() })).await.map(drop)
        };
        let written = match self {
            Self::Ls(list) => return ls(&client.showing(), &list).await,
            Self::Rm { names } => return remove_each::<CertificateView>(client, names, remove).await,
            Self::Issuer(issuer) => return issuer.run(client).await,
            Self::Import { chain, key } => {
                let (chain, key) = (read(&chain)?, key.as_deref().map(read).transpose()?.unwrap_or_default());
                answer(client.control().import_certificate(pb::ImportCertificateRequest { request_id: request_id(), chain, key })).await?
            }
            Self::Renew { name } => {
                answer(client.control().renew_certificate(pb::RenewCertificateRequest { request_id: request_id(), reference: name }))
                    .await?
            }
        };
        print::data(&format!("{}\n", written.name))
    }
}

async fn ls(client: &Client, list: &ListFlags) -> Result<(), Failure> {
    let (filters, mut all) = (list.filters(&["name"])?, client.all::<CertificateView>().await?);
    all.retain(|view| filters.values().all(|values| values.iter().any(|value| view.name().contains(value))));
    list.show(&all)
}

fn read(path: &Path) -> Result<String, Failure> {
    let mut text = String::new();
    let read = match path.to_str() {
        Some("-") => std::io::stdin().take(BYTES).read_to_string(&mut text),
        _ => std::fs::File::open(path).and_then(|file| file.take(BYTES).read_to_string(&mut text)),
    };
    read.map_err(|error| Failure::usage(format!("{} cannot be read as text", path.display())).cause(error.to_string()))?;
    Ok(text.trim_start_matches('\u{feff}').to_owned())
}
