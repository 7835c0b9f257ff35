//! A repository in a directory on another node. A backup process there serves the leader's requests.

use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use cluster_api::pb::backup_frame::Item;
use cluster_api::pb::{self, RepositoryFile, StorageOperation};
use tokio::sync::Mutex;

use crate::access::{Access, Grant, respond};
use crate::directory::DirectoryStore;
use crate::process::{Process, ProcessEvent};
use crate::store::{File, Listing, Store};

/// One node's copy of a repository.
pub struct RemoteStore {
    host: String,
    /// The process, and the ID of the last request.
    connection: Mutex<(Process, u64)>,
    on_failed_write: Box<dyn Fn(&str) + Send + Sync>,
}

impl RemoteStore {
    /// Uses a process that has been given the job of serving a repository. `on_failed_write` gets the
    /// reason whenever the node does not store a file.
    #[must_use]
    pub fn new(host: &str, process: Process, on_failed_write: impl Fn(&str) + Send + Sync + 'static) -> Self {
        Self { host: host.to_owned(), connection: Mutex::new((process, 0)), on_failed_write: Box::new(on_failed_write) }
    }

    /// Deletes the node's copy.
    ///
    /// # Errors
    /// The node cannot be reached, or cannot delete the files.
    pub async fn destroy(&self) -> Result<(), String> {
        self.call(pb::StorageRequest { operation: StorageOperation::StorageDestroy.into(), ..Default::default() }).await.map(drop)
    }

    async fn call(&self, request: pb::StorageRequest) -> Result<pb::StorageResponse, String> {
        let (process, id) = &mut *self.connection.lock().await;
        *id += 1;
        process.send(Item::Request(pb::StorageRequest { id: *id, ..request })).await;
        loop {
            match process.next().await? {
                ProcessEvent::Response(response) if response.id == *id && response.error.is_empty() => return Ok(response),
                ProcessEvent::Response(response) if response.id == *id => return Err(format!("{}: {}", self.host, response.error)),
                // This is the response to a call that was canceled.
                _ => {}
            }
        }
    }
}

fn request(operation: StorageOperation, file: &File) -> pb::StorageRequest {
    pb::StorageRequest { operation: operation.into(), kind: file.kind.into(), name: file.name.clone(), ..Default::default() }
}

#[async_trait]
impl Store for RemoteStore {
    async fn list(&self, kind: RepositoryFile) -> Result<Listing, String> {
        let request = pb::StorageRequest { operation: StorageOperation::StorageList.into(), kind: kind.into(), ..Default::default() };
        Ok(self.call(request).await?.files.into_iter().collect())
    }

    async fn get(&self, file: &File, range: Option<Range<u64>>) -> Result<Option<Bytes>, String> {
        let Range { start, end } = range.unwrap_or_default();
        Ok(self.call(pb::StorageRequest { offset: start, length: end - start, ..request(StorageOperation::StorageGet, file) }).await?.data)
    }

    async fn put(&self, file: &File, data: Bytes) -> Result<(), String> {
        let stored = self.call(pb::StorageRequest { data, ..request(StorageOperation::StoragePut, file) }).await;
        stored.map(drop).inspect_err(|reason| (self.on_failed_write)(reason))
    }

    async fn delete(&self, file: &File) -> Result<(), String> {
        self.call(request(StorageOperation::StorageDelete, file)).await.map(drop)
    }
}

/// Performs one of the leader's requests on this node's copy of a repository.
pub async fn serve_directory(store: &DirectoryStore, request: pb::StorageRequest) -> pb::StorageResponse {
    let id = request.id;
    if id == 1 {
        store.remove_old_partial_files();
    }
    let outcome = match request.operation() {
        StorageOperation::StorageDestroy => store.destroy().await.map(|()| pb::StorageResponse::default()),
        _ => Grant { store: Arc::new(store.clone()), access: Access::Manage, fence: None }.perform(request).await,
    };
    respond(id, outcome)
}
