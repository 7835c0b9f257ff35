//! `cluster backup`: writes the cluster state to a file atomically. Volume data and image content
//! are not included.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use clap::Args;
use cluster_api::pb;
use cluster_client::{Client, Failure};

use crate::backup_file::{BackupFile, Passphrase};
use crate::print;

/// Arguments of `cluster backup`.
#[derive(Debug, Args)]
#[command(after_help = "\
A backup contains the cluster state, including services, nodes, secrets, configs and the CA \
private key. It contains no volume data and no image content: save those with \
`cluster volume export` and `cluster image save`. Restore a backup with `cluster recover --from`.

Examples:
  # Create a backup, prompting for a passphrase
  cluster backup --encrypt prod.backup

  # Create an encrypted backup from a script
  cluster backup --passphrase-file /root/passphrase prod.backup")]
pub(crate) struct Backup {
    /// Backup file to create; must not exist yet
    file: PathBuf,
    #[command(flatten)]
    passphrase: Passphrase,
    /// Prompt for a passphrase and encrypt the backup with it
    #[arg(long, conflicts_with = "passphrase_file")]
    encrypt: bool,
}

impl Backup {
    /// Writes the backup, and prints what it contains and how to restore it.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        refuse_existing(&self.file)?;
        let passphrase = if self.encrypt { Some(Passphrase::prompt_new()?) } else { self.passphrase.read()? };
        let mut control = client.control();
        let mut pieces = control.backup(pb::BackupRequest {}).await?;
        let stale = pieces.metadata().contains_key(cluster_api::rpc_routing::STALE_HEADER);
        let mut state = Vec::new();
        while let Some(piece) = pieces.get_mut().message().await? {
            state.extend(piece.piece);
        }
        let sealed = passphrase.is_some();
        let bytes = BackupFile { state }.write(passphrase.as_deref())?;
        write_atomically(&self.file, &bytes)
            .map_err(|error| Failure::new("E0902", format!("cannot write {}: {error}", self.file.display())))?;
        if stale {
            print::status(
                "warning: the cluster has no quorum; the backup contains this manager's \
                 copy of the state and may lack the latest changes",
            );
        }
        let (file, size) = (self.file.display(), bytes.len().div_ceil(1024));
        print::status(&format!(
            "ok  saved the cluster state to {file} ({size} KiB), without volume data or \
             image content. To restore it: cluster recover --from {file}"
        ));
        let secret = "the backup contains the CA private key; anyone who can read it can join as a manager";
        print::status(&if sealed {
            format!("{secret}, if they also have the passphrase")
        } else {
            format!("warning: {secret}. Use --encrypt to protect it")
        });
        Ok(())
    }
}

fn refuse_existing(file: &Path) -> Result<(), Failure> {
    if file.symlink_metadata().is_err() {
        return Ok(());
    }
    let failure = Failure::new("E0403", format!("{} already exists; refusing to overwrite it", file.display()));
    Err(failure.fix(format!("choose another name: cluster backup {}.new", file.display())))
}

/// Creates `file` atomically: even after a power failure, it is either complete or absent.
fn write_atomically(file: &Path, bytes: &[u8]) -> io::Result<()> {
    let directory = file.parent().filter(|directory| !directory.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let name = file.file_name().ok_or(io::ErrorKind::InvalidFilename)?.to_string_lossy();
    let partial = directory.join(format!(".{name}.{}", std::process::id()));
    let written = write_synced(&partial, bytes).and_then(|()| link_into_place(&partial, file));
    // The temporary name is no longer needed, whether or not the write succeeded.
    let _ = fs::remove_file(&partial);
    written.and_then(|()| File::open(directory)?.sync_all())
}

/// Gives the temporary file its final name. Uses a hard link because, unlike a rename, it never
/// replaces an existing file. Falls back to a rename on file systems without hard links, such as
/// those of some USB drives.
fn link_into_place(partial: &Path, file: &Path) -> io::Result<()> {
    match fs::hard_link(partial, file) {
        Err(error) if matches!(error.kind(), io::ErrorKind::PermissionDenied | io::ErrorKind::Unsupported) && !file.exists() => {
            fs::rename(partial, file)
        }
        linked => linked,
    }
}

fn write_synced(partial: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(partial)?;
    file.write_all(bytes)?;
    file.sync_all()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn a_backup_is_private_and_never_overwrites_a_file() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("b");
        assert!(refuse_existing(&file).is_ok());
        write_atomically(&file, b"one").unwrap();
        assert!(refuse_existing(&file).is_err());
        assert_eq!(write_atomically(&file, b"two").unwrap_err().kind(), io::ErrorKind::AlreadyExists);
        assert_eq!(fs::read(&file).unwrap(), b"one");
        assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1, "no temporary file is left behind");
    }
}
