//! `cluster certificate issuer`: whom the cluster asks by ACME.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use cluster_api::pb;
use cluster_client::{Client, Failure, answer, request_id};
use cluster_types::certificate::Proof;

use super::read;
use crate::print;
use crate::render::output::ListFlags;

/// Directories that have a short name.
const KNOWN: [(&str, &str); 3] = [
    ("letsencrypt", cluster_types::Issuer::USUAL),
    ("letsencrypt-staging", "https://acme-staging-v02.api.letsencrypt.org/directory"),
    ("zerossl", "https://acme.zerossl.com/v2/DV90"),
];

/// The verbs of authorities.
#[derive(Debug, Subcommand)]
pub(crate) enum Issuer {
    /// List them: the first, and the fallback if there is one
    #[command(visible_alias = "list")]
    Ls(ListFlags),
    /// Order from this authority from now on, and agree to its terms; certificates of the one before are replaced
    Set(Set),
    /// Remove one; without a first, Let's Encrypt is asked
    #[command(visible_alias = "remove")]
    Rm {
        /// Which
        #[arg(value_parser = ["first", "fallback"])]
        name: String,
    },
}

/// Flags of `certificate issuer set`.
#[derive(Debug, Args)]
pub(crate) struct Set {
    /// The address of its ACME directory, or letsencrypt, letsencrypt-staging or zerossl
    directory: String,
    /// Ask it only when the first one fails
    #[arg(long)]
    fallback: bool,
    /// Whom it may write to
    #[arg(long, value_name = "ADDRESS")]
    email: Option<String>,
    /// What its server is believed by, as PEM, if the managers' hosts do not know it
    #[arg(long, value_name = "FILE")]
    ca_file: Option<PathBuf>,
    /// The key id of an account that was made elsewhere
    #[arg(long, value_name = "ID", requires = "eab_key_file")]
    eab_id: Option<String>,
    /// File with the key of that account; - for standard input
    #[arg(long, value_name = "FILE", requires = "eab_id")]
    eab_key_file: Option<PathBuf>,
    /// The kind of certificate, such as shortlived
    #[arg(long, value_name = "NAME")]
    profile: Option<String>,
    /// The only proof to try: http-01, tls-alpn-01 or dns-01
    #[arg(long)]
    proof: Option<Proof>,
    /// For wildcards: a program on every manager's host, called with present or cleanup, the name of a TXT record and its value
    #[arg(long, value_name = "PATH")]
    dns_program: Option<String>,
    /// Order also for names that the leader does not see lead to this cluster
    #[arg(long)]
    no_check: bool,
}

impl Issuer {
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        match self {
            Self::Ls(list) => {
                list.filters(&[])?;
                list.show(&client.showing().read(client.control().list_issuers(pb::ListIssuersRequest {})).await?.issuers)
            }
            Self::Set(set) => set.run(client).await,
            Self::Rm { name } => {
                answer(client.control().remove_issuer(pb::RemoveNamedRequest { reference: name.clone(), request_id: request_id() }))
                    .await?;
                print::data(&format!("{name}\n"))
            }
        }
    }
}

impl Set {
    async fn run(self, client: &Client) -> Result<(), Failure> {
        let directory = KNOWN.iter().find(|(name, _)| *name == self.directory).map_or(self.directory.as_str(), |(_, url)| url);
        let issuer = pb::Issuer {
            directory: directory.to_owned(),
            is_fallback: self.fallback,
            email: self.email,
            roots: self.ca_file.as_deref().map(read).transpose()?,
            binding_id: self.eab_id,
            profile: self.profile,
            proof: self.proof.map(|proof| proof.word().to_owned()),
            dns_program: self.dns_program,
            skips_check: self.no_check,
        };
        let binding_key = self.eab_key_file.as_deref().map(read).transpose()?.unwrap_or_default().into();
        let set = answer(client.control().set_issuer(pb::SetIssuerRequest { request_id: request_id(), issuer: Some(issuer), binding_key }))
            .await?;
        set.warnings.iter().for_each(|warning| print::words(&format!("warning: {warning}")));
        print::words(&format!(
            "ok  certificates are ordered from {directory}{}",
            if self.fallback { " when the first authority fails" } else { "" }
        ));
        Ok(())
    }
}
