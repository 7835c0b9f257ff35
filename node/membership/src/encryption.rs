//! Keeps this manager's disk as the cluster wants it: sealed or not yet, its keys under a lock or open.
//!
//! It looks at what there is and does what is missing, at each start and whenever the cluster's state says something new. So a manager that was
//! away meanwhile, or was killed in the middle, comes to the same.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use cluster_raft::{Raft, StateUpdate, Subscription};
use cluster_types::{Object, UnlockKey};

use crate::identity_store::IdentityStore;
use crate::keyring::Keyring;
use cluster_host::files::remove_directory;

/// After the disk has refused.
const PAUSE: Duration = Duration::from_secs(30);

/// What is sealed on a manager's disk beside its log.
#[derive(Clone)]
pub(crate) struct Sealed {
    pub(crate) keyring: Keyring,
    pub(crate) identities: IdentityStore,
    /// The log from before the last recovery.
    pub(crate) replaced: PathBuf,
}

impl Sealed {
    /// Follows the cluster's state until Raft ends.
    pub(crate) async fn follow(self, raft: Raft) {
        let (_, mut changes) = raft.subscribe();
        loop {
            let turned = match wanted(&raft) {
                Some(lock) => self.turn(lock, raft.reencrypt()).await,
                None => Ok(()),
            };
            let again = async {
                match turned {
                    Ok(()) => changed(&mut changes).await,
                    Err(error) => {
                        tracing::warn!(%error, "this manager's disk could not be sealed as the cluster wants it; trying again");
                        tokio::time::sleep(PAUSE).await;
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

    /// Brings the disk there. Whatever is sealed anew can be read at any moment, with the lock from before or the one that is wanted.
    async fn turn(&self, lock: Option<UnlockKey>, renew_log: impl Future<Output = io::Result<()>>) -> io::Result<()> {
        let before = self.keyring.unlock_key();
        if self.keyring.turn(lock)? {
            self.identities.renew_seal()?;
            renew_log.await?;
            remove_directory(&self.replaced)?;
            self.keyring.settle()?;
            tracing::info!("all that this manager has on its disk is sealed now");
        }
        if before != lock {
            tracing::info!(is_locked = lock.is_some(), "this manager's keys have another lock, or none");
        }
        Ok(())
    }
}

/// What the managers' keys are to be under; none when they are not to seal yet.
fn wanted(raft: &Raft) -> Option<Option<UnlockKey>> {
    Some(raft.view().cluster()?.sealing.as_ref()?.unlock)
}

/// Waits until the cluster itself has changed.
async fn changed(changes: &mut Subscription) {
    while let Some(StateUpdate::Applied(applied)) = changes.next().await {
        if applied.events.iter().any(|event| matches!(event.object, Object::Cluster(_))) {
            return;
        }
    }
}

#[cfg(test)]
mod tests;
