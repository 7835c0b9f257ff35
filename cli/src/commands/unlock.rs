//! `cluster unlock`: unlocks the manager on this host after a restart with autolock.

use std::io::BufRead as _;

use clap::Args;
use cluster_api::pb;
use cluster_client::{Client, Failure, call_with_timeout};

use crate::{print, terminal};

/// Arguments of `cluster unlock`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Prompt for the unlock key
  cluster unlock

  # Read the key from a file
  cluster unlock < unlock.key")]
pub(crate) struct Unlock {}

impl Unlock {
    /// Reads the key without echoing it, unlocks the manager and waits until it has started.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let key = if terminal::stdin_is_terminal() { terminal::read_secret("Unlock key: ")? } else { read_piped_key()? };
        call_with_timeout(client.lock()?.unlock(pb::UnlockRequest { key })).await?;
        wait_until_started(client).await?;
        print::status("ok  this manager is unlocked");
        Ok(())
    }
}

/// Waits until a daemon that is no longer locked has finished starting.
pub(super) async fn wait_until_started(client: &Client) -> Result<(), Failure> {
    client.reconnect(true, async || call_with_timeout(client.local()?.status(pb::StatusRequest {})).await).await.map(drop)
}

/// Reads the key from the first line of standard input.
fn read_piped_key() -> Result<String, Failure> {
    let mut line = String::new();
    std::io::stdin().lock().read_line(&mut line)?;
    if line.trim().is_empty() {
        return Err(Failure::usage("no unlock key on standard input")
            .fix("run `cluster unlock <FILE`, or run `cluster unlock` on a terminal to be prompted"));
    }
    Ok(line.trim().to_owned())
}
