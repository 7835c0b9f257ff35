//! Encrypts the data of a manager from an earlier version, then sets, rotates and removes the
//! unlock key, with a simulated crash between every two writes.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use cluster_raft::disk::{Directory, Disk};
use cluster_raft::log::store::LogStore;
use cluster_raft::machine::snapshot_store::SnapshotStore;
use cluster_raft::{KeySet, RecoveredState};

use super::*;
use crate::identity_store::StoredIdentity;
use cluster_host::files::fuse;

/// Plaintext that the earlier version stored on disk: a service name and the node's key.
const SERVICE: &[u8] = b"shop";
const KEY: &[u8] = b"what only this node has";

fn key(number: u8) -> Option<UnlockKey> {
    Some(UnlockKey::new([number; 32]))
}

fn identity() -> StoredIdentity {
    StoredIdentity {
        certificate: "c".to_owned(),
        key: String::from_utf8(KEY.to_vec()).unwrap(),
        root: "r".to_owned(),
        advertise: "10.0.0.1:4740".parse().unwrap(),
        raft_id: Some(3),
        managers: Vec::new(),
        incarnation: 0,
        preferred_address: None,
        manager_name: None,
    }
}

fn earlier_version(dir: &Path) {
    let (raft, written) = (dir.join("raft"), cluster_golden::golden_paths("raft").remove(0));
    fs::create_dir(&raft).unwrap();
    for file in fs::read_dir(written).unwrap().map(Result::unwrap) {
        fs::copy(file.path(), raft.join(file.file_name())).unwrap();
    }
    fs::create_dir(dir.join("raft.before")).unwrap();
    fs::write(dir.join("raft.before/log"), SERVICE).unwrap();
    open(dir, &[]).identities.save(&identity()).unwrap();
}

/// Opens a manager's storage and checks that its data is intact. If it is locked, one of `keys`
/// must unlock it.
fn open(dir: &Path, keys: &[Option<UnlockKey>]) -> EncryptedStorage {
    let keyring = Keyring::open(dir).unwrap();
    if keyring.is_locked() {
        assert!(keys.iter().flatten().any(|key| keyring.unlock(*key).is_ok()), "none of the keys unlocks the keyring");
    }
    let identities = IdentityStore::new(dir, &keyring);
    if let Some(stored) = identities.load().unwrap() {
        assert!(stored == identity());
        let state = RecoveredState::read(&dir.join("raft"), keyring.key_set()).unwrap().state;
        assert!(state.view().services().any(|service| service.spec.name.as_bytes() == SERVICE));
    }
    EncryptedStorage { keyring, identities, replaced: dir.join("raft.before") }
}

async fn renew(dir: &Path, seals: &KeySet) -> io::Result<()> {
    fuse::crash_point()?;
    let disk: Arc<dyn Disk> = Arc::new(Directory::open(&dir.join("raft"))?);
    SnapshotStore::open(disk.clone(), seals.clone())?.reencrypt()?;
    let log = LogStore::open_with(disk, seals.clone(), 64 << 10)?;
    let renewed = log.reencrypt().await;
    log.stop();
    renewed.and_then(|()| fuse::crash_point())
}

async fn turn(dir: &Path, sealed: &EncryptedStorage, lock: Option<UnlockKey>) -> io::Result<()> {
    sealed.reconcile(lock, renew(dir, sealed.keyring.key_set())).await
}

fn contains_bytes(path: &Path, bytes: &[u8]) -> bool {
    if path.is_dir() {
        return fs::read_dir(path).unwrap().any(|entry| contains_bytes(&entry.unwrap().path(), bytes));
    }
    fs::read(path).unwrap().windows(bytes.len()).any(|window| window == bytes)
}

#[tokio::test]
async fn encryption_converges_after_a_crash_at_any_write() {
    for steps in 0.. {
        let dir = tempfile::tempdir().unwrap();
        earlier_version(dir.path());
        assert!(contains_bytes(dir.path(), SERVICE) && contains_bytes(dir.path(), KEY), "the data must start out as plaintext");
        let (mut before, mut was_killed) = (None, false);
        fuse::fail_after(Some(steps));
        for lock in [None, key(1), key(2), None, key(3)] {
            let sealed = open(dir.path(), &[before]);
            if turn(dir.path(), &sealed, lock).await.is_err() {
                fuse::fail_after(None);
                was_killed = true;
                turn(dir.path(), &open(dir.path(), &[before, lock]), lock).await.unwrap();
            }
            assert!(
                !contains_bytes(dir.path(), SERVICE) && !contains_bytes(dir.path(), KEY),
                "plaintext remains after a crash at step {steps}"
            );
            assert_eq!(Keyring::open(dir.path()).unwrap().is_locked(), lock.is_some());
            before = lock;
        }
        fuse::fail_after(None);
        open(dir.path(), &[before]);
        if !was_killed {
            assert!(steps > 12, "only {steps} crash points were reached");
            return;
        }
    }
}
