//! `cluster unlock-key`: prints or rotates the key that unlocks restarted managers.

use clap::Args;
use cluster_api::pb;
use cluster_client::{Client, Failure, call_with_timeout, request_id};

use crate::print;

/// Arguments of `cluster unlock-key`.
#[derive(Debug, Args)]
pub(crate) struct UnlockKey {
    /// Generate a new key; managers that are offline during the rotation still need the old key
    #[arg(long)]
    rotate: bool,
    /// Print only the key
    #[arg(short, long)]
    quiet: bool,
}

/// Returns the advice that is printed with an unlock key.
pub(super) fn storage_advice() -> &'static str {
    "Store this key safely, and not on a manager's disk. To unlock a manager, run this on its host: cluster unlock"
}

impl UnlockKey {
    /// Prints the key.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let request = pb::GetUnlockKeyRequest { rotate: self.rotate, request_id: request_id() };
        let found = call_with_timeout(client.control().get_unlock_key(request)).await?;
        if self.rotate && !self.quiet {
            print::status(
                "The unlock key was rotated. Keep the old key until every manager has \
             been online, because offline managers still need it.",
            );
        }
        if !self.quiet {
            print::status(storage_advice());
        }
        print::data(&format!("{}\n", found.unlock_key))
    }
}
