//! Decides which storage requests a job may make, and performs them.
//!
//! A job on a worker can read and add to the repositories of its own volumes, and nothing else. It
//! cannot overwrite a file: data that passes through the leader must match its name, and a link is
//! issued only for a pack that does not exist.

use std::sync::Arc;

use cluster_api::pb::{self, RepositoryFile, StorageOperation};
use futures::future::BoxFuture;

use crate::store::{File, Store};

/// What a job may do with a repository.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Access {
    /// Read the backups.
    Read,
    /// Also add a backup.
    Append,
    /// Also read and write keys, and delete files. Only jobs on the leader's own host get this.
    Manage,
}

/// Confirms that this manager is still the leader.
pub type Fence = Arc<dyn Fn() -> BoxFuture<'static, Result<(), String>> + Send + Sync>;

/// A job's access to one repository.
#[derive(Clone)]
pub struct Grant {
    /// The repository.
    pub store: Arc<dyn Store>,
    /// What the job may do.
    pub access: Access,
    /// Checked before each deletion, because a later leader may already be adding a backup.
    pub fence: Option<Fence>,
}

/// Returns the least access that allows a request.
pub(crate) fn required_access(operation: StorageOperation, kind: RepositoryFile) -> Access {
    use RepositoryFile::{FileConfig, FileIndex, FilePack, FileSnapshot};
    use StorageOperation::{StorageGet, StorageLinkGet, StorageLinkPut, StorageList, StoragePut};
    match (operation, kind) {
        (StorageList | StorageGet, FileConfig | FileSnapshot | FileIndex | FilePack) | (StorageLinkGet, FilePack) => Access::Read,
        (StoragePut, FileSnapshot | FileIndex | FilePack) | (StorageLinkPut, FilePack) => Access::Append,
        _ => Access::Manage,
    }
}

impl Grant {
    /// Performs a request if the grant allows it.
    pub(crate) async fn perform(&self, request: pb::StorageRequest) -> Result<pb::StorageResponse, String> {
        let unknown = |_| "the request is from a newer version of cluster".to_owned();
        let operation = StorageOperation::try_from(request.operation).map_err(unknown)?;
        let kind = RepositoryFile::try_from(request.kind).map_err(unknown)?;
        if required_access(operation, kind) > self.access || operation == StorageOperation::StorageDestroy {
            return Err(format!("this job may not make the request {} for {}", operation.as_str_name(), kind.as_str_name()));
        }
        let mut response = pb::StorageResponse::default();
        let file = || File::new(kind, &request.name);
        match operation {
            StorageOperation::StorageList => response.files = self.store.list(kind).await?.into_iter().collect(),
            StorageOperation::StorageGet => {
                let range = (request.length > 0).then(|| request.offset..request.offset.saturating_add(request.length));
                response.data = self.store.get(&file()?, range).await?;
            }
            StorageOperation::StoragePut => {
                let (file, data) = (file()?, request.data.clone());
                let checked = cluster_async::spawn_blocking(move || file.matches(&data).then_some(file)).await.ok().flatten();
                self.store.put(&checked.ok_or("the content of a file does not match its name")?, request.data).await?;
            }
            StorageOperation::StorageDelete | StorageOperation::StorageDestroy => {
                if let Some(fence) = &self.fence {
                    fence().await?;
                }
                self.store.delete(&file()?).await?;
            }
            StorageOperation::StorageLinkGet => response.link = self.store.read_link(&file()?).unwrap_or_default(),
            StorageOperation::StorageLinkPut => response.link = self.store.create_link(&file()?).await?.unwrap_or_default(),
        }
        Ok(response)
    }
}

/// Converts the outcome of a request to its response.
pub(crate) fn respond(id: u64, outcome: Result<pb::StorageResponse, String>) -> pb::StorageResponse {
    pb::StorageResponse { id, ..outcome.unwrap_or_else(|error| pb::StorageResponse { error, ..Default::default() }) }
}
