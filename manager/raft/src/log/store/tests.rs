//! Runs openraft's conformance suite against the log store and the state machine.

use std::sync::Arc;

use openraft::StorageError;
use openraft::testing::log::{StoreBuilder, Suite};
use tempfile::TempDir;

use super::LogStore;
use crate::disk::{Directory, Disk};
use crate::encryption::{EncryptionKey, KeySet};
use crate::machine::StateMachine;
use crate::machine::publisher::Publisher;
use crate::machine::snapshot_store::SnapshotStore;
use crate::types::TypeConfig;

/// The suite writes little data. Small segments make it cross segment boundaries and start faster.
const SEGMENT: u64 = 16 << 10;

struct OnDisk;

impl StoreBuilder<TypeConfig, LogStore, StateMachine, TempDir> for OnDisk {
    async fn build(&self) -> Result<(TempDir, LogStore, StateMachine), StorageError<TypeConfig>> {
        let dir = TempDir::new().expect("a temporary directory");
        let disk: Arc<dyn Disk> = Arc::new(Directory::open(dir.path()).expect("a directory"));
        let seals = KeySet::default();
        seals.replace([EncryptionKey::new(1, &[1; 32])], true);
        let log = LogStore::open_with(disk.clone(), seals.clone(), SEGMENT).expect("an empty log");
        let snapshots = Arc::new(SnapshotStore::open(disk, seals).expect("no snapshot"));
        let machine = StateMachine::open(Arc::<Publisher>::default(), snapshots).expect("an empty machine");
        Ok((dir, log, machine))
    }
}

#[tokio::test]
async fn openrafts_suite_passes() {
    Suite::test_all(OnDisk).await.expect("the suite");
}
