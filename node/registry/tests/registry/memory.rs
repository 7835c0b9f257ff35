//! An in-memory [`Cluster`] for tests. Anyone may read; writing requires the password, if one is
//! set.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Mutex;

use async_trait::async_trait;
use cluster_registry::{Action, Caller, Cluster, ClusterError, Digest, Manifest, ManifestRef, Repository};

/// Repositories with their manifests and tags.
#[derive(Default)]
pub(crate) struct MemoryCluster {
    /// The password that writes require, if any.
    password: Option<String>,
    repositories: Mutex<BTreeMap<String, Contents>>,
}

#[derive(Default)]
struct Contents {
    manifests: BTreeMap<Digest, Manifest>,
    tags: BTreeMap<String, Digest>,
}

impl MemoryCluster {
    pub(crate) fn new(password: Option<String>) -> Self {
        Self { password, ..Self::default() }
    }

    /// Returns whether any manifest references this blob.
    pub(crate) fn needs(&self, digest: &Digest) -> bool {
        self.repositories.lock().unwrap().values().any(|contents| contents.size(digest).is_some())
    }

    fn read<T>(&self, repository: &Repository, read: impl FnOnce(&Contents) -> T) -> Option<T> {
        self.repositories.lock().unwrap().get(&repository.to_string()).map(read)
    }
}

impl Contents {
    fn size(&self, digest: &Digest) -> Option<u64> {
        let parts = self.manifests.values().flat_map(|manifest| &manifest.parts);
        let own = self.manifests.get(digest).map(|manifest| manifest.size);
        own.or_else(|| parts.into_iter().find(|(part, _)| part == digest).map(|(_, size)| *size))
    }
}

#[async_trait]
impl Cluster for MemoryCluster {
    async fn authorize(&self, caller: &Caller, _: Option<&Repository>, act: Action) -> Result<(), ClusterError> {
        let Some(wanted) = &self.password else { return Ok(()) };
        match caller {
            Caller::Login { password, .. } if password == wanted => Ok(()),
            Caller::Anonymous if act == Action::Pull => Ok(()),
            Caller::Login { .. } | Caller::Anonymous => Err(ClusterError::Unauthenticated),
        }
    }

    async fn find_manifest(&self, repository: &Repository, wanted: &ManifestRef) -> Result<Option<Manifest>, ClusterError> {
        let find = |contents: &Contents| {
            let digest = match wanted {
                ManifestRef::Tag(tag) => contents.tags.get(tag)?,
                ManifestRef::Digest(digest) => digest,
            };
            contents.manifests.get(digest).cloned()
        };
        Ok(self.read(repository, find).flatten())
    }

    async fn publish(&self, _: &Caller, repository: &Repository, tags: &[String], manifest: Manifest) -> Result<(), ClusterError> {
        let mut all = self.repositories.lock().unwrap();
        let contents = all.entry(repository.to_string()).or_default();
        contents.tags.extend(tags.iter().map(|tag| (tag.clone(), manifest.digest.clone())));
        contents.manifests.insert(manifest.digest.clone(), manifest);
        Ok(())
    }

    async fn delete_manifest(&self, _: &Caller, repository: &Repository, wanted: &ManifestRef) -> Result<bool, ClusterError> {
        let mut all = self.repositories.lock().unwrap();
        let Some(contents) = all.get_mut(&repository.to_string()) else { return Ok(false) };
        Ok(match wanted {
            ManifestRef::Tag(tag) => contents.tags.remove(tag).is_some(),
            ManifestRef::Digest(digest) => {
                contents.tags.retain(|_, tagged| tagged != digest);
                contents.manifests.remove(digest).is_some()
            }
        })
    }

    async fn tags(&self, repository: &Repository, after: &str, most: usize) -> Result<Option<Vec<String>>, ClusterError> {
        let after = (Bound::Excluded(after), Bound::Unbounded);
        Ok(self.read(repository, |contents| contents.tags.range::<str, _>(after).map(|(tag, _)| tag.clone()).take(most).collect()))
    }

    async fn repositories(&self, _: &Caller, after: &str, most: usize) -> Result<Vec<String>, ClusterError> {
        let names: BTreeSet<String> = self.repositories.lock().unwrap().keys().cloned().collect();
        Ok(names.into_iter().filter(|name| name.as_str() > after).take(most).collect())
    }

    async fn referrers(&self, repository: &Repository, subject: &Digest) -> Result<Vec<Manifest>, ClusterError> {
        let refers = |manifest: &&Manifest| manifest.subject.as_ref() == Some(subject);
        Ok(self.read(repository, |contents| contents.manifests.values().filter(refers).cloned().collect()).unwrap_or_default())
    }

    async fn fetch(&self, repository: &Repository, digest: &Digest) -> Result<Option<u64>, ClusterError> {
        Ok(self.read(repository, |contents| contents.size(digest)).flatten())
    }
}
