//! Tests of grants, mirrors and locks, on repositories in temporary directories.

use std::sync::Arc;

use bytes::Bytes;
use cluster_api::pb::RepositoryFile::{FileConfig, FileIndex, FileKey, FileLock, FilePack, FileSnapshot};
use cluster_api::pb::StorageOperation::{StorageDelete, StorageDestroy, StorageGet, StorageList, StoragePut};
use cluster_api::pb::backup_frame::Item;
use cluster_api::pb::{self, RepositoryFile, StorageOperation};
use futures::FutureExt as _;
use tokio::io::AsyncWriteExt as _;

use super::*;

const KEY: &[u8] =
    br#"{"mac":{"k":"AAAAAAAAAAAAAAAAAAAAAA==","r":"AAAAAAAAAAAAAAAAAAAAAA=="},"encrypt":"AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA="}"#;

fn store(directory: &tempfile::TempDir, name: &str) -> Arc<dyn Store> {
    Arc::new(DirectoryStore::new(directory.path().join(name)))
}

async fn put(store: &dyn Store, kind: RepositoryFile, content: &'static str) -> File {
    let file = File::new(kind, &sha256_hex(content.as_bytes())).unwrap();
    store.put(&file, content.into()).await.map(|()| file).unwrap()
}

fn request(operation: StorageOperation, kind: RepositoryFile, content: &'static str) -> pb::StorageRequest {
    let name = if kind == FileConfig { String::new() } else { sha256_hex(content.as_bytes()) };
    pb::StorageRequest { operation: operation.into(), kind: kind.into(), name, data: content.into(), ..Default::default() }
}

#[tokio::test]
async fn a_worker_can_add_backups_but_cannot_delete_overwrite_or_read_keys() {
    let directory = tempfile::tempdir().unwrap();
    let grant = Grant { store: store(&directory, "one"), access: Access::Append, fence: None };
    let pack = put(&*grant.store, FilePack, "pack").await;
    for kind in [FilePack, FileIndex, FileSnapshot] {
        grant.perform(request(StoragePut, kind, "new")).await.unwrap();
    }
    let forbidden = [
        request(StorageDelete, FilePack, "pack"),
        request(StorageDestroy, FileConfig, ""),
        request(StoragePut, FileConfig, "config"),
        request(StoragePut, FileKey, "key"),
        request(StoragePut, FileLock, "lock"),
        request(StorageList, FileKey, ""),
        pb::StorageRequest { data: "other".into(), ..request(StoragePut, FilePack, "pack") },
        pb::StorageRequest { name: "../../two/config".to_owned(), ..request(StorageGet, FileIndex, "") },
    ];
    for request in forbidden {
        assert!(grant.perform(request.clone()).await.is_err(), "{request:?}");
    }
    assert_eq!(grant.store.get(&pack, None).await, Ok(Some(Bytes::from("pack"))));
    assert!(Grant { access: Access::Read, ..grant }.perform(request(StoragePut, FilePack, "more")).await.is_err());
}

#[tokio::test]
async fn a_former_leader_deletes_nothing() {
    let directory = tempfile::tempdir().unwrap();
    let fence: Fence = Arc::new(|| async { Err("another manager leads".to_owned()) }.boxed());
    let grant = Grant { store: store(&directory, "one"), access: Access::Manage, fence: Some(fence) };
    put(&*grant.store, FilePack, "pack").await;
    assert!(grant.perform(request(StorageDelete, FilePack, "pack")).await.is_err());
    assert_eq!(grant.store.list(FilePack).await.unwrap().len(), 1);
}

#[tokio::test]
async fn a_process_reaches_only_its_repositories_and_cannot_claim_a_snapshot() {
    let (directory, (ours, mut theirs)) = (tempfile::tempdir().unwrap(), tokio::io::duplex(1 << 16));
    let grants = vec![Grant { store: store(&directory, "one"), access: Access::Append, fence: None }];
    let mut process = Process::start(ours, "w1", pb::BackupJob::default(), grants);
    frame::read(&mut theirs).await.unwrap();
    for (repository, content) in [(0, "own"), (1, "foreign")] {
        theirs
            .write_all(&frame::encode(Item::Request(pb::StorageRequest { repository, ..request(StoragePut, FileSnapshot, content) })))
            .await
            .unwrap();
        let Item::Response(response) = frame::read(&mut theirs).await.unwrap() else { panic!("no response") };
        assert_eq!(response.error.is_empty(), repository == 0);
        assert_eq!(process.has_stored(repository as usize, &sha256_hex(content.as_bytes())), repository == 0);
    }
    theirs.write_all(&u32::MAX.to_be_bytes()).await.unwrap();
    assert!(process.finish(drop).await.unwrap_err().contains("on w1 ended unexpectedly"));
}

#[tokio::test]
async fn a_mirror_skips_damaged_files_and_completes_a_copy_without_expired_snapshots() {
    let directory = tempfile::tempdir().unwrap();
    let (mirror, copy) = (MirroredStore(vec![store(&directory, "one"), store(&directory, "two")]), store(&directory, "three"));
    let (pack, kept) = (put(&mirror, FilePack, "pack").await, put(&mirror, FileSnapshot, "kept").await);
    put(&mirror, FileSnapshot, "expired").await;
    std::fs::write(directory.path().join("one").join(pack.path()), "junk").unwrap();
    assert!(mirror.0[0].get(&pack, Some(0..2)).await.unwrap_err().contains("damaged"));
    mirror.complete(&*copy, &[kept.name.as_str()].into()).await.unwrap();
    assert_eq!(copy.get(&pack, Some(1..3)).await, Ok(Some(Bytes::from("ac"))));
    assert_eq!(copy.list(FileSnapshot).await.unwrap().into_keys().collect::<Vec<_>>(), [kept.name]);
}

#[tokio::test]
async fn an_exclusive_lock_conflicts_with_other_owners_only() {
    let directory = tempfile::tempdir().unwrap();
    let lock = |owner, is_exclusive| RepositoryLock::acquire(store(&directory, "one"), KEY, owner, is_exclusive);
    let (left, other) = (lock("us", false).await.unwrap(), lock("them", false).await.unwrap());
    assert!(lock("us", true).await.err().unwrap().contains("on them"));
    other.release().await;
    let exclusive = lock("us", true).await.unwrap();
    assert!(lock("them", false).await.is_err());
    drop((left, exclusive));
}
