//! `cluster certificate issuer`: configures the ACME CAs from which the cluster orders
//! certificates.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use cluster_api::pb;
use cluster_client::{Client, Failure, call_with_timeout, request_id};
use cluster_types::certificate::ChallengeType;

use super::read_pem;
use crate::print;
use crate::render::output::ListFlags;

/// Short names for well-known ACME directory URLs.
const WELL_KNOWN_DIRECTORIES: [(&str, &str); 3] = [
    ("letsencrypt", cluster_types::Issuer::DEFAULT_DIRECTORY),
    ("letsencrypt-staging", "https://acme-staging-v02.api.letsencrypt.org/directory"),
    ("zerossl", "https://acme.zerossl.com/v2/DV90"),
];

/// Subcommands of `cluster certificate issuer`.
#[derive(Debug, Subcommand)]
pub(crate) enum Issuer {
    /// List the primary issuer and the fallback, if any
    #[command(visible_alias = "list")]
    Ls(ListFlags),
    /// Set the issuer and accept its terms of service; certificates from the previous issuer are
    /// replaced
    Set(Set),
    /// Remove an issuer; without a primary issuer, Let's Encrypt is used
    #[command(visible_alias = "remove")]
    Rm {
        /// Issuer to remove: the primary or the fallback
        #[arg(value_name = "ISSUER", value_parser = ["primary", "fallback"])]
        name: String,
    },
}

/// Arguments of `cluster certificate issuer set`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Use Let's Encrypt with a DNS hook for wildcard certificates
  cluster certificate issuer set letsencrypt --email ops@example.com \\
    --dns-hook /usr/local/bin/dns-hook

  # Use a private ACME server
  cluster certificate issuer set https://ca.lan/directory --ca-file root.pem

  # Add ZeroSSL as a fallback
  cluster certificate issuer set zerossl --fallback \\
    --eab-id KEY_ID --eab-key-file eab.key")]
pub(crate) struct Set {
    /// ACME directory URL, or one of letsencrypt, letsencrypt-staging and zerossl
    directory: String,
    /// Use this issuer only when the primary issuer fails
    #[arg(long)]
    fallback: bool,
    /// Contact email address for the ACME account
    #[arg(long, value_name = "EMAIL")]
    email: Option<String>,
    /// CA certificate (PEM) for the ACME server, if it is not in the managers' trust store
    #[arg(long, value_name = "FILE")]
    ca_file: Option<PathBuf>,
    /// Key ID for external account binding (EAB)
    #[arg(long, value_name = "ID", requires = "eab_key_file")]
    eab_id: Option<String>,
    /// File with the EAB key, or - for standard input
    #[arg(long, value_name = "FILE", requires = "eab_id")]
    eab_key_file: Option<PathBuf>,
    /// ACME certificate profile, such as shortlived
    #[arg(long, value_name = "NAME")]
    profile: Option<String>,
    /// Use only this challenge type: http-01, tls-alpn-01 or dns-01
    #[arg(long = "challenge", value_name = "CHALLENGE")]
    proof: Option<ChallengeType>,
    /// DNS-01 hook, required for wildcard certificates. It must exist on every manager, and is
    /// called as PROGRAM present|cleanup RECORD VALUE
    #[arg(long = "dns-hook", value_name = "PROGRAM")]
    dns_program: Option<String>,
    /// Skip the check that a domain points to this cluster before ordering its certificate
    #[arg(long)]
    no_check: bool,
}

impl Issuer {
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        match self {
            Self::Ls(list) => {
                list.filters(&[])?;
                list.show(&client.allow_stale().read(client.control().list_issuers(pb::ListIssuersRequest {})).await?.issuers)
            }
            Self::Set(set) => set.run(client).await,
            Self::Rm { name } => {
                // The primary issuer is stored under the name `first`.
                let reference = if name == "primary" { "first".to_owned() } else { name.clone() };
                call_with_timeout(client.control().remove_issuer(pb::RemoveNamedRequest { reference, request_id: request_id() })).await?;
                print::data(&format!("{name}\n"))
            }
        }
    }
}

impl Set {
    async fn run(self, client: &Client) -> Result<(), Failure> {
        let directory =
            WELL_KNOWN_DIRECTORIES.iter().find(|(name, _)| *name == self.directory).map_or(self.directory.as_str(), |(_, url)| url);
        let issuer = pb::Issuer {
            directory: directory.to_owned(),
            is_fallback: self.fallback,
            email: self.email,
            roots: self.ca_file.as_deref().map(read_pem).transpose()?,
            binding_id: self.eab_id,
            profile: self.profile,
            proof: self.proof.map(|proof| proof.word().to_owned()),
            dns_program: self.dns_program,
            skips_check: self.no_check,
        };
        let binding_key = self.eab_key_file.as_deref().map(read_pem).transpose()?.unwrap_or_default().into();
        let set = call_with_timeout(client.control().set_issuer(pb::SetIssuerRequest {
            request_id: request_id(),
            issuer: Some(issuer),
            binding_key,
        }))
        .await?;
        set.warnings.iter().for_each(|warning| print::status(&format!("warning: {warning}")));
        print::status(&format!(
            "ok  certificates will be ordered from {directory}{}",
            if self.fallback { " when the primary issuer fails" } else { "" }
        ));
        Ok(())
    }
}
