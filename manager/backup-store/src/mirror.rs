//! A repository with copies on several nodes.
//!
//! The union of two intact copies is intact, because files are named by their content. A copy that
//! is new or has missed some writes is therefore completed from the others, and nothing is deleted
//! to make the copies agree.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use cluster_api::pb::RepositoryFile;
use futures::future::try_join_all;

use crate::store::{File, Listing, Store};

/// The kinds of files in an order in which each refers only to earlier ones.
const COPY_ORDER: [RepositoryFile; 5] = [
    RepositoryFile::FileKey,
    RepositoryFile::FileConfig,
    RepositoryFile::FilePack,
    RepositoryFile::FileIndex,
    RepositoryFile::FileSnapshot,
];

/// Writes to every copy, and reads from the first one that has the file intact.
pub struct MirroredStore(pub Vec<Arc<dyn Store>>);

impl MirroredStore {
    /// Copies to `copy` the files of the mirror that it lacks. Of the snapshots, only those in
    /// `snapshots` are copied, so that expired ones do not return.
    ///
    /// # Errors
    /// A copy cannot be read or written.
    pub async fn complete(&self, copy: &dyn Store, snapshots: &BTreeSet<&str>) -> Result<(), String> {
        for kind in COPY_ORDER {
            let (all, present) = (self.list(kind).await?, copy.list(kind).await?);
            let is_wanted = |name: &&String| {
                !present.contains_key(*name) && (kind != RepositoryFile::FileSnapshot || snapshots.contains(name.as_str()))
            };
            for name in all.keys().filter(is_wanted) {
                let file = File::new(kind, name)?;
                if let Some(data) = self.get(&file, None).await? {
                    copy.put(&file, data).await?;
                }
            }
        }
        Ok(())
    }
}

#[async_trait]
impl Store for MirroredStore {
    async fn list(&self, kind: RepositoryFile) -> Result<Listing, String> {
        Ok(try_join_all(self.0.iter().map(|copy| copy.list(kind))).await?.into_iter().flatten().collect())
    }

    async fn get(&self, file: &File, range: Option<Range<u64>>) -> Result<Option<Bytes>, String> {
        let mut outcome = Ok(None);
        for copy in &self.0 {
            match copy.get(file, range.clone()).await {
                Ok(Some(data)) => return Ok(Some(data)),
                Ok(None) => {}
                Err(error) => {
                    tracing::warn!(%error, "one copy of a backup file cannot be read");
                    outcome = Err(error);
                }
            }
        }
        outcome
    }

    async fn put(&self, file: &File, data: Bytes) -> Result<(), String> {
        if self.0.is_empty() {
            return Err("no host is available to store the backup".to_owned());
        }
        try_join_all(self.0.iter().map(|copy| copy.put(file, data.clone()))).await.map(drop)
    }

    async fn delete(&self, file: &File) -> Result<(), String> {
        try_join_all(self.0.iter().map(|copy| copy.delete(file))).await.map(drop)
    }
}
