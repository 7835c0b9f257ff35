//! The `--message` flag of the commands that change a service.

use clap::Args;

/// The reason for a change, recorded in the service's history.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct MessageFlag {
    /// Reason for the change, recorded in the service's history
    #[arg(short, long, value_name = "TEXT", default_value = "", hide_default_value = true)]
    pub(crate) message: String,
}
