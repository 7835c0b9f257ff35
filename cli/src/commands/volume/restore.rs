//! `cluster volume restore`: restores a volume from a backup, or fetches one file from it.

use std::path::PathBuf;

use clap::Args;
use cluster_api::pb;
use cluster_client::{Client, Failure};

use super::output_file::OutputFile;
use super::selector::Selector;
use crate::commands::backup_target::progress::Follower;
use crate::consent::{self, Action};
use crate::print;

/// Arguments of `cluster volume restore`.
#[derive(Debug, Args)]
#[command(after_help = "\
The tasks that use the volume keep running until the backup is on the disk. They are then stopped and \
started again. Volumes that a service writes together are restored together. The data that the backup \
replaces is kept in a new volume.

Examples:
  # Bring a volume back on another host after its own has died
  cluster volume restore shop_db

  # Restore the data of two hours ago into a new volume
  cluster volume restore --at 2h --as shop_db_old shop_db

  # Undo a restore
  cluster volume restore --from shop_db-replaced-20261123-170000 shop_db

  # Fetch one file
  cluster volume restore --file images/logo.png -o logo.png shop_uploads")]
pub(crate) struct Restore {
    #[command(flatten)]
    backup: Selector,
    /// Node to restore on [default: the volume's node, or another one if that is not ready]
    #[arg(long, value_name = "NODE")]
    node: Option<String>,
    /// Restore into a new volume with this name, and leave the original as it is
    #[arg(long = "as", value_name = "NEW")]
    new_name: Option<String>,
    /// Take the data from this volume instead of a backup, such as one that keeps replaced data
    #[arg(long, value_name = "VOLUME", conflicts_with_all = ["at", "target", "node", "new_name", "file"])]
    from: Option<String>,
    /// Leave the other volumes of the same service as they are
    #[arg(long, conflicts_with_all = ["new_name", "file"])]
    only: bool,
    /// Only print this file from the backup, or list this directory
    #[arg(long, value_name = "PATH", conflicts_with_all = ["node", "new_name"])]
    file: Option<String>,
    /// Write the file here instead of to standard output
    #[arg(short, long, value_name = "FILE", requires = "file")]
    output: Option<PathBuf>,
    /// Do not prompt for confirmation
    #[arg(short, long)]
    yes: bool,
    /// Suppress progress output
    #[arg(short, long)]
    quiet: bool,
}

impl Restore {
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let follower = Follower { name: &self.backup.volume, quiet: self.quiet, check: "cluster volume ls" };
        if let Some(path) = &self.file {
            return self.fetch(client, path, Follower { quiet: true, ..follower }).await;
        }
        let (node, new_name) = (self.node.clone().unwrap_or_default(), self.new_name.clone().unwrap_or_default());
        let swap = self.from.clone().map(|source| pb::VolumeSwap { volume: self.backup.volume.clone(), source });
        let backup = swap.is_none().then(|| self.backup.message());
        let mut request = pb::RestoreVolumeRequest { backup, node, new_name, swap, only: self.only, ..Default::default() };
        if !self.yes && self.new_name.is_none() {
            let (preview, mut control) = (pb::RestoreVolumeRequest { dry_run: true, ..request.clone() }, client.control());
            // A backup that ends while the user reads the plan must not take the place of the one shown.
            let remember = |message: &pb::BackupProgress| {
                request.confirmed = message.choice.clone().or_else(|| request.confirmed.take());
                Ok(())
            };
            Follower { quiet: false, ..follower }.follow_with(control.restore_volume(preview), remember).await?;
            consent::require(client, Action::Destructive(&format!("replace the data of {}", self.backup.volume)), self.yes)?;
        }
        follower.follow(client.control().restore_volume(request)).await
    }

    async fn fetch(&self, client: &Client, path: &str, follower: Follower<'_>) -> Result<(), Failure> {
        let mut control = client.control();
        let call = control.read_backup_file(pb::ReadBackupFileRequest { backup: Some(self.backup.message()), path: path.to_owned() });
        let Some(output) = &self.output else { return follower.follow_with(call, |message| print::bytes(&message.data)).await };
        let mut file = OutputFile::create(output)?;
        follower.follow_with(call, |message| file.write(&message.data)).await?;
        file.finish()
    }
}
