//! `cluster certificate`: manages the TLS certificates of routes. The cluster orders and renews
//! them automatically.

mod issuer;

use std::io::Read as _;
use std::path::{Path, PathBuf};

use clap::Subcommand;
use cluster_api::pb;
use cluster_client::{CertificateView, Client, Failure, call_with_timeout, request_id};

use super::batch::remove_each;
use crate::print;
use crate::render::output::ListFlags;

/// The maximum number of bytes read from a file, which is more than any certificate chain needs.
const MAX_PEM_BYTES: u64 = 256 << 10;

/// Subcommands of `cluster certificate`.
#[derive(Debug, Subcommand)]
pub(crate) enum Certificate {
    /// List certificates, including pending ones
    #[command(visible_alias = "list")]
    Ls(ListFlags),
    /// Import your own certificate and serve it for the names that it covers
    #[command(after_help = "\
Examples:
  # Import a certificate chain and its key
  cluster certificate import fullchain.pem key.pem")]
    Import {
        /// PEM file with the certificate and its intermediates, or - for standard input
        #[arg(value_name = "FILE")]
        chain: PathBuf,
        /// PEM file with the private key, unless FILE contains it
        #[arg(value_name = "KEY_FILE")]
        key: Option<PathBuf>,
    },
    /// Renew a certificate now; this counts against the CA's rate limits
    #[command(after_help = "\
Examples:
  # Renew a certificate before it is due
  cluster certificate renew shop.example.com")]
    Renew {
        /// Name of the certificate
        name: String,
    },
    /// Remove certificates; a new one is ordered if a route still needs it
    #[command(visible_alias = "remove")]
    Rm {
        /// Names of the certificates
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
    },
    /// Manage the ACME CAs that issue certificates
    #[command(subcommand)]
    Issuer(issuer::Issuer),
}

impl Certificate {
    /// Runs the subcommand.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let remove = async |reference: String| {
            call_with_timeout(client.control().remove_certificate(pb::RemoveNamedRequest { reference, request_id: request_id() }))
                .await
                .map(drop)
        };
        let written = match self {
            Self::Ls(list) => return ls(&client.allow_stale(), &list).await,
            Self::Rm { names } => return remove_each::<CertificateView>(client, names, remove).await,
            Self::Issuer(issuer) => return issuer.run(client).await,
            Self::Import { chain, key } => {
                let (chain, key) = (read_pem(&chain)?, key.as_deref().map(read_pem).transpose()?.unwrap_or_default());
                call_with_timeout(client.control().import_certificate(pb::ImportCertificateRequest {
                    request_id: request_id(),
                    chain,
                    key,
                }))
                .await?
            }
            Self::Renew { name } => {
                call_with_timeout(
                    client.control().renew_certificate(pb::RenewCertificateRequest { request_id: request_id(), reference: name }),
                )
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

fn read_pem(path: &Path) -> Result<String, Failure> {
    let mut text = String::new();
    let read = match path.to_str() {
        Some("-") => std::io::stdin().take(MAX_PEM_BYTES).read_to_string(&mut text),
        _ => std::fs::File::open(path).and_then(|file| file.take(MAX_PEM_BYTES).read_to_string(&mut text)),
    };
    read.map_err(|error| Failure::usage(format!("cannot read {} as text", path.display())).cause(error.to_string()))?;
    Ok(text.trim_start_matches('\u{feff}').to_owned())
}
