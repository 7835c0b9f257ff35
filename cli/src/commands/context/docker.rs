//! `cluster context docker`: creates contexts for the Docker CLI and manages the client
//! certificates for this host's Docker API port.
//!
//! These commands do not contact the daemon. The certificate list is a local file that only root
//! can access.

#[cfg_attr(not(feature = "node"), path = "docker/unavailable.rs")]
mod certificates;
mod create;
mod store;

use std::path::Path;

use clap::{Args, Subcommand};
use cluster_api::DEFAULT_DATA_DIR;
use cluster_client::{Failure, Host};

use crate::contexts::{Contexts, DEFAULT};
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
    #[cfg_attr(not(feature = "node"), expect(dead_code, reason = "only the full binary manages certificates"))]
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
            Self::Ls(list) => certificates::ls(&list, &place),
            Self::Revoke(Revoke { names }) => certificates::revoke_all(&names, &place),
        }
    }
}
