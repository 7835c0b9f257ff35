//! Reconciles a manager's encryption at rest with the cluster's settings: whether its data is
//! encrypted, and whether an unlock key protects its keyring.
//!
//! Reconciliation runs at startup and whenever the cluster object changes, and performs only the
//! missing steps. A manager that was offline or crashed partway therefore reaches the same state.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use cluster_raft::{Raft, StateUpdate, Subscription};
use cluster_types::{Object, UnlockKey};

use crate::identity_store::IdentityStore;
use crate::keyring::Keyring;
use cluster_host::files::remove_directory;

/// The delay before retrying after an I/O error.
const RETRY_DELAY: Duration = Duration::from_secs(30);

/// The files that encryption at rest affects, other than the current Raft log.
#[derive(Clone)]
pub(crate) struct EncryptedStorage {
    pub(crate) keyring: Keyring,
    pub(crate) identities: IdentityStore,
    /// The directory of the Raft log from before the last recovery or upgrade.
    pub(crate) replaced: PathBuf,
}

impl EncryptedStorage {
    /// Applies the cluster's encryption settings until Raft stops.
    pub(crate) async fn run(self, raft: Raft) {
        let (_, mut changes) = raft.subscribe();
        loop {
            let turned = match desired_unlock_key(&raft) {
                Some(lock) => self.reconcile(lock, raft.reencrypt()).await,
                None => Ok(()),
            };
            let again = async {
                match turned {
                    Ok(()) => wait_for_cluster_change(&mut changes).await,
                    Err(error) => {
                        tracing::warn!(%error, "failed to apply the cluster's encryption settings to this manager's data; retrying");
                        tokio::time::sleep(RETRY_DELAY).await;
                    }
                }
            };
            tokio::select! {
                biased;
                _ = raft.stopped() => return,
                () = again => {}
            }
        }
    }

    /// Protects the keyring with `lock` and re-encrypts the data if necessary. At every point the
    /// data can be read with either the previous unlock key or the new one.
    async fn reconcile(&self, lock: Option<UnlockKey>, renew_log: impl Future<Output = io::Result<()>>) -> io::Result<()> {
        let before = self.keyring.unlock_key();
        if self.keyring.set_unlock_key(lock)? {
            self.identities.reencrypt()?;
            renew_log.await?;
            remove_directory(&self.replaced)?;
            self.keyring.mark_reencrypted()?;
            tracing::info!("all of this manager's data is now encrypted at rest");
        }
        if before != lock {
            tracing::info!(is_locked = lock.is_some(), "this manager's unlock key was set, changed or removed");
        }
        Ok(())
    }
}

/// Returns `None` if encryption at rest is not enabled yet. Otherwise returns the cluster's unlock
/// key, which is `Some(None)` if autolock is disabled.
fn desired_unlock_key(raft: &Raft) -> Option<Option<UnlockKey>> {
    Some(raft.view().cluster()?.encryption.as_ref()?.unlock)
}

/// Waits until the cluster object changes.
async fn wait_for_cluster_change(changes: &mut Subscription) {
    while let Some(StateUpdate::Applied(applied)) = changes.next().await {
        if applied.events.iter().any(|event| matches!(event.object, Object::Cluster(_))) {
            return;
        }
    }
}

#[cfg(test)]
mod tests;
