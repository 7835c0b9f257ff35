//! Records which manager a Raft directory belongs to. The identity is written before anything else
//! and checked at every start, because a Raft id that is used with a different log could vote
//! twice.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use super::config::RaftConfig;
use super::error::StartError;

const FILE: &str = "identity";
/// The log layout version, which is part of the identity. An earlier version does not recognize the
/// current segment names and would see a shorter log, so it must refuse the directory.
const LAYOUT: &str = ", log 2";

/// A manager's identity in Raft.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Identity(String);

impl Identity {
    /// Returns the identity of the manager in `config`.
    #[must_use]
    pub fn of(config: &RaftConfig) -> Self {
        Self(format!("manager {} of cluster {}{LAYOUT}", config.raft_id, config.cluster_id))
    }

    /// Checks that the directory belongs to this identity, and claims it if it is new.
    ///
    /// # Errors
    /// Returns `Identity` if it belongs to another manager, or `Directory` on an I/O error.
    pub fn check(&self, directory: &Path) -> Result<(), StartError> {
        match fs::read_to_string(directory.join(FILE)) {
            Ok(found) if found == self.0 => Ok(()),
            // Upgrade a directory that an earlier version wrote.
            Ok(found) if Some(found.as_str()) == self.0.strip_suffix(LAYOUT) => {
                self.write(directory).map_err(StartError::directory(directory))
            }
            Ok(found) => Err(StartError::Identity { found, wanted: self.0.clone() }),
            Err(error) if error.kind() == io::ErrorKind::NotFound => self.write(directory).map_err(StartError::directory(directory)),
            Err(error) => Err(StartError::directory(directory)(error)),
        }
    }

    fn write(&self, directory: &Path) -> io::Result<()> {
        let temporary = directory.join("identity.new");
        let mut file = OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&temporary)?;
        file.write_all(self.0.as_bytes())?;
        file.sync_all()?;
        fs::rename(&temporary, directory.join(FILE))?;
        File::open(directory)?.sync_all()
    }
}
