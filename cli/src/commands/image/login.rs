//! The registry credential flags of `image pull` and `image push`.

use clap::Args;
use cluster_client::Failure;

use crate::terminal;

/// Credentials for an external registry.
#[derive(Debug, Args)]
pub(super) struct CredentialFlags {
    /// Registry username; the password comes from --password-stdin or CLUSTER_REGISTRY_PASSWORD
    #[arg(short, long, env = "CLUSTER_REGISTRY_USER")]
    user: Option<String>,
    /// Read the password from standard input
    #[arg(long, requires = "user")]
    password_stdin: bool,
}

impl CredentialFlags {
    /// Returns `user:password`, or an empty string if no user was given. There is no password flag,
    /// because other users on the host can read the command line.
    pub(super) fn read(&self) -> Result<String, Failure> {
        let Some(user) = &self.user else { return Ok(String::new()) };
        let password = if self.password_stdin {
            terminal::read_stdin()?
        } else {
            std::env::var("CLUSTER_REGISTRY_PASSWORD").map_err(|_| {
                Failure::usage("no registry password was provided").fix("use --password-stdin or set CLUSTER_REGISTRY_PASSWORD")
            })?
        };
        Ok(format!("{user}:{password}"))
    }
}
