//! Proposes changes to Raft. The changes in a user's request are applied atomically. Changes from
//! the leader loop or from node reports are applied independently of each other.

use std::sync::Arc;

use cluster_api::status::{ApiError, ApiErrorKind, code};
use cluster_raft::ProposeError;
use cluster_state::View;
use cluster_types::{Author, Change, Cluster, EncryptionConfig, Entry, EntryMode, Meta, Named, NamedContent, Object, Rejection, RequestId};

use super::Core;
use crate::request::IdempotencyKey;

impl Core {
    /// Proposes a request atomically, and returns a view that includes it.
    ///
    /// # Errors
    /// Returns the first rejection, or the reason why the entry could not be committed.
    pub(crate) async fn propose(&self, key: IdempotencyKey, changes: Vec<Change>) -> Result<Arc<View>, ApiError> {
        crate::scope::check_changes(&self.raft.view(), &changes)?;
        self.authors.register(key.request());
        let entry = Entry { request: key.request(), at: self.clock.now(), mode: EntryMode::Atomic, changes };
        let committed = match self.raft.propose(&entry).await {
            Ok(committed) => committed,
            Err(error) => return Err(self.propose_error(error).await),
        };
        let refused = committed.outcomes.iter().filter_map(|outcome| outcome.as_ref().err());
        match refused.min_by_key(|rejection| **rejection == Rejection::Aborted) {
            Some(rejection) => Err(rejection.into()),
            None => Ok(self.raft.view()),
        }
    }

    /// Replaces the named object `known`, or creates a new one. The object may contain a private
    /// key, so this also enables encryption at rest if it is not enabled yet.
    pub(crate) async fn upsert_named(
        &self,
        key: IdempotencyKey,
        known: Option<&Named>,
        name: &str,
        author: Author,
        content: NamedContent,
    ) -> Result<Arc<Named>, ApiError> {
        let (id, noun) = (known.map_or_else(|| key.object_id(), |known| known.id), content.kind().noun());
        let object =
            Object::Named(Arc::new(Named { meta: Meta::default(), id, name: name.to_owned(), labels: [].into(), author, content }));
        let mut changes = vec![match known {
            Some(known) => Change::Update { object, expect: known.meta.version },
            None => Change::Create(object),
        }];
        if let Some(open) = self.raft.view().cluster().filter(|cluster| cluster.encryption.is_none()) {
            let sealed = Cluster { encryption: Some(EncryptionConfig::default()), ..Cluster::clone(open) };
            changes.push(Change::Update { object: Object::Cluster(Arc::new(sealed)), expect: open.meta.version });
        }
        self.propose(key, changes).await?.named(id).cloned().ok_or_else(|| ApiError::not_found(noun, name))
    }

    /// Proposes independent changes, and returns the result of each.
    ///
    /// # Errors
    /// Returns the reason why the entry could not be committed.
    pub(crate) async fn propose_each(&self, changes: Vec<Change>) -> Result<Vec<Result<(), Rejection>>, ProposeError> {
        self.propose_as_leader(EntryMode::Each, changes).await
    }

    /// Like [`Self::propose_each`], but the changes take effect together or not at all.
    pub(crate) async fn propose_atomically(&self, changes: Vec<Change>) -> Result<Vec<Result<(), Rejection>>, ProposeError> {
        self.propose_as_leader(EntryMode::Atomic, changes).await
    }

    async fn propose_as_leader(&self, mode: EntryMode, changes: Vec<Change>) -> Result<Vec<Result<(), Rejection>>, ProposeError> {
        let entry = Entry { request: RequestId::from_bits(rand::random()), at: self.clock.now(), mode, changes };
        self.raft.propose(&entry).await.map(|committed| committed.outcomes)
    }

    /// Commits an empty entry and returns its log index, which is unique for the lifetime of the
    /// cluster.
    pub(crate) async fn unique_index(&self) -> Result<u64, ApiError> {
        let request = RequestId::from_bits(rand::random());
        let entry = Entry { request, at: self.clock.now(), mode: EntryMode::Each, changes: Vec::new() };
        match self.raft.propose(&entry).await {
            Ok(committed) => Ok(committed.index.0),
            Err(error) => Err(self.propose_error(error).await),
        }
    }

    /// Returns a view that includes all of this manager's earlier proposals, even those that timed
    /// out. Entries are applied in order, so committing one more entry is enough.
    pub(crate) async fn read_after_writes(&self) -> Result<Arc<View>, ApiError> {
        self.unique_index().await?;
        Ok(self.raft.view())
    }

    /// Returns whether a majority of the voters has responded recently.
    fn has_quorum(&self) -> bool {
        let (voters, reachable) = (self.raft.membership().voters, self.reachable_members());
        voters.iter().filter(|voter| reachable.contains(&voter.id)).count() > voters.len() / 2
    }

    /// Converts a proposal error into an error for the client.
    pub(crate) async fn propose_error(&self, error: ProposeError) -> ApiError {
        match error {
            ProposeError::NotLeader { .. } => Box::pin(self.no_leader_error()).await,
            ProposeError::Unavailable(reason) => ApiError::unavailable(reason),
            ProposeError::Timeout if !self.has_quorum() => {
                let error = Box::pin(self.no_leader_error()).await;
                ApiError { message: format!("{}; the request may still be applied when the managers are back", error.message), ..error }
            }
            ProposeError::Timeout => ApiError::new(ApiErrorKind::Unavailable, code::TIMEOUT, error.to_string())
                .hint("too few managers are responding, or a disk is slow; see `cluster node ls`"),
            ProposeError::TooLarge { .. } => ApiError::new(ApiErrorKind::Invalid, code::INVALID, error.to_string()),
        }
    }
}
